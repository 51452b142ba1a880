package config

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

// keepone init writes power_on, which must not prevent the handover. Older versions can't parse such a document.
func TestPowerOnIsAcceptedUnderPacemaker(t *testing.T) {
	spec, err := Parse("cluster = \"c\"\nmanager = \"pacemaker\"\npower_on = true\n[[node]]\nname = \"a\"\nlinks = [\"10.0.0.1\"]\n", Options{File: "c.toml"})
	if level := core.LevelOf(core.Configure{Spec: spec}); err != nil || level != core.LevelPatience {
		t.Errorf("level %d, %v", level, err)
	}
}
