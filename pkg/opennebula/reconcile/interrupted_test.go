package reconcile

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// The LCM states of these tests.
const (
	lcmShutdown, lcmBootFailure, lcmEpilogFailure, lcmMoveFailure, lcmBackup = 12, 36, 40, 38, 69
)

// onRebootedHost returns a comparison with VM 12 on n2, which was last heard 50 minutes ago, and has booted since.
func onRebootedHost(lcm int) Comparison {
	f := Comparison{Facts: afterFailover(), Places: []Place{{Name: "n2", HostID: aliveHost}, {Name: "kvm1", HostID: outside}}}
	f.State.Machines = map[core.NodeName]core.Machine{"n2": {Booted: now.Add(-20 * time.Minute), Heard: now.Add(-50 * time.Minute)}}
	f.add(aliveHost, oned.StateActive, lcm)
	return f
}

func withoutReboot(f *Comparison) { f.State.Machines = nil }

func noRestart(f *Comparison) { f.edit(func(d *oned.Details) { d.Needs.NoRestart = true }) }

func afterFailedMigrationTo(host int) func(*Comparison) {
	return func(f *Comparison) {
		f.edit(func(d *oned.Details) {
			own := d.Last()
			d.Placements = []oned.Placement{own, {HostID: host, Host: "target", Start: own.Start}, own}
		})
	}
}

