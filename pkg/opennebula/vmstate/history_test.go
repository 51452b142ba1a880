package vmstate

import (
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

func minute(n int) time.Time { return time.Unix(1_800_000_000, 0).Add(time.Duration(n) * time.Minute) }

// vmIn returns a VM in an LCM state.
func vmIn(name string, placements ...oned.Placement) oned.Details {
	for lcm := range 100 {
		if oned.StateName(oned.StateActive, lcm) == name {
			return oned.Details{State: oned.StateActive, LCM: lcm, Placements: placements}
		}
	}
	panic("there is no state " + name)
}

// ran is a placement on which the VM was started at a minute.
func ran(host, at int) oned.Placement {
	return oned.Placement{HostID: host, Start: minute(at), Run: minute(at)}
}

// tried is the target of a migration that failed.
func tried(host, at int) oned.Placement { return oned.Placement{HostID: host, Start: minute(at)} }

func endedBy(action oned.Action, p oned.Placement) oned.Placement {
	p.Action = action
	return p
}

func TestBegan(t *testing.T) {
	p := oned.Placement{Start: minute(1), Prolog: minute(2), Run: minute(3), Epilog: minute(4)}
	for state, want := range map[string]time.Time{
		"MIGRATE": minute(1), "PROLOG": minute(2), "PROLOG_MIGRATE_UNKNOWN": minute(2), "BOOT": minute(3), "BOOT_STOPPED": minute(3),
		"EPILOG_FAILURE": minute(4), "BOOT_UNKNOWN": {}, "SHUTDOWN": {}, "BACKUP": {},
	} {
		if got := Began(vmIn(state, p)); !got.Equal(want) {
			t.Errorf("%s: %v, want %v", state, got, want)
		}
	}
}

func TestPossibleCopies(t *testing.T) {
	movedWhileOff := oned.Placement{HostID: 2, Start: minute(1), Prolog: minute(1)}
	for name, c := range map[string]struct {
		vm   oned.Details
		want []int
	}{
		"never moved":                      {vmIn("RUNNING", ran(1, 0)), nil},
		"never placed":                     {vmIn("RUNNING"), nil},
		"migrated":                         {vmIn("RUNNING", ran(2, 0), ran(1, 1)), nil},
		"a migration has failed":           {vmIn("RUNNING", ran(1, 0), tried(2, 1), ran(1, 2)), []int{2}},
		"two have failed":                  {vmIn("UNKNOWN", ran(1, 0), tried(2, 1), ran(1, 2), tried(3, 3), ran(1, 4)), []int{3, 2}},
		"reported as running after that":   {vmIn("RUNNING", ran(1, 0), tried(2, 1), ran(1, 2), ran(1, 3)), []int{2}},
		"failed before a good one":         {vmIn("RUNNING", ran(3, 0), tried(2, 1), ran(3, 2), ran(1, 3)), nil},
		"was there only while it was off":  {vmIn("RUNNING", movedWhileOff, ran(1, 2)), nil},
		"moved away from a lost host":      {vmIn("BOOT_FAILURE", endedBy(oned.ActionMigrate, ran(2, 0)), ran(1, 1)), []int{2}},
		"recreated away from a lost host":  {vmIn("PROLOG", endedBy(oned.ActionRecreate, ran(2, 0)), tried(1, 1)), []int{2}},
		"recreated on the same host":       {vmIn("PROLOG", endedBy(oned.ActionRecreate, ran(1, 0)), tried(1, 1)), nil},
		"recreated before its first start": {vmIn("PROLOG", endedBy(oned.ActionRecreate, movedWhileOff), tried(1, 2)), nil},
		"stopped before it was moved":      {vmIn("BOOT", endedBy(oned.ActionPoweroff, ran(2, 0)), ran(1, 1)), nil},
		"saved before it was moved":        {vmIn("BOOT_MIGRATE", endedBy(oned.ActionMigrate, ran(2, 0)), ran(1, 1)), nil},
	} {
		var got []int
		for _, possible := range PossibleCopies(c.vm) {
			got = append(got, possible.HostID)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: hosts %v, want %v", name, got, c.want)
		}
	}
}

func TestOnlyAnAbandonedCopyIsGoneAfterABoot(t *testing.T) {
	abandoned := PossibleCopies(vmIn("BOOT", endedBy(oned.ActionMigrate, ran(2, 5)), ran(1, 9)))[0]
	if abandoned.IsGoneAfter(minute(4)) || !abandoned.IsGoneAfter(minute(6)) || abandoned.IsFailedMigration() {
		t.Errorf("%+v", abandoned)
	}
	if target := PossibleCopies(vmIn("RUNNING", ran(1, 0), tried(2, 1), ran(1, 2)))[0]; target.IsGoneAfter(minute(9)) {
		t.Errorf("%+v", target)
	}
}

func TestRunsSince(t *testing.T) {
	failed := vmIn("RUNNING", ran(1, 0), tried(2, 5), ran(1, 9))
	for i, c := range []struct {
		vm        oned.Details
		placement int
		want      int
	}{
		{failed, 2, 0},
		{vmIn("RUNNING", ran(1, 0), tried(2, 5), ran(1, 6), tried(3, 7), ran(1, 8)), 4, 0},
		{vmIn("MIGRATE", ran(1, 0), tried(2, 5), ran(1, 6), tried(3, 7)), 2, 0},
		{vmIn("RUNNING", ran(1, 0), tried(2, 5), ran(1, 6), ran(1, 8)), 3, 8},
		{vmIn("RUNNING", ran(1, 0), tried(2, 5), oned.Placement{HostID: 1, Prolog: minute(6), Run: minute(7)}), 2, 7},
		{vmIn("RUNNING", ran(3, 0), tried(2, 5), ran(1, 6)), 2, 5},
		{vmIn("RUNNING", tried(2, 5), ran(1, 6)), 1, 5},
		{failed, 0, 0},
		{vmIn("RUNNING", oned.Placement{Start: minute(1), Run: minute(2)}), 0, 2},
		{vmIn("MIGRATE", ran(1, 0), tried(2, 5)), 1, 5},
	} {
		if got := RunsSince(c.vm, c.vm.Placements[c.placement]); !got.Equal(minute(c.want)) {
			t.Errorf("case %d: %v", i, got)
		}
	}
}

func TestStoppedWithHost(t *testing.T) {
	lastHeard, down := minute(10), minute(11)
	for name, c := range map[string]struct {
		action      oned.Action
		run, runEnd int
		want        bool
	}{
		"while the host shut down": {oned.ActionMonitor, 0, 8, true},
		"noticed after the boot":   {oned.ActionMonitor, 0, 15, true},
		"by its guest, earlier":    {oned.ActionMonitor, 0, 7, false},
		"by its user":              {oned.ActionPoweroff, 0, 9, false},
		"started after the boot":   {oned.ActionMonitor, 12, 15, false},
	} {
		if StoppedWithHost(oned.Placement{Action: c.action, Run: minute(c.run), RunEnd: minute(c.runEnd)}, lastHeard, down) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
}

func TestWasPoweredOffByUser(t *testing.T) {
	for action, want := range map[oned.Action]bool{oned.ActionPoweroff: true, oned.ActionPoweroffHard: true, oned.ActionMonitor: false} {
		vm := vmIn("SHUTDOWN_POWEROFF", oned.Placement{Action: action})
		if WasPoweredOffByUser(vm) {
			t.Errorf("action %d: it is not off yet", action)
		}
		vm.State = oned.StatePoweroff
		if WasPoweredOffByUser(vm) != want {
			t.Errorf("action %d: want %t", action, want)
		}
	}
}

func TestIsUnconfirmed(t *testing.T) {
	old, started, turned := vmIn("RUNNING", ran(1, 0)), vmIn("RUNNING", ran(1, 9)), minute(5)
	complete, incomplete := opennebula.Unconfirmed{VMs: []int{3}}, opennebula.Unconfirmed{VMs: []int{3}, AndAbove: true}
	for name, c := range map[string]struct {
		list opennebula.Unconfirmed
		vm   int
		d    oned.Details
		want bool
	}{
		"listed": {complete, 3, old, true},
		// A migration that fails adds a placement, although the VM runs nowhere.
		"listed, with a newer placement": {complete, 3, started, true},
		"not listed":                     {complete, 4, old, false},
		"beyond an incomplete list":      {incomplete, 4, old, true},
		"within an incomplete list":      {incomplete, 2, old, false},
		"beyond it, and started since":   {incomplete, 4, started, false},
	} {
		if IsUnconfirmed(c.list, c.vm, c.d, turned) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
}
