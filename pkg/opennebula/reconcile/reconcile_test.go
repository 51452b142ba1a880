package reconcile

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

const (
	now        = core.Time(100 * time.Hour)
	lostHost   = 1 // n1, which ran VMs and the front-end
	aliveHost  = 2 // n2, which runs the front-end
	outside    = 3 // kvm1, which does not run keepone
	unknown    = 4 // a name that the cluster document does not have
	sharedDS   = 100
	localDS    = 101
	beforeLoss = -time.Hour
)

var wall = time.Date(2026, 1, 1, 3, 0, 0, 0, time.UTC)

func at(ago time.Duration) time.Time { return wall.Add(ago) }

func proven(name core.NodeName, boot core.BootID, state core.FenceState) core.Fence {
	f := core.Fence{Node: name, BootID: boot, State: state}
	if state == core.FenceConfirmed {
		f.Proofs = []core.Proof{{Kind: core.ProofBMCOff, BootID: boot}}
	}
	return f
}

// afterFailover returns the facts half an hour after n1 was lost and proven off.
func afterFailover() Facts {
	return Facts{
		State: core.State{
			Spec: core.Spec{
				Nodes: []core.NodeSpec{{Name: "n1"}, {Name: "n2"}},
				Hosts: []core.HostSpec{{Name: "kvm1", BMC: &core.BMCSpec{}}},
			},
			Nodes: map[core.NodeName]core.Node{
				"n1": {Name: "n1", State: core.NodeFenced, BootID: "b1"}, "n2": {Name: "n2", State: core.NodeOnline, BootID: "b2"},
			},
			Fences:  []core.Fence{proven("n1", "b1", core.FenceConfirmed)},
			History: []core.Event{{Kind: core.EventFence, Node: "n1", Proof: core.ProofBMCOff, At: now.Add(-30 * time.Minute)}},
		},
		View: core.View{Settled: true, Nodes: map[core.NodeName]core.NodeView{
			"n1": {Live: core.LiveDown}, "n2": {Live: core.LiveOnline, BootID: "b2"},
		}},
		Now: now, Wall: wall, Started: at(-29 * time.Minute), Settle: Settle,
		Hosts: []oned.Host{
			{ID: lostHost, Name: "n1", State: oned.HostError},
			{ID: aliveHost, Name: "n2", State: oned.HostMonitored},
			{ID: outside, Name: "kvm1", State: oned.HostMonitored},
			{ID: unknown, Name: "strange", State: oned.HostMonitored},
		},
		Details: map[int]oned.Details{}, Shared: map[int]bool{sharedDS: true},
		Evidence: Evidence{idleLook(), idleLook()},
	}
}

// idleLook returns a look at hosts that have nothing of any VM.
func idleLook() Look {
	look := Look{Hosts: map[int]libvirt.Remains{}, Failures: map[int]string{}}
	for _, host := range []int{aliveHost, outside} {
		look.Hosts[host] = libvirt.Remains{VMs: map[int]libvirt.VMRemains{}, OtherWork: -1}
	}
	return look
}

// add puts a VM on a host, where all that it did began an hour ago.
func (f *Facts) add(host, state, lcm int) *oned.Details {
	vm := oned.VM{ID: 12 + len(f.VMs), Name: "web", State: state, LCM: lcm, HostID: host}
	f.VMs = append(f.VMs, vm)
	began := at(beforeLoss)
	d := oned.Details{State: state, LCM: lcm, Placements: []oned.Placement{{
		HostID: host, Datastore: sharedDS, Start: began, Prolog: began, Run: began, Epilog: began,
	}}}
	f.Details[vm.ID] = d
	return &d
}

func (f *Facts) set(d *oned.Details) {
	f.Details[f.VMs[len(f.VMs)-1].ID] = *d
}

// said returns the needs and commands of all findings.
func said(f Facts) string {
	var all []string
	for _, one := range Find(f) {
		text := string(one.Needs)
		if one.Command != "" {
			text += " " + one.Command
		}
		if (one.Order != "") != (one.Needs == opennebula.NeedsCommand) {
			text += " and order " + string(one.Order)
		}
		all = append(all, text)
	}
	return strings.Join(all, "; ")
}

