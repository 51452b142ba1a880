package doctor

import (
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
)

func TestStorageKinds(t *testing.T) {
	onLUN := core.ServiceSpec{Name: "one", Volume: core.VolumeSpec{LUN: "naa.600140"}}
	inCeph := core.ServiceSpec{Name: "one", Volume: core.VolumeSpec{Pool: "rbd", Image: "one"}}
	lun, rbd := storageOf(onLUN.Volume), storageOf(inCeph.Volume)
	if lun.inCeph || !rbd.inCeph {
		t.Errorf("in Ceph: LUN %t, RBD %t", lun.inCeph, rbd.inCeph)
	}
	if got := lun.problem(storage.Image{}, core.State{}, onLUN); got != "" {
		t.Errorf("a rule for RBD images applies to a LUN: %s", got)
	}
	for want, got := range map[string]string{
		"foreign key":             lun.problem(storage.Image{Problem: "foreign key"}, core.State{}, onLUN),
		"has size 0":              rbd.problem(storage.Image{}, core.State{}, inCeph),
		"survive a power failure": lun.describe(core.Ready{CanCutOff: true}),
		"needs the BMC":           lun.describe(core.Ready{}),
		"remove that entry":       rbd.describe(core.Ready{}),
	} {
		if !strings.Contains(got, want) {
			t.Errorf("expected %q in %q", want, got)
		}
	}
}
