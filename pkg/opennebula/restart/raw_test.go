package restart

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// The old copy keeps running after a storage fence, and keeps writing to a directory of a NAS.
func TestStorageFenceLeavesVMThatWritesThroughRawSection(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withStorageFence()
		w.addVMOnCeph().Raw = oned.Raw{MayWrite: true}
		w.silenceN1(deadBMC, 3*time.Minute)
		w.wantSent("disable n1")
	})
}

func TestDeviceOfRawSectionPreventsMigration(t *testing.T) {
	running := oned.Details{State: oned.StateActive, LCM: oned.LCMRunning, Raw: oned.Raw{HostDevice: true}}
	if got := migrationObstacle(0, running, oned.Offer{Host: oned.Host{Name: "n1"}}); got != "a RAW section gives it a device of n1" {
		t.Errorf("got %q", got)
	}
}