// TestEachState has the outcome for each state of an active VM, on a host that is proven off and on one
// that runs.
func TestEachState(t *testing.T) {
	const nothing = ""
	success, failure := "command onevm recover --success 12", "command onevm recover --failure 12"
	retry := "command onevm recover --retry 12"
	byHandRetry, byHandSuccess, byHandFailure := "operator onevm recover --retry 12", "operator onevm recover --success 12", "operator onevm recover --failure 12"
	byHand := "operator onevm show 12"
	groups := []struct {
		states    string
		off, runs string
	}{
		{"RUNNING", "command onehost enable 1", nothing},
		{"UNKNOWN", "command onevm resched 12", "operator onevm resume 12"},
		{"PROLOG", "command onevm recover --recreate 12", retry},
		{"PROLOG_FAILURE", "command onevm recover --recreate 12", nothing},
		{"BOOT BOOT_POWEROFF", success, retry},
		{"BOOT_UNDEPLOY", success, failure},
		// A saved memory that is loaded a second time damages the disks.
		{"BOOT_SUSPENDED BOOT_STOPPED BOOT_MIGRATE", success, byHand},
		{"BOOT_UNKNOWN BOOT_FAILURE BOOT_MIGRATE_FAILURE BOOT_UNDEPLOY_FAILURE BOOT_STOPPED_FAILURE", success, nothing},
		// A retry deletes the files that were moved already, which may be the only ones.
		{"PROLOG_MIGRATE PROLOG_RESUME PROLOG_UNDEPLOY PROLOG_MIGRATE_POWEROFF PROLOG_MIGRATE_SUSPEND", byHand, byHand},
		{"PROLOG_MIGRATE_FAILURE PROLOG_RESUME_FAILURE PROLOG_UNDEPLOY_FAILURE PROLOG_MIGRATE_POWEROFF_FAILURE PROLOG_MIGRATE_SUSPEND_FAILURE", byHand, nothing},
		{"PROLOG_MIGRATE_UNKNOWN", success, retry},
		{"PROLOG_MIGRATE_UNKNOWN_FAILURE", success, nothing},
		{"MIGRATE", byHandFailure, byHandSuccess},
		{"SAVE_MIGRATE", byHandFailure, byHandFailure},
		{"SAVE_STOP SAVE_SUSPEND BACKUP BACKUP_POWEROFF DISK_SNAPSHOT HOTPLUG HOTPLUG_SNAPSHOT HOTPLUG_NIC HOTPLUG_NIC_POWEROFF HOTPLUG_RESIZE " +
			"HOTPLUG_SAVEAS HOTPLUG_SAVEAS_POWEROFF HOTPLUG_SAVEAS_SUSPENDED HOTPLUG_SAVEAS_UNDEPLOYED HOTPLUG_SAVEAS_STOPPED " +
			"HOTPLUG_PROLOG_POWEROFF HOTPLUG_EPILOG_POWEROFF DISK_RESIZE DISK_RESIZE_POWEROFF DISK_RESIZE_UNDEPLOYED " +
			"DISK_SNAPSHOT_POWEROFF DISK_SNAPSHOT_REVERT_POWEROFF DISK_SNAPSHOT_DELETE_POWEROFF DISK_SNAPSHOT_SUSPENDED " +
			"DISK_SNAPSHOT_DELETE_SUSPENDED DISK_SNAPSHOT_DELETE", failure, nothing},
		{"EPILOG", byHandRetry, success},
		{"EPILOG_STOP EPILOG_UNDEPLOY", byHandRetry, byHand},
		{"EPILOG_FAILURE EPILOG_STOP_FAILURE EPILOG_UNDEPLOY_FAILURE LCM_INIT RESTORE", byHandRetry, nothing},
		// On a host that runs, Compare keeps these findings only if the host does not run the VM.
		{"SHUTDOWN_POWEROFF", success, success},
		{"SHUTDOWN SHUTDOWN_UNDEPLOY", byHandSuccess, success},
		{"CLEANUP_DELETE CLEANUP_RESUBMIT", byHandSuccess, nothing},
	}
	names := make([]string, 100)
	known := 0
	for lcm := range names {
		if names[lcm] = oned.StateName(oned.StateActive, lcm); !strings.HasPrefix(names[lcm], "state ") {
			known++
		}
	}
	seen := 0
	for _, group := range groups {
		for _, name := range strings.Fields(group.states) {
			lcm := slices.Index(names, name)
			for host, want := range map[int]string{lostHost: group.off, aliveHost: group.runs} {
				f := afterFailover()
				f.add(host, oned.StateActive, lcm)
				if got := said(f); got != want {
					t.Errorf("%s on host %d: %q, want %q", name, host, got, want)
				}
			}
			seen++
		}
	}
	if seen != known {
		t.Errorf("the table has %d of %d states", seen, known)
	}
}

