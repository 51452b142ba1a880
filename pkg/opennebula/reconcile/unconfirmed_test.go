package reconcile

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// afterRollback returns a comparison ten minutes after a rollback. The database has VM 12 as running on n2, with the
// persistent disk one/one-4. No host runs it.
func afterRollback() Comparison {
	f := rolledBack()
	f.VMs, f.Details = nil, map[int]oned.Details{}
	d := f.add(aliveHost, oned.StateActive, oned.LCMRunning)
	d.Needs.Persistent = []oned.PersistentDisk{{Source: "one/one-4", File: "disk.1"}}
	f.set(d)
	f.VMs[0].Created, f.VMs[0].Host = at(-2*time.Hour), "n2"
	return f
}

// edit changes VM 12 in the list and in the details.
func (f *Facts) edit(change func(*oned.Details)) {
	d := f.Details[12]
	change(&d)
	f.Details[12] = d
	vm := &f.VMs[0]
	vm.State, vm.LCM, vm.HostID, vm.Action = d.State, d.LCM, d.Last().HostID, d.Last().Action
}

func runsWith(sources ...string) func(*Comparison) {
	return func(f *Comparison) {
		f.Places[0].VMs = []libvirt.VM{{ID: 12}}
		if len(sources) > 0 {
			f.Places[0].VMs[0].Disks = &libvirt.Disks{Sources: sources}
		}
	}
}

func poweredOff(by oned.Action, ago time.Duration) func(*Comparison) {
	return func(f *Comparison) {
		f.edit(func(d *oned.Details) {
			d.State, d.LCM = oned.StatePoweroff, 0
			d.Placements[0].Action, d.Placements[0].RunEnd = by, at(-ago)
		})
	}
}

func together(changes ...func(*Comparison)) func(*Comparison) {
	return func(f *Comparison) {
		for _, change := range changes {
			change(f)
		}
	}
}

