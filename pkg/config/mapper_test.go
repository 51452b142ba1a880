package config

import (
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

func TestAutoMapperWithCache(t *testing.T) {
	const image = `image = "frontend"`
	text := strings.Replace(goodDocument(t), image, image+"\nmapper = \"auto\"\ncache = { volume_group = \"ssd\", size = \"1G\" }", 1)
	spec, err := Parse(text, Options{File: "good.toml"})
	if err != nil {
		t.Fatal(err)
	}
	if volume := spec.Services[0].Volume; volume.Mapper != core.MapperAuto || volume.Cache.Group != "ssd" {
		t.Errorf("%+v", volume)
	}
}

// TestMapperChangesWithoutStop: a cluster whose key has become too new for its kernels switches to auto while the
// service runs.
func TestMapperChangesWithoutStop(t *testing.T) {
	var d differ
	d.volume(core.VolumeSpec{Mapper: core.MapperKernel}, core.VolumeSpec{Mapper: core.MapperAuto})
	if len(d.changes) != 1 || d.changes[0].Effect != EffectNextStart {
		t.Errorf("%+v", d.changes)
	}
}