// TestProof: a VM may start elsewhere only if its host is proven off for the whole node (I3).
func TestProof(t *testing.T) {
	type change func(f *Facts)
	node := func(state core.NodeState, live core.Liveness) change {
		return func(f *Facts) {
			f.State.Nodes["n1"] = core.Node{Name: "n1", State: state, BootID: "b1"}
			if state != core.NodeFenced {
				f.State.Fences = nil
			}
			f.View.Nodes["n1"] = core.NodeView{Live: live, BootID: "b1"}
		}
	}
	hostFence := func(state core.FenceState, off bool) change {
		return func(f *Facts) {
			f.Hosts[0].Name = "kvm1"
			f.State.Fences = []core.Fence{proven("kvm1", "host:kvm1:9", state)}
			f.Off = map[core.NodeName]bool{"kvm1": off}
		}
	}
	for _, test := range []struct {
		name string
		change
		want string
	}{
		{"fenced", node(core.NodeFenced, core.LiveDown), "command onevm resched 12"},
		{"down, but not proven", node(core.NodeDown, core.LiveDown), "command keepone fence n1"},
		{"silent, not yet down", node(core.NodeSuspect, core.LiveSuspect), "wait"},
		{"fenced, and heard after that", node(core.NodeFenced, core.LiveOnline), "wait"},
		{"fenced, and the leader is new", node(core.NodeFenced, core.LiveUnknown), "wait"},
		{"fenced, without a proof for the whole node", func(f *Facts) { f.State.Fences[0].Proofs[0].Kind = core.ProofStorage }, "wait"},
		{"online", func(f *Facts) { node(core.NodeOnline, core.LiveOnline)(f); f.State.History = nil }, "operator onehost show 1"},
		{"host without keepone, fenced and off", hostFence(core.FenceConfirmed, true), "command onevm resched 12"},
		{"host without keepone, on again", hostFence(core.FenceConfirmed, false), "command keepone fence kvm1"},
		{"host without keepone, off without a confirmed fence", hostFence(core.FenceFailed, true), "command keepone fence kvm1"},
		{"unknown host", func(f *Facts) { f.Hosts[0].Name = "strange" }, "operator keepone config show --document"},
		{"host without keepone, lost", func(f *Facts) { f.Hosts[0].Name = "kvm1" }, "command keepone fence kvm1"},
		{"the front-end reaches no host", func(f *Facts) {
			f.Hosts[0].Name = "kvm1"
			for i := range f.Hosts {
				f.Hosts[i].State = oned.HostError
			}
		}, "operator onehost list"},
		{"host without keepone, disabled for work on it", func(f *Facts) {
			f.Hosts[0].Name, f.Hosts[0].State = "kvm1", oned.HostDisabled
		}, "operator keepone fence kvm1"},
		{"down, disabled for work on it", func(f *Facts) {
			node(core.NodeDown, core.LiveDown)(f)
			f.Hosts[0].State = oned.HostDisabled
		}, "operator keepone fence n1"},
	} {
		f := afterFailover()
		f.add(lostHost, oned.StateActive, oned.LCMUnknown)
		test.change(&f)
		if got := said(f); got != test.want {
			t.Errorf("%s: %q, want %q", test.name, got, test.want)
		}
	}
}