func TestConfirm(t *testing.T) {
	const confirmed, notFound, unasked, detached = "", "not found running", "could not query", "without a persistent disk"
	silent := func(f *Comparison) { f.Places[0].Failure = "no route" }
	withoutLibvirt := func(f *Comparison) { f.Offers = map[int]oned.Offer{aliveHost: {Driver: "lxc"}} }
	volatile := func(f *Comparison) { f.edit(func(d *oned.Details) { d.Needs.Persistent = nil }) }
	elsewhere := func(f *Comparison) { f.Places[1].VMs = []libvirt.VM{{ID: 12}} }
	container := together(silent, withoutLibvirt, volatile)
	heard := func(ago time.Duration) func(*Comparison) {
		return func(f *Comparison) { f.edit(func(d *oned.Details) { d.Heard = at(-ago) }) }
	}
	for name, c := range map[string]struct {
		change       func(*Comparison)
		first, later string // if the hosts have not been asked before, and if the VM is in the list
	}{
		"no host runs it":                {together(), notFound, notFound},
		"its host runs it":               {runsWith("one/one-4"), confirmed, confirmed},
		"with its disk as a file":        {runsWith("/var/lib/one/datastores/0/12/disk.1"), confirmed, confirmed},
		"its host reports no disks":      {runsWith(), unasked, unasked},
		"it has no disk to compare":      {together(volatile, runsWith()), confirmed, confirmed},
		"a disk was attached":            {runsWith("one/one-4", "one/one-9"), "with a disk that", "with a disk that"},
		"its disk was detached":          {runsWith("one/one-40", "/var/lib/one/datastores/0/12/disk.11"), detached, detached},
		"another host runs it":           {elsewhere, notFound, notFound},
		"its host is not the first":      {together(runsWith("one/one-4"), func(f *Comparison) { slices.Reverse(f.Places) }), confirmed, confirmed},
		"its host runs another VM 12":    {func(f *Comparison) { f.Places[0].VMs = []libvirt.VM{{ID: 12, Created: at(-time.Minute)}} }, notFound, notFound},
		"its host was removed":           {func(f *Comparison) { f.Places = f.Places[1:] }, notFound, notFound},
		"its host does not respond":      {together(silent, heard(time.Hour)), unasked, unasked},
		"an operator has looked there":   {func(f *Comparison) { f.Places[0].Checked = true }, unasked, unasked},
		"its monitoring data arrives":    {together(silent, volatile, heard(time.Minute)), unasked, unasked},
		"another host sends its data":    {together(silent, elsewhere, heard(time.Minute)), unasked, unasked},
		"a container's data arrives":     {together(container, heard(time.Minute)), confirmed, confirmed},
		"a container's data is old":      {together(container, heard(time.Hour)), unasked, unasked},
		"a VM has a container's ID":      {together(container, elsewhere, heard(time.Minute)), unasked, unasked},
		"a container has an image":       {together(silent, withoutLibvirt, heard(time.Minute)), unasked, unasked},
		"its data arrived, and it ended": {together(container, heard(time.Minute), poweredOff(oned.ActionMonitor, 0)), unasked, unasked},
		"OpenNebula has missed it since": {poweredOff(oned.ActionMonitor, time.Minute), notFound, notFound},
		"it was off in the snapshot":     {poweredOff(oned.ActionMonitor, 30*time.Minute), confirmed, notFound},
		"it stopped after the comparison": {
			together(poweredOff(oned.ActionMonitor, time.Minute), func(f *Comparison) { f.TurnedBack.Compared = true }), confirmed, notFound,
		},
		"a user has powered it off":             {poweredOff(oned.ActionPoweroff, time.Minute), confirmed, confirmed},
		"it was undeployed":                     {func(f *Comparison) { f.edit(func(d *oned.Details) { d.State = 9 }) }, confirmed, confirmed},
		"it is to stay off":                     {func(f *Comparison) { f.edit(func(d *oned.Details) { d.Needs.NoRestart = true }) }, confirmed, confirmed},
		"it was terminated":                     {func(f *Comparison) { f.VMs = nil }, confirmed, confirmed},
		"it was created since":                  {func(f *Comparison) { f.VMs[0].Created = at(-time.Minute) }, confirmed, notFound},
		"it got a record before the comparison": {func(f *Comparison) { f.Details[12].Placements[0].Run = at(-time.Minute) }, notFound, notFound},
		"it got a record, and was missed": {together(poweredOff(oned.ActionMonitor, time.Minute), func(f *Comparison) {
			f.Details[12].Placements[0].Run = at(-2 * time.Minute)
		}), notFound, notFound},
		"it was placed after the comparison": {func(f *Comparison) {
			f.Details[12].Placements[0].Run = at(-time.Minute)
			f.TurnedBack.Compared = true
		}, confirmed, notFound},
	} {
		f := afterRollback()
		c.change(&f)
		for _, step := range []struct {
			earlier opennebula.Unconfirmed
			want    string
		}{{opennebula.Unconfirmed{Turn: 5, AndAbove: true}, c.first}, {opennebula.Unconfirmed{Turn: 5, VMs: []int{12}}, c.later}, {opennebula.Unconfirmed{Turn: 5}, confirmed}} {
			got := f.Confirm(step.earlier)
			if got.Turn != 5 || got.IsEmpty() != (step.want == confirmed) || (!got.IsEmpty() && !strings.Contains(got.Groups[0].Reason, step.want)) {
				t.Errorf("%s, after %+v: %+v, want %q", name, step.earlier, got, step.want)
			}
		}
	}
}

func TestTooManyUnconfirmedVMs(t *testing.T) {
	f := afterRollback()
	for range opennebula.MaxUnconfirmed {
		f.add(aliveHost, oned.StateActive, oned.LCMRunning)
	}
	last := f.VMs[len(f.VMs)-1].ID
	list := f.Confirm(opennebula.Unconfirmed{AndAbove: true})
	if len(list.VMs) != opennebula.MaxUnconfirmed || !list.Has(last) {
		t.Fatalf("%d VMs, and above: %t", len(list.VMs), list.AndAbove)
	}
	runsWith("one/one-4")(&f)
	if list = f.Confirm(list); list.AndAbove || list.Has(12) || !slices.Contains(list.VMs, last) {
		t.Errorf("%d VMs, and above: %t", len(list.VMs), list.AndAbove)
	}
}

