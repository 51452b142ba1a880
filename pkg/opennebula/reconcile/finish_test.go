package reconcile

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// interruptedVM returns the facts 20 s after a failover, during which VM 12 on n2 was in a state.
func interruptedVM(state string, change func(*Comparison)) Comparison {
	f := withVM(aliveHost, state)
	f.Started = at(-20 * time.Second)
	f.edit(func(d *oned.Details) { d.Placements[0].Driver = "ceph" })
	f.Inherited = f.Inherit(nil)
	change(&f)
	return f
}

// on describes what both looks find of VM 12 on a host.
func on(host int, vm libvirt.VMRemains) func(*Comparison) {
	return func(f *Comparison) {
		for _, look := range f.Evidence {
			look.Hosts[host].VMs[12] = vm
		}
	}
}

var (
	running   = libvirt.VMRemains{Exists: true, HasDirectory: true, Devices: []string{"vda"}}
	onlyFiles = libvirt.VMRemains{HasDirectory: true}
	fromKVM1  = cameFrom(oned.Placement{HostID: outside, Host: "kvm1", Datastore: sharedDS})
)

func TestInterruptedOperationIsFinishedAsItsHostShows(t *testing.T) {
	const success, failure, retry = "command onevm recover --success 12", "command onevm recover --failure 12", "command onevm recover --retry 12"
	const show = "operator onevm show 12"
	hotplug := func(h oned.Hotplug) func(*Comparison) {
		return func(f *Comparison) { f.edit(func(d *oned.Details) { d.Hotplug = h }) }
	}
	runs := on(aliveHost, running)
	for name, c := range map[string]struct {
		state  string
		change func(*Comparison)
		want   string
	}{
		"it has started":                  {"BOOT", runs, success},
		"it has not started":              {"BOOT", together(), retry},
		"it is paused":                    {"BOOT", on(aliveHost, libvirt.VMRemains{Exists: true, IsPaused: true}), show},
		"its memory is loaded":            {"BOOT_SUSPENDED", runs, success},
		"its memory was never loaded":     {"BOOT_SUSPENDED", on(aliveHost, onlyFiles), retry},
		"its memory may have been loaded": {"BOOT_SUSPENDED", on(aliveHost, libvirt.VMRemains{HasDirectory: true, MayBeRestored: true}), show},
		"its memory is saved":             {"SAVE_SUSPEND", on(aliveHost, onlyFiles), success},
		"its memory is not saved":         {"SAVE_SUSPEND", runs, failure},
		"it has the disk":                 {"HOTPLUG", together(runs, hotplug(oned.Hotplug{Device: "vda"})), success},
		"it lacks the disk":               {"HOTPLUG", together(runs, hotplug(oned.Hotplug{Device: "vdb"})), failure},
		"the disk has to be copied back":  {"HOTPLUG", together(runs, hotplug(oned.Hotplug{Device: "vdb", NeedsCopyBack: true})), show},
		"the device is not known":         {"HOTPLUG_NIC", runs, "operator onevm recover --success 12"},
		"a snapshot":                      {"DISK_SNAPSHOT", runs, failure},
		"a backup":                        {"BACKUP", runs, failure},
		"a resize":                        {"DISK_RESIZE", runs, "operator onevm recover --failure 12"},
		"it has shut down":                {"SHUTDOWN_POWEROFF", together(), success},
		"it has not shut down":            {"SHUTDOWN", runs, failure},
		"it has arrived":                  {"MIGRATE", together(fromKVM1, runs), success},
		"it has stayed":                   {"MIGRATE", together(fromKVM1, on(outside, running)), failure},
		"it is on both hosts":             {"MIGRATE", together(fromKVM1, runs, on(outside, running)), "operator onevm recover --success 12"},
		"its source has stopped it":       {"SAVE_MIGRATE", together(fromKVM1, on(outside, onlyFiles)), success},
		"its files have not left":         {"PROLOG_MIGRATE", together(fromKVM1, on(outside, onlyFiles), on(aliveHost, onlyFiles)), retry},
		"its files have arrived":          {"PROLOG_MIGRATE", together(fromKVM1, on(aliveHost, onlyFiles)), success},
		"its disks are removed":           {"EPILOG", together(), success},
		"its disks may not be removed":    {"EPILOG", on(aliveHost, onlyFiles), retry},
		"its files are still on its host": {"EPILOG_UNDEPLOY", on(aliveHost, onlyFiles), retry},
		"its files have left its host":    {"EPILOG_UNDEPLOY", together(), success},
	} {
		if got := said(interruptedVM(c.state, c.change).Facts); got != c.want {
			t.Errorf("%s, %s: %q, want %q", c.state, name, got, c.want)
		}
	}
}