func TestLostHost(t *testing.T) {
	for _, test := range []struct {
		name       string
		state, lcm int
		change     func(f *Facts, d *oned.Details)
		want       string
	}{
		{"local disks", 3, 16, func(_ *Facts, d *oned.Details) { d.Placements[0].Datastore = localDS }, "operator onevm resume 12"},
		{"local disks that are not there yet", 3, 1, func(_ *Facts, d *oned.Details) { d.Placements[0].Datastore = localDS }, "command onevm recover --recreate 12"},
		{"is to move already", 3, 16, func(f *Facts, _ *oned.Details) { f.VMs[0].Resched, f.Started = true, at(-9*time.Minute) }, "wait"},
		// with PCI devices, or with pinned CPUs
		{"the scheduler does not move it", 3, 16, func(f *Facts, _ *oned.Details) { f.VMs[0].Resched = true }, "operator onevm migrate --enforce --poff-hard 12 HOST"},
		{"powered off by its user", 8, 0, func(*Facts, *oned.Details) {}, ""},
		{"suspended", 5, 0, func(*Facts, *oned.Details) {}, ""},
		{"done", 6, 0, func(*Facts, *oned.Details) {}, ""},
		{"OpenNebula has not noticed", 3, 3, func(f *Facts, _ *oned.Details) { f.Hosts[0].State = oned.HostMonitored }, "wait"},
		{"OpenNebula monitors it again", 3, 3, func(f *Facts, _ *oned.Details) { f.Hosts[0].State = oned.HostInit }, "wait"},
		{"the host is not monitored", 3, 3, func(f *Facts, _ *oned.Details) { f.Hosts[0].State = oned.HostOffline }, "operator onehost enable 1"},
		{"the driver may still fail", 3, 2, func(f *Facts, d *oned.Details) {
			f.Started, d.Placements[0].Run = at(-time.Minute), at(-30*time.Second)
		}, "wait"},
		{"its driver was lost with the front-end", 3, 2, func(f *Facts, _ *oned.Details) { f.Started = at(-time.Minute) }, "command onevm recover --success 12"},
		{"moved here from a host that may run it", 3, 2, func(f *Facts, d *oned.Details) {
			before := oned.Placement{HostID: aliveHost, Host: "n2", Action: oned.ActionMigrate, Run: at(-2 * time.Hour)}
			d.Placements = []oned.Placement{before, d.Placements[0]}
		}, "operator onevm recover --success 12"},
		{"the VM has changed meanwhile", 3, 16, func(_ *Facts, d *oned.Details) { d.LCM = 60 }, ""},
		{"the VM has moved meanwhile", 3, 16, func(_ *Facts, d *oned.Details) { d.Placements[0].HostID = aliveHost }, ""},
	} {
		f := afterFailover()
		d := f.add(lostHost, test.state, test.lcm)
		test.change(&f, d)
		f.set(d)
		if got := said(f); got != test.want {
			t.Errorf("%s: %q, want %q", test.name, got, test.want)
		}
	}
}