// TestUnconfirmedVMGetsNoOrder: its host is lost after the comparison.
func TestUnconfirmedVMGetsNoOrder(t *testing.T) {
	for name, c := range map[string]struct {
		list opennebula.Unconfirmed
		want string
	}{
		"confirmed":             {opennebula.Unconfirmed{}, "command resched onevm resched 12"},
		"listed":                {opennebula.Unconfirmed{VMs: []int{12}}, "operator  onevm show 12: it is listed as active before the rollback of the volume, and not found"},
		"beyond the list's end": {opennebula.Unconfirmed{VMs: []int{5}, AndAbove: true}, "operator  onevm resched 12: OpenNebula knows it only from before"},
	} {
		f := afterRollback()
		f.TurnedBack = core.TurnedBack{Cause: core.TurnRollback, At: now.Add(-40 * time.Minute), Compared: true}
		f.edit(func(d *oned.Details) { d.LCM, d.Placements[0].HostID = oned.LCMUnknown, lostHost })
		f.Unconfirmed = c.list
		if got := compared(f); !strings.HasPrefix(got, c.want) || strings.Contains(got, "\n") {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func TestAdviceForADetachedDisk(t *testing.T) {
	f := afterRollback()
	runsWith("context")(&f)
	f.Unconfirmed = f.Confirm(opennebula.Unconfirmed{AndAbove: true})
	if found := f.Compare(nil); len(found) != 1 || !found[0].InStatus || !strings.Contains(found[0].Reason, "onevm disk-detach") {
		t.Errorf("%+v", found)
	}
}

// TestDiskThatAnotherVMHasGot: after the snapshot VM 12 has left its dead host, and its disk was given to VM 13.
func TestDiskThatAnotherVMHasGot(t *testing.T) {
	f := afterRollback()
	f.edit(func(d *oned.Details) { d.Heard = at(-time.Minute) })
	f.add(f.Places[1].HostID, oned.StateActive, oned.LCMRunning)
	f.Places[0].Failure = "no route"
	f.Places[1].VMs = []libvirt.VM{
		{ID: 13, Disks: &libvirt.Disks{Sources: []string{"one/one-4"}}},
		{ID: 12, Disks: &libvirt.Disks{Sources: []string{"one/one-3-12-0"}}},
	}
	f.Unconfirmed = opennebula.Unconfirmed{AndAbove: true}
	expect := func(vm int, advice string) {
		t.Helper()
		f.Unconfirmed = f.Confirm(f.Unconfirmed)
		found := f.Compare(nil)
		isAdvised := slices.ContainsFunc(found, func(one Finding) bool { return one.VM == vm && strings.Contains(one.Reason, advice) })
		if !f.Unconfirmed.Has(vm) || !isAdvised {
			t.Errorf("VM %d: unconfirmed are %v, want the advice %q in %+v", vm, f.Unconfirmed.VMs, advice, found)
		}
	}
	expect(12, "then remove one/one-4 with `onevm disk-detach`")
	expect(13, "runs with one/one-4, which OpenNebula does not list")
	f.Places[1].Accepted = true
	expect(13, "may give one/one-4 to another VM")
	f.Places[1].VMs = f.Places[1].VMs[:1] // an operator shuts it down
	expect(12, "VM 13 on kvm1 uses its disk one/one-4")
	f.Places[0].Failure = ""
	expect(12, "Never start it as it is")
	expect(12, "`onevm recover --success` if that ends in EPILOG_FAILURE")
}

func TestVMThatWasOffInTheSnapshotStaysOff(t *testing.T) {
	f := afterRollback()
	f.State.Machines = map[core.NodeName]core.Machine{"n2": {Booted: now.Add(-9 * time.Minute)}}
	f.TurnedBack.Compared = true
	poweredOff(oned.ActionMonitor, 10*time.Minute+time.Second)(&f)
	if got := compared(f); !strings.HasPrefix(got, "operator  onevm resume 12") {
		t.Error(got)
	}
}

func TestOnlyVMsThatMayHaveRunNeedAConfirmation(t *testing.T) {
	f := afterRollback()
	f.VMs = append(f.VMs,
		oned.VM{ID: 13, State: oned.StatePoweroff, Action: oned.ActionMonitor},
		oned.VM{ID: 14, State: oned.StatePoweroff, Action: oned.ActionPoweroff},
		oned.VM{ID: 15, State: oned.StateSuspended, Action: oned.ActionMonitor})
	if got := f.NeedConfirmation(opennebula.Unconfirmed{AndAbove: true}); !slices.Equal(got, []int{12, 13}) {
		t.Errorf("%v", got)
	}
}