func TestVMThatIsDownOnAHostThatRuns(t *testing.T) {
	const resume, success = "command resume onevm resume 12", "command success onevm recover --success 12"
	silent := func(place int) func(*Comparison) { return func(f *Comparison) { f.Places[place].Failure = "no route" } }
	justStarted := func(f *Comparison) { f.Started = at(-time.Minute) }
	beganAt := func(ago time.Duration) func(*Comparison) {
		return func(f *Comparison) { f.Details[12].Placements[0].Run = at(-ago) }
	}
	for name, c := range map[string]struct {
		lcm    int
		change func(*Comparison)
		want   string
	}{
		"lost with the host":                {oned.LCMUnknown, together(), resume},
		"it runs there":                     {oned.LCMUnknown, runsWith(), ""},
		"its host does not respond":         {oned.LCMUnknown, silent(0), ""},
		"it is to stay off":                 {oned.LCMUnknown, noRestart, ""},
		"lost without a reboot":             {oned.LCMUnknown, withoutReboot, "operator  onevm resume 12"},
		"monitoring may still find it":      {oned.LCMUnknown, together(withoutReboot, justStarted), ""},
		"a former target does not run it":   {oned.LCMUnknown, afterFailedMigrationTo(outside), resume},
		"a former target is off":            {oned.LCMUnknown, afterFailedMigrationTo(lostHost), resume},
		"a former target was removed":       {oned.LCMUnknown, afterFailedMigrationTo(77), resume},
		"another host does not respond":     {oned.LCMUnknown, silent(1), resume},
		"a former target does not respond":  {oned.LCMUnknown, together(afterFailedMigrationTo(outside), silent(1)), "operator  onevm resume 12: since a migration"},
		"a former target is not heard":      {oned.LCMUnknown, together(afterFailedMigrationTo(outside), func(f *Comparison) { f.Hosts[2].State = oned.HostInit }), "operator  onevm resume 12: it may still run on target"},
		"being terminated":                  {lcmShutdown, justStarted, success},
		"being terminated, no reboot":       {lcmShutdown, withoutReboot, success},
		"its driver may still report":       {lcmShutdown, together(withoutReboot, justStarted), ""},
		"being terminated, and it runs":     {lcmShutdown, runsWith(), ""},
		"being terminated, a silent target": {lcmShutdown, together(afterFailedMigrationTo(outside), silent(1)), success},
		"backed up":                         {lcmBackup, together(), "command failure onevm recover --failure 12"},
		"backed up since the boot":          {lcmBackup, beganAt(time.Minute), ""},
		"start failed with the host":        {lcmBootFailure, together(), "operator  onevm recover --retry 12: the operation failed when its host was lost"},
		"cleanup failed with the host":      {lcmEpilogFailure, together(), "operator  onevm recover --retry 12"},
		"move failed with the host":         {lcmMoveFailure, together(), "operator  onevm show 12"},
		"start failed long before":          {lcmBootFailure, beganAt(2 * time.Hour), ""},
		"start failed since the boot":       {lcmBootFailure, beganAt(time.Minute), ""},
		"start failed, it is to stay off":   {lcmBootFailure, noRestart, ""},
	} {
		f := onRebootedHost(c.lcm)
		c.change(&f)
		if got := compared(f); !strings.HasPrefix(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
	if f := onRebootedHost(lcmBackup); !OrdersVM(Find(f.Facts)) {
		t.Error("the hosts are not asked for a finding that depends on them")
	}
}

func TestVMThatIsToStayOffIsNotResumedAfterAReboot(t *testing.T) {
	f := onRebootedHost(oned.LCMRunning)
	poweredOff(oned.ActionMonitor, 19*time.Minute)(&f)
	if got := compared(f); !strings.HasPrefix(got, "command resume") {
		t.Fatal(got)
	}
	if noRestart(&f); compared(f) != "" {
		t.Error(compared(f))
	}
}

func TestRepairMovesOnlyWhatTheRestartWouldMove(t *testing.T) {
	for want, change := range map[string]func(*Comparison){
		"command resched": together(),
		"operator  onevm resume 12: the state of its TPM":                                           func(f *Comparison) { f.Offers = map[int]oned.Offer{lostHost: {TPM: "tpm-crb"}} },
		"operator  onevm resume 12: it has a PCI device":                                            func(f *Comparison) { f.edit(func(d *oned.Details) { d.Needs.PCI = true }) },
		"operator  onevm resched 12: its host is off, so it can start on another one. It is locked": func(f *Comparison) { f.edit(func(d *oned.Details) { d.Lock = oned.LockUse }) },
		"operator  onevm resume 12: OpenNebula 6": func(f *Comparison) {
			f.BeforeVersion7, f.Details[12].Placements[0].Driver = true, "fs_lvm_ssh"
		},
		"operator  virsh": func(f *Comparison) { f.Places[0].VMs = []libvirt.VM{{ID: 12}} },
	} {
		f := onRebootedHost(oned.LCMUnknown)
		f.edit(func(d *oned.Details) { d.Placements[0].HostID = lostHost })
		change(&f)
		if got := compared(f); !strings.HasPrefix(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// The restart has dealt with a reboot of n2, which now lists a VM in POWEROFF.
func TestOnlyResumesForAHandledRebootAreDropped(t *testing.T) {
	ranUntilReboot := func(_ *Comparison, d *oned.Details) {
		d.Placements[0].Run, d.Placements[0].RunEnd, d.Placements[0].Action = at(-time.Hour), at(-18*time.Minute), oned.ActionMonitor
	}
	movedByRepair := func(f *Comparison, d *oned.Details) {
		d.Placements[0].Run = time.Time{}
		before := oned.Placement{HostID: lostHost, Action: oned.ActionMonitor, Run: at(-time.Hour), RunEnd: at(-25 * time.Minute)}
		d.Placements = append([]oned.Placement{before}, d.Placements...)
		f.State.History = append(f.State.History, core.Event{Kind: core.EventRepair, Reason: "onevm resched 12: it ran", At: now.Add(-26 * time.Minute)})
	}
	for name, c := range map[string]struct {
		history   func(*Comparison, *oned.Details)
		isResumed bool
	}{
		"it was there before the reboot": {ranUntilReboot, false},
		"a repair has moved it there":    {movedByRepair, true},
	} {
		f := onRebootedHost(0)
		f.VMs[0].State, f.VMs[0].Action = oned.StatePoweroff, oned.ActionMonitor
		f.edit(func(d *oned.Details) {
			d.State = oned.StatePoweroff
			c.history(&f, d)
		})
		f.State.Spec.Services = []core.ServiceSpec{{Name: "one"}}
		row, _ := opennebula.Losses.Put(&f.State, opennebula.LossKey("one", "n2"), opennebula.Loss{Down: now.Add(-20 * time.Minute)})
		f.State.Tables = map[core.TableName]map[string]core.Row{opennebula.Setups.Name: {"one": {}}, row.Table: {row.Key: {Value: row.Value}}}
		found := Find(f.Facts)
		if len(found) != 1 || found[0].Order != OrderResume {
			t.Fatalf("%s: without the restart the findings are %+v", name, found)
		}
		if left := f.LeaveToRestart("one", found); (len(left) == 1) != c.isResumed {
			t.Errorf("%s: the findings are %+v", name, left)
		}
	}
}

func TestLeaveToRestart(t *testing.T) {
	booted := now.Add(-20 * time.Minute)
	waits := func(what opennebula.WaitsFor) []opennebula.Wait {
		return opennebula.AddWait(nil, what, "the reason", 12, "web")
	}
	const own, inRestart = "command onevm resume 12: it ran", "wait : its host was lost, and keepone starts it again"
	for name, c := range map[string]struct {
		lcm    int
		loss   opennebula.Loss
		change func(*Comparison)
		want   string
	}{
		"the loss is over":       {oned.LCMUnknown, opennebula.Loss{Down: booted, Pending: []int{12}, Waits: waits(opennebula.ForOperator)}, together(), own},
		"it is being started":    {oned.LCMUnknown, opennebula.Loss{Down: booted, Open: true, Pending: []int{12}}, together(), inRestart},
		"it remains":             {oned.LCMUnknown, opennebula.Loss{Down: booted, Remaining: opennebula.Remaining{VMs: []int{12}}}, together(), inRestart},
		"its host is not proven": {oned.LCMUnknown, opennebula.Loss{Open: true, Pending: []int{12}}, together(), own},
		"maintenance mode":       {oned.LCMUnknown, opennebula.Loss{Down: booted, Open: true, Pending: []int{12}}, func(f *Comparison) { f.State.Maintenance.On = true }, own},
		"the hook restarts VMs":  {oned.LCMUnknown, opennebula.Loss{Down: booted, Open: true, Pending: []int{12}}, func(f *Comparison) { f.State.Spec.Services[0].Guests.ByHook = true }, own},
		"it waits for capacity":  {oned.LCMUnknown, opennebula.Loss{Down: booted, Open: true, Pending: []int{12}, Waits: waits(opennebula.ForCapacity)}, together(), "wait : keepone starts it as soon as it can: the reason, in the status"},
		"it has no finding": {
			oned.LCMRunning,
			opennebula.Loss{Down: booted, Remaining: opennebula.Remaining{VMs: []int{12}, Waits: waits(opennebula.ForOperator)}},
			together(), "operator onevm show 12: the reason, in the status",
		},
		"it has advice": {
			lcmBootFailure,
			opennebula.Loss{Down: booted, Remaining: opennebula.Remaining{VMs: []int{12}, Waits: waits(opennebula.ForOperator)}},
			together(), "operator onevm recover --retry 12: the operation failed when its host was lost, and the host is back. `onevm show` shows the error, in the status",
		},
		"it has run since the reboot": {oned.LCMUnknown, opennebula.Loss{Down: booted}, together(), "operator onevm resume 12: OpenNebula has lost track"},
		"it was being shut down":      {oned.LCMUnknown, opennebula.Loss{Down: booted, Left: []int{12}}, together(), ""},
		"that was in an earlier loss": {oned.LCMUnknown, opennebula.Loss{Down: booted - 1, Left: []int{12}}, together(), own},
		"the restart shuts it down":   {lcmShutdown, opennebula.Loss{Down: booted, Open: true, Left: []int{12}}, together(), "operator onevm recover --success 12"},
		"the restart has not":         {lcmShutdown, opennebula.Loss{Down: booted, Left: []int{12}}, together(), "command onevm recover --success 12"},
	} {
		f := onRebootedHost(c.lcm)
		f.State.Spec.Services = []core.ServiceSpec{{Name: "one"}}
		row, _ := opennebula.Losses.Put(&f.State, opennebula.LossKey("one", "n2"), c.loss)
		f.State.Tables = map[core.TableName]map[string]core.Row{opennebula.Setups.Name: {"one": {}}, row.Table: {row.Key: {Value: row.Value}}}
		c.change(&f)
		got := ""
		for _, one := range f.LeaveToRestart("one", Find(f.Facts)) {
			got += string(one.Needs) + " " + one.Command + ": " + one.Reason
			if one.InStatus {
				got += ", in the status"
			}
		}
		if !strings.HasPrefix(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