func TestInterrupted(t *testing.T) {
	retried := func(ago time.Duration) func(f *Facts, d *oned.Details) {
		return func(f *Facts, _ *oned.Details) {
			command := Events(Find(*f)[:1], "one", "n2", "keepone")[0]
			f.State.History = append(f.State.History, core.Event{Kind: command.EventKind, Reason: command.Reason, At: now.Add(ago)})
		}
	}
	from := func(host int, action oned.Action) func(f *Facts, d *oned.Details) {
		return func(_ *Facts, d *oned.Details) {
			before := oned.Placement{HostID: host, Host: "n1", Action: action, Run: at(-2 * time.Hour)}
			d.Placements = []oned.Placement{before, d.Placements[0]}
		}
	}
	both := func(changes ...func(f *Facts, d *oned.Details)) func(f *Facts, d *oned.Details) {
		return func(f *Facts, d *oned.Details) {
			for _, change := range changes {
				change(f, d)
			}
		}
	}
	notProven := func(f *Facts, _ *oned.Details) {
		f.State.Nodes["n1"], f.State.History = core.Node{Name: "n1", State: core.NodeDown}, nil
	}
	hasRebooted := func(f *Facts, _ *oned.Details) {
		f.State.Nodes["n1"], f.View.Nodes["n1"] = core.Node{Name: "n1", State: core.NodeOnline}, core.NodeView{Live: core.LiveOnline}
		f.State.History = []core.Event{{Kind: core.EventNode, Node: "n1", Reason: "online: booted", At: now.Add(-time.Hour)}}
	}
	const retry = "command onevm recover --retry 12"
	for _, test := range []struct {
		name   string
		lcm    int
		change func(f *Facts, d *oned.Details)
		want   string
	}{
		{"monitoring has not settled", 2, func(f *Facts, _ *oned.Details) { f.Started = at(-10 * time.Second) }, retry},
		{"the host was queried only once", 2, func(f *Facts, _ *oned.Details) { f.Evidence = f.Evidence[:1] }, "wait"},
		{"a deployment since the start", 2, func(_ *Facts, d *oned.Details) { d.Placements[0].Run = at(-4 * time.Minute) }, ""},
		{"one that takes too long", 2, func(_ *Facts, d *oned.Details) { d.Placements[0].Run = at(-20 * time.Minute) }, retry},
		{"disks that are copied since the start", 1, func(_ *Facts, d *oned.Details) { d.Placements[0].Prolog = at(-20 * time.Minute) }, ""},
		{"disks that are copied since the second of the start", 1, func(f *Facts, d *oned.Details) {
			d.Placements[0].Prolog = f.Started.Truncate(time.Second)
			f.Started = d.Placements[0].Prolog.Add(600 * time.Millisecond)
			f.set(d)
			f.Inherited = f.Inherit(nil)
		}, retry},
		{"disks that are copied again", 1, retried(-20 * time.Minute), ""},
		{"copied again, and interrupted again", 1, retried(-40 * time.Minute), retry},
		{"moved from a host that is off", 2, from(lostHost, oned.ActionMigrate), retry},
		{"moved from a host that is not proven off", 2, both(from(lostHost, oned.ActionMigrate), notProven), "operator onevm recover --retry 12"},
		{"moved from a host that has rebooted", 60, both(from(lostHost, oned.ActionMigrate), hasRebooted), retry},
		{"moved from a host that was removed", 60, from(77, oned.ActionMigrate), "operator onevm recover --retry 12"},
		{"shut down before it was moved", 2, both(from(lostHost, 48), notProven), retry},
	} {
		f := afterFailover()
		d := f.add(aliveHost, oned.StateActive, test.lcm)
		test.change(&f, d)
		f.set(d)
		if got := said(f); got != test.want {
			t.Errorf("%s: %q, want %q", test.name, got, test.want)
		}
	}
}

// TestFailed: a failure is left to the VM's owner, unless it follows from a lost host or from an order of
// keepone.
func TestFailed(t *testing.T) {
	ordered := func(commands ...string) func(f *Facts, d *oned.Details) {
		return func(f *Facts, _ *oned.Details) {
			for i, command := range commands {
				f.State.History = append(f.State.History, core.Event{
					Kind: core.EventRepair, Reason: command + " 12: VM web", At: now.Add(time.Duration(i-9) * time.Minute),
				})
			}
		}
	}
	movedFrom := func(host int, driver string) func(f *Facts, d *oned.Details) {
		return func(_ *Facts, d *oned.Details) {
			d.Placements = []oned.Placement{{HostID: host}, d.Placements[0]}
			d.Placements[1].Driver = driver
		}
	}
	const (
		recreate, failure, retry      = "onevm recover --recreate", "onevm recover --failure", "onevm recover --retry"
		prolog, bootUndeployed, moved = 39, 47, 44
	)
	for _, test := range []struct {
		name   string
		lcm    int
		change func(f *Facts, d *oned.Details)
		want   string
	}{
		{"the owner's business", prolog, ordered(), ""},
		{"after a recreation", prolog, ordered(recreate), "command onevm recover --retry 12"},
		{"after a recreation and a retry", prolog, ordered(recreate, retry), "operator onevm recover --retry 12"},
		{"second step", bootUndeployed, ordered(failure), "command onevm recover --retry 12"},
		{"second step has failed", bootUndeployed, ordered(failure, retry), "operator onevm recover --retry 12"},
		{"off, moved from a host that is off", moved, movedFrom(lostHost, "ceph"), "command onevm recover --success 12"},
		{"off, moved from a host that is off, with a TPM", moved, func(f *Facts, d *oned.Details) {
			movedFrom(lostHost, "ceph")(f, d)
			d.HostFiles = true
		}, "operator onevm recover --retry 12"},
		{"off, moved from a host that runs again, with a TPM", moved, func(f *Facts, d *oned.Details) {
			movedFrom(outside, "ceph")(f, d)
			f.State.Machines = map[core.NodeName]core.Machine{"kvm1": {Booted: now}}
			d.HostFiles = true
		}, "operator onevm recover --retry 12"},
		{"off, moved from a host that is off, with its disks", moved, movedFrom(lostHost, "ssh"), ""},
		{"off, moved from a host that runs, and lacks its files", moved, movedFrom(outside, "ceph"), "operator onevm show 12"},
	} {
		f := afterFailover()
		d := f.add(aliveHost, oned.StateActive, test.lcm)
		test.change(&f, d)
		f.set(d)
		if got := said(f); got != test.want {
			t.Errorf("%s: %q, want %q", test.name, got, test.want)
		}
	}
}