// I3: a script that is still running could start the VM, or attach the disk, after keepone has reported the opposite.
func TestOperationIsNotTouchedWhileAnythingWorksOnIt(t *testing.T) {
	inLook := func(i int, change func(*Look)) func(*Comparison) {
		return func(f *Comparison) { change(&f.Evidence[i]) }
	}
	oldScript := func(l *Look) { l.Hosts[aliveHost].VMs[12] = libvirt.VMRemains{Work: "backup", WorkAge: time.Hour} }
	for name, c := range map[string]struct {
		change func(*Comparison)
		want   string
	}{
		"a script of the lost front-end": {inLook(1, oldScript), "wait"},
		"it has only just exited":        {inLook(0, oldScript), "wait"},
		"a job of libvirt":               {on(aliveHost, libvirt.VMRemains{Work: "a job", WorkAge: -1}), "wait"},
		"a script of this front-end":     {on(aliveHost, libvirt.VMRemains{Work: "backup", WorkAge: time.Second}), ""},
		"a script that names no VM":      {inLook(1, func(l *Look) { l.Hosts[aliveHost] = libvirt.Remains{OtherWork: time.Hour} }), "wait"},
		"a driver in the front-end":      {inLook(1, func(l *Look) { l.FrontEnd.Commands = []string{"ssh n2 virsh domstate one-12"} }), ""},
		"a driver is loading":            {inLook(1, func(l *Look) { l.FrontEnd.IsLoading = true }), "wait"},
		"its host can't be queried":      {inLook(1, func(l *Look) { delete(l.Hosts, aliveHost) }), "operator onevm show 12"},
		"it began after the failover":    {func(f *Comparison) { f.Inherited = Inherited{} }, ""},
	} {
		if got := said(interruptedVM("BACKUP", c.change).Facts); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestRemovalThatFailedAgainGetsNoFurtherRetry(t *testing.T) {
	began := func(f *Comparison) { f.edit(func(d *oned.Details) { d.Placements[0].Epilog = at(-30 * time.Minute) }) }
	f := interruptedVM("EPILOG_FAILURE", together(began, ordered("onevm recover --retry 12")))
	if got, want := said(f.Facts), "operator onevm recover --success 12"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestNextOperationOfAVMIsNotInherited(t *testing.T) {
	f := interruptedVM("BACKUP", together())
	if !f.Inherit(&f.Inherited).has(12) {
		t.Error("the same operation is not inherited any more")
	}
	f.edit(func(d *oned.Details) { d.Placements = append(d.Placements, d.Last()) })
	if f.Inherit(&f.Inherited).has(12) {
		t.Error("the next backup counts as interrupted")
	}
}

func TestColdMigrationReturnsToASourceThatIsAlive(t *testing.T) {
	for name, c := range map[string]struct {
		state  string
		change func(*Comparison)
		want   string
	}{
		"it has failed":             {"PROLOG_MIGRATE_FAILURE", on(outside, onlyFiles), "command onevm recover --failure 12"},
		"it will never finish":      {"PROLOG_MIGRATE", on(outside, onlyFiles), "command onevm recover --failure 12"},
		"its files have left":       {"PROLOG_MIGRATE_FAILURE", together(), "operator onevm show 12"},
		"it runs there again":       {"PROLOG_MIGRATE_FAILURE", on(outside, running), "operator onevm show 12"},
		"the source still saves it": {"SAVE_MIGRATE", on(outside, libvirt.VMRemains{Exists: true, Work: "virsh", WorkAge: time.Hour}), "wait"},
	} {
		f := withVM(lostHost, c.state)
		f.edit(func(d *oned.Details) { d.Placements[0].Driver = "ceph" })
		together(fromKVM1, c.change)(&f)
		if got := said(f.Facts); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestMoveToAHostThatIsAwayIsStoppedBeforeTheVMReturns(t *testing.T) {
	beganNow := func(f *Comparison) { f.edit(func(d *oned.Details) { d.Placements[1].Prolog = at(0) }) }
	sendsUnnamed := func(f *Comparison) {
		remains := f.Evidence[1].Hosts[outside]
		remains.OtherWork = 5 * time.Second
		f.Evidence[1].Hosts[outside] = remains
	}
	for name, c := range map[string]struct {
		state  string
		change func(*Comparison)
	}{
		"its driver waits for the target":   {"PROLOG_MIGRATE", together(on(outside, onlyFiles), beganNow)},
		"the source still reads its files":  {"PROLOG_MIGRATE_FAILURE", on(outside, libvirt.VMRemains{HasDirectory: true, Work: "tar", WorkAge: time.Minute})},
		"the source would delete its files": {"PROLOG_MIGRATE_FAILURE", together(on(outside, onlyFiles), sendsUnnamed)},
	} {
		f := withVM(lostHost, c.state)
		f.edit(func(d *oned.Details) { d.Placements[0].Driver = "ceph" })
		together(fromKVM1, c.change)(&f)
		if found := Find(f.Facts); len(found) != 1 || found[0].Order != "" || found[0].StalledMove == nil {
			t.Errorf("%s: %+v", name, found)
		}
	}
}

func TestBackupJobAfterAFailover(t *testing.T) {
	const retry = "onebackupjob retry 3"
	began := at(-time.Minute)
	wasRetried := func(f *Comparison) {
		e := Events([]Finding{object{id: 3}.finding("", OrderRetryJob, "", "onebackupjob retry")}, "one", "n2", "keepone")[0]
		f.State.History = append(f.State.History, core.Event{Kind: e.EventKind, Reason: e.Reason, Facts: e.Facts, At: now})
	}
	for name, c := range map[string]struct {
		job    oned.BackupJob
		change func(*Comparison)
		want   string
	}{
		"its backup has been failed":   {oned.BackupJob{Began: began, Progressed: wall, Failed: []int{12}}, together(), "command " + retry},
		"that has failed again":        {oned.BackupJob{Began: began, Progressed: wall, Failed: []int{12}}, wasRetried, "operator " + retry},
		"it waits for nothing":         {oned.BackupJob{Began: began, BackingUp: []int{12}}, together(), "operator onebackupjob cancel 3"},
		"it had failed before":         {oned.BackupJob{Began: began, Progressed: began, Failed: []int{12}}, together(), ""},
		"it began after the failover":  {oned.BackupJob{Began: wall, Progressed: wall, Failed: []int{12}}, together(), ""},
		"it has finished all its work": {oned.BackupJob{Began: began, Progressed: wall}, together(), ""},
	} {
		f := interruptedVM("RUNNING", c.change)
		c.job.ID = 3
		f.Jobs = []oned.BackupJob{c.job}
		if got := said(f.Facts); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestServiceOfOneFlowAfterAFailover(t *testing.T) {
	const runs, deploying, failedDeploying = 2, 1, 7
	const recovery = "oneflow recover 5"
	for name, c := range map[string]struct {
		state   oned.FlowState
		changed time.Duration
		vm      string
		want    string
	}{
		"it is stuck":                   {deploying, -time.Minute, "RUNNING", "command " + recovery},
		"it has failed with this start": {failedDeploying, -time.Second, "RUNNING", "command " + recovery},
		"it had failed before":          {failedDeploying, -time.Hour, "RUNNING", ""},
		"its VM is being repaired":      {deploying, -time.Minute, "BOOT", "wait"},
		"its VM is off":                 {deploying, -time.Minute, "POWEROFF", "operator " + recovery},
		"it runs":                       {runs, -time.Minute, "RUNNING", ""},
	} {
		f := interruptedVM(c.vm, together())
		f.Flows = []oned.Flow{{ID: 5, Name: "shop", State: c.state, Changed: at(c.changed), VMs: []int{12}}}
		f.Inherited = f.Inherit(nil)
		if got := said(f.Facts); !strings.HasSuffix(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
