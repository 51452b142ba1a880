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

const lcmBoot, lcmMigrate = 2, 4

// ordering returns a finding with an order for a VM of n2, or for n2 itself.
func ordering(o Order, vm int, state string) Finding {
	return Finding{Order: o, HostID: aliveHost, Finding: opennebula.Finding{
		Host: "n2", Node: "n2", VM: vm, Name: "web", State: state, Needs: opennebula.NeedsCommand, Command: o.command(vm, host{machine: "n2"}),
	}}
}

// outcomes returns the need, the order and the reason of each finding.
func outcomes(found []Finding) string {
	var all []string
	for _, one := range found {
		all = append(all, strings.Join(strings.Fields(string(one.Needs)+" "+string(one.Order)+" "+one.Reason), " "))
	}
	return strings.Join(all, "\n")
}

func turned(ago time.Duration, compared bool) func(*Comparison) {
	return func(f *Comparison) {
		f.TurnedBack = core.TurnedBack{Cause: core.TurnRestore, At: now.Add(-ago), Compared: compared}
	}
}

// VM 12 was started on n2 an hour ago. n2 and kvm1 have responded, and run nothing.
func TestOrderSurvivesTheComparisonOnlyIfItIsSafe(t *testing.T) {
	const tooEarly, deletes = "wait it may run there already", "operator OpenNebula knows it only from before the restore of the volume. It may have run"
	silent := func(place int) func(*Comparison) { return func(f *Comparison) { f.Places[place].Failure = "no route" } }
	listed := func(f *Comparison) { f.Unconfirmed.VMs = []int{12} }
	otherVMRuns := func(f *Comparison) {
		f.add(aliveHost, oned.StateActive, oned.LCMRunning)
		f.Places[0].VMs = []libvirt.VM{{ID: 13}}
	}
	abandoned := func(f *Comparison) {
		f.edit(func(d *oned.Details) {
			d.Placements = []oned.Placement{{HostID: outside, Action: oned.ActionMigrate, Run: at(-2 * time.Hour)}, d.Last()}
		})
	}
	target := together(afterFailedMigrationTo(outside), silent(1))
	before, since := turned(10*time.Minute, true), turned(2*time.Hour, true)
	retry, resume := ordering(OrderRetry, 12, "BOOT"), ordering(OrderResume, 12, "UNKNOWN")
	for name, c := range map[string]struct {
		finding Finding
		change  func(*Comparison)
		want    string
	}{
		"a retry on a host that was asked":    {retry, frontEndJustStarted, "command retry"},
		"a retry on one that was not":         {retry, together(frontEndJustStarted, silent(0)), tooEarly},
		"OpenNebula has heard it since":       {retry, silent(0), "command retry"},
		"a start on one that was not asked":   {resume, together(frontEndJustStarted, silent(0)), "command resume"},
		"its host runs it":                    {retry, runsWith(), "wait it runs there"},
		"its host runs another VM":            {retry, otherVMRuns, "command retry"},
		"an operation on a running VM ends":   {ordering(OrderFailure, 12, "BACKUP"), runsWith(), "command failure"},
		"a retry with a silent target":        {retry, target, "operator since a migration it may run on kvm1"},
		"a move with a silent target":         {ordering(OrderResched, 12, "UNKNOWN"), target, "operator since a migration it may run on kvm1"},
		"another host than the target":        {retry, together(afterFailedMigrationTo(outside), silent(0)), "command retry"},
		"Find has ruled out its earlier host": {retry, together(abandoned, silent(1)), "command retry"},
		"disks from before a restore":         {ordering(OrderRetry, 12, "PROLOG"), before, deletes},
		"those of an unconfirmed VM":          {ordering(OrderRecreate, 12, "PROLOG"), together(before, listed), deletes},
		"disks from after a restore":          {ordering(OrderRecreate, 12, "PROLOG"), since, "command recreate"},
		"a boot from before a restore":        {retry, before, "operator OpenNebula knows it only from before the restore of the volume. It runs on no host"},
		"the end of an old deployment":        {ordering(OrderFailure, 12, "PROLOG"), before, "operator OpenNebula knows it only from before the restore of the volume. It runs on no host"},
		"its host was lost after the restore": {retry, turned(25*time.Minute, true), "command retry"},
		"a very old boot, and no restore":     {retry, func(f *Comparison) { f.Details[12].Placements[0] = oned.Placement{HostID: aliveHost} }, "command retry"},
		"an old boot on a removed host":       {retry, together(before, func(f *Comparison) { f.Hosts = nil }), "operator OpenNebula knows it only from before"},
		"it is started before the comparison": {resume, together(turned(2*time.Hour, false), func(f *Comparison) { f.Places = nil }), "wait keepone first compares"},
		"no host was asked, without a turn":   {resume, func(f *Comparison) { f.Places = nil }, "command resume"},
		"advice needs no comparison":          {resume.blocked(opennebula.NeedsOperator, "look", ""), runsWith(), "operator look"},
		"a host is enabled":                   {ordering(OrderEnable, opennebula.NoVM, "err"), since, "command enable"},
		"that would run the host hook":        {ordering(OrderEnable, opennebula.NoVM, "err"), turned(time.Minute, false), "wait keepone first compares"},
		"a fence is always safe":              {ordering(OrderFence, opennebula.NoVM, "err"), turned(time.Minute, false), "command fence"},
	} {
		f := onRebootedHost(lcmBoot)
		c.change(&f)
		if got := outcomes(f.Compare([]Finding{c.finding})); !strings.HasPrefix(got, c.want) || strings.Contains(got, "\n") {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestOneMisplacedOrUnconfirmedVMHidesNoOther(t *testing.T) {
	f := onRebootedHost(oned.LCMUnknown)
	f.add(aliveHost, oned.StateActive, oned.LCMRunning)
	f.Unconfirmed.VMs = []int{13}
	f.Places[1].VMs = []libvirt.VM{{ID: 40}}
	found := f.Compare([]Finding{ordering(OrderResume, 12, "UNKNOWN")})
	if len(found) != 3 || found[0].Order != OrderResume || found[1].VM != 40 || found[2].VM != 13 {
		t.Error(outcomes(found))
	}
}

// kvm1 runs VM 12. The hosts are asked after OpenNebula was read, so the VM may just have got there.
func TestVMThatOpenNebulaHasJustMovedIsNotMisplaced(t *testing.T) {
	const moved, misplaced = "wait OpenNebula has just started or moved it", "operator it runs on kvm1"
	later := func(id, state, host int) func(*Comparison) {
		return func(f *Comparison) { f.Later = []oned.VM{{ID: id, State: state, HostID: host}} }
	}
	migrating := func(f *Comparison) { f.VMs[0].LCM, f.Details = lcmMigrate, nil }
	for name, c := range map[string]struct {
		change func(*Comparison)
		want   string
	}{
		"it has not changed":           {later(12, oned.StateActive, aliveHost), misplaced},
		"another VM has moved":         {later(13, oned.StateActive, outside), misplaced},
		"it has moved":                 {later(12, oned.StateActive, outside), moved},
		"its state has changed":        {later(12, oned.StatePoweroff, aliveHost), moved},
		"it was created meanwhile":     {together(later(12, 0, 0), func(f *Comparison) { f.VMs = nil }), moved},
		"it migrates, from anywhere":   {migrating, ""},
		"it migrated before a restore": {together(migrating, turned(time.Minute, false)), misplaced},
		"it was undeployed from there": {func(f *Comparison) { f.VMs[0].State, f.VMs[0].HostID = oned.StatePending, outside }, misplaced},
		"its creation time is unknown": {func(f *Comparison) { f.VMs[0].HostID, f.Places[1].VMs[0].Created = outside, wall }, ""},
		"it has finished its migration": {func(f *Comparison) {
			f.edit(func(d *oned.Details) { d.Placements = []oned.Placement{{HostID: outside, Run: wall}, d.Last()} })
		}, misplaced},
	} {
		f := onRebootedHost(oned.LCMRunning)
		f.Places[1].VMs = []libvirt.VM{{ID: 12}}
		c.change(&f)
		if got := outcomes(f.Compare(nil)); !strings.HasPrefix(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestHostsAreAskedOnlyBeforeACommandForAVM(t *testing.T) {
	resume := ordering(OrderResume, 12, "UNKNOWN")
	for name, c := range map[string]struct {
		finding Finding
		want    bool
	}{
		"a start": {resume, true},
		"a fence": {ordering(OrderFence, opennebula.NoVM, "err"), false},
		"advice":  {resume.blocked(opennebula.NeedsOperator, "look", ""), false},
	} {
		if got := OrdersVM([]Finding{c.finding}); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

func TestLossClaimsOnlyTheFindingsOfItsHostAndItsVMs(t *testing.T) {
	const inRestart = "wait its host was lost, and keepone starts it again"
	booted := now.Add(-20 * time.Minute)
	resume, enable := ordering(OrderResume, 12, "UNKNOWN"), ordering(OrderEnable, opennebula.NoVM, "err")
	elsewhere := func(one Finding) Finding {
		one.Node = "n1"
		return one
	}
	advice := resume.blocked(opennebula.NeedsOperator, "look", "")
	open := opennebula.Loss{Down: booted, Open: true}
	pending := opennebula.Loss{Down: booted, Open: true, Pending: []int{12}}
	left := opennebula.Loss{Down: booted, Left: []int{12}}
	waiting := func(what opennebula.WaitsFor) opennebula.Loss {
		loss := pending
		loss.Waits = opennebula.AddWait(nil, what, "the reason", 12, "web")
		return loss
	}
	for name, c := range map[string]struct {
		loss    opennebula.Loss
		finding Finding
		want    string
	}{
		"its host":                     {open, enable, inRestart},
		"another host":                 {open, elsewhere(enable), "command enable"},
		"its host after the loss":      {left, enable, "command enable"},
		"a VM that it has not hit":     {open, resume, "command resume"},
		"advice about its VM":          {pending, advice, "operator look"},
		"advice that needs the host":   {pending, ifAbsent([]Finding{advice})[0], inRestart},
		"a move of a VM that is left":  {left, ordering(OrderResched, 12, "UNKNOWN"), ""},
		"that VM is on another host":   {left, elsewhere(resume), "command resume"},
		"another VM than the left one": {left, ordering(OrderResume, 13, "UNKNOWN"), "command resume"},
		"advice, and a wait for room":  {waiting(opennebula.ForCapacity), advice, "wait keepone starts it as soon as it can: the reason"},
		"a start that needs a person":  {waiting(opennebula.ForOperator), resume, "operator the reason"},
		"another VM waits":             {waiting(opennebula.ForOperator), ordering(OrderResume, 13, "UNKNOWN"), "command resume\noperator the reason"},
	} {
		f := onRebootedHost(oned.LCMUnknown)
		f.add(aliveHost, oned.StateActive, oned.LCMUnknown)
		f.State.Spec.Services = []core.ServiceSpec{{Name: "one"}}
		row, _ := opennebula.Losses.Put(&f.State, opennebula.LossKey("one", "n2"), c.loss)
		f.State.Tables = map[core.TableName]map[string]core.Row{opennebula.Setups.Name: {"one": {}}, row.Table: {row.Key: {Value: row.Value}}}
		got := outcomes(f.LeaveToRestart("one", []Finding{c.finding}))
		if !strings.HasPrefix(got, c.want) || (got == "") != (c.want == "") || strings.Count(got, "\n") != strings.Count(c.want, "\n") {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