// TestAfterReboot: OpenNebula does not start the VMs of a host that has rebooted.
func TestAfterReboot(t *testing.T) {
	for _, test := range []struct {
		name        string
		run, runEnd time.Duration
		action      oned.Action
		state       oned.HostState
		want        string
	}{
		{"ran until the reboot", -time.Hour, -18 * time.Minute, oned.ActionMonitor, oned.HostMonitored, "command onevm resume 12"},
		{"powered off by its user", -time.Hour, -18 * time.Minute, 19, oned.HostMonitored, ""},
		{"its guest shut down before", -time.Hour, -40 * time.Minute, oned.ActionMonitor, oned.HostMonitored, ""},
		{"started since, and its guest shut down", -10 * time.Minute, -5 * time.Minute, oned.ActionMonitor, oned.HostMonitored, ""},
		{"not monitored yet", -time.Hour, -18 * time.Minute, oned.ActionMonitor, oned.HostInit, "wait"},
	} {
		f := afterFailover()
		f.State.History = []core.Event{{Kind: core.EventNode, Node: "n2", Reason: "online: booted", At: now.Add(-20 * time.Minute)}}
		f.Hosts[1].State = test.state
		d := f.add(aliveHost, oned.StatePoweroff, 0)
		d.Placements[0].Run, d.Placements[0].RunEnd, d.Placements[0].Action = at(test.run), at(test.runEnd), test.action
		f.VMs[0].Action = test.action
		f.set(d)
		if test.want != "" && len(NeedDetails(f)) != 1 {
			t.Errorf("%s: NeedDetails leaves it out", test.name)
		}
		if got := said(f); got != test.want {
			t.Errorf("%s: %q, want %q", test.name, got, test.want)
		}
	}
}

// The host rebooted three hours ago, and OpenNebula has only just noticed that the VM is off.
func TestLateEndIsNotBlamedOnAReboot(t *testing.T) {
	for started, want := range map[time.Duration]string{-2 * time.Hour: "", -10 * time.Minute: "command onevm resume 12"} {
		f := afterFailover()
		f.Started = at(started)
		f.State.History = []core.Event{{Kind: core.EventNode, Node: "n2", Reason: "online: booted", At: now.Add(-3 * time.Hour)}}
		d := f.add(aliveHost, oned.StatePoweroff, 0)
		d.Placements[0].Run, d.Placements[0].RunEnd, d.Placements[0].Action = at(-9*time.Hour), at(-5*time.Minute), oned.ActionMonitor
		f.VMs[0].Action = oned.ActionMonitor
		f.set(d)
		if got := said(f); got != want {
			t.Errorf("the front-end has run for %s: %q, want %q", -started, got, want)
		}
	}
}

// TestNeedDetails: Find asks for no more details than NeedDetails has.
func TestNeedDetails(t *testing.T) {
	for host := lostHost; host <= unknown; host++ {
		for _, state := range []int{3, 5, 8} {
			for lcm := range 72 {
				f := afterFailover()
				f.add(host, state, lcm)
				all := fmt.Sprint(Find(f))
				if needed := NeedDetails(f); len(needed) == 0 {
					f.Details = nil
				}
				if fmt.Sprint(Find(f)) != all {
					t.Errorf("host %d, %s: NeedDetails leaves it out", host, oned.StateName(state, lcm))
				}
			}
		}
	}
}
