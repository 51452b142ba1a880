package core

import (
	"testing"
	"time"
)

func TestTimeoutsFollowTheDevices(t *testing.T) {
	const s = time.Second
	outlets := []FenceDevice{{Level: 1, Limit: 10 * s}, {Level: 1, Limit: 4 * s}, {Level: 2, Limit: 2 * s}}
	for name, c := range map[string]struct {
		bmc           BMCSpec
		read, attempt time.Duration
	}{
		"BMC":             {BMCSpec{Address: "bmc"}, 60 * s, 15 * s},
		"devices":         {BMCSpec{Devices: outlets}, 36 * s, 60 * s},
		"BMC and devices": {BMCSpec{Address: "bmc", Devices: outlets}, 96 * s, 60 * s},
	} {
		state := State{Spec: Spec{Hosts: []HostSpec{{Name: "kvm7", BMC: &c.bmc}}}}
		if got := state.Spec.ReadTimeout("kvm7"); got != c.read {
			t.Errorf("%s: a reading has %s, want %s", name, got, c.read)
		}
		first := state.AttemptLimit(Fence{Node: "kvm7", WholeNode: true, Attempt: 1})
		second := state.AttemptLimit(Fence{Node: "kvm7", WholeNode: true, Attempt: 2})
		if first != firstAttemptTimeout || second != c.attempt {
			t.Errorf("%s: the attempts have %s and %s, want %s for the second", name, first, second, c.attempt)
		}
	}
}

// The caller may still have a name that has just left the cluster document.
func TestReadingWithoutABMCHasTheDefaultTimeout(t *testing.T) {
	spec := Spec{Nodes: []NodeSpec{{Name: "bare"}}}
	for _, name := range []NodeName{"bare", "removed"} {
		if got := spec.ReadTimeout(name); got != 3*ipmiCallTimeout {
			t.Errorf("%s has %s", name, got)
		}
	}
}

func TestLaterPowerOffsAllowForASlowBMC(t *testing.T) {
	state := testState(t)
	for name, c := range map[string]struct {
		fence Fence
		want  time.Duration
	}{
		"the first attempt": {Fence{Attempt: 1, WholeNode: true}, firstAttemptTimeout},
		"a whole node":      {Fence{Attempt: 2, WholeNode: true}, time.Minute},
		"a power-off":       {Fence{Attempt: 2, MayPowerOff: true}, time.Minute},
		"no power-off":      {Fence{Attempt: 2}, firstAttemptTimeout},
	} {
		if got := state.SlowAttemptLimit(c.fence); got != c.want {
			t.Errorf("%s has %s, want %s", name, got, c.want)
		}
	}
}
