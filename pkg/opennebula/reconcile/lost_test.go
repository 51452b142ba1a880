package reconcile

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// TestEndedWithHost: libvirt ends before the network of its host, so that OpenNebula has the VMs in POWEROFF as if
// their users had shut them down.
func TestEndedWithHost(t *testing.T) {
	const move, resume = "command onevm resched 12", "command onevm resume 12"
	machine := func(host int, heard, down time.Duration) func(*Facts) {
		name := map[int]core.NodeName{lostHost: "n1", aliveHost: "n2", outside: "kvm1"}[host]
		return func(f *Facts) {
			f.State.Machines = map[core.NodeName]core.Machine{name: {Booted: now.Add(down)}}
			if heard != 0 {
				f.State.Machines[name] = core.Machine{Booted: now.Add(down), Heard: now.Add(heard)}
			}
		}
	}
	moved := func(f *Facts) {
		d := f.Details[12]
		d.Placements = append(d.Placements, oned.Placement{HostID: aliveHost, Datastore: sharedDS, Action: oned.ActionMigrate})
		f.Details[12], f.VMs[0].HostID, f.VMs[0].Action = d, aliveHost, oned.ActionMigrate
	}
	for name, c := range map[string]struct {
		host int
		end  time.Duration
		machine,
		change func(*Facts)
		want string
	}{
		"the host is off":                         {lostHost, -31 * time.Minute, machine(lostHost, -30*time.Minute-20*time.Second, -30*time.Minute), nil, move},
		"shut down an hour before":                {lostHost, -50 * time.Minute, machine(lostHost, -30*time.Minute, -30*time.Minute), nil, ""},
		"the host has rebooted, which took long":  {aliveHost, -26 * time.Minute, machine(aliveHost, -25*time.Minute, -20*time.Minute), nil, resume},
		"the host has rebooted, shut down before": {aliveHost, -28 * time.Minute, machine(aliveHost, -25*time.Minute, -20*time.Minute), nil, ""},
		"only the history has the boot": {aliveHost, -21 * time.Minute, func(f *Facts) {
			f.State.History = []core.Event{{Kind: core.EventNode, Node: "n2", Reason: "online: booted", At: now.Add(-20 * time.Minute)}}
		}, nil, resume},
		"is to move": {lostHost, -30 * time.Minute, machine(lostHost, -30*time.Minute, -30*time.Minute), func(f *Facts) { f.VMs[0].Resched = true }, "wait"},
		"its disks are on the host": {lostHost, -30 * time.Minute, machine(lostHost, -30*time.Minute, -30*time.Minute), func(f *Facts) {
			f.Details[12].Placements[0].Datastore = localDS
		}, "operator onevm resume 12"},
		// OpenNebula stores the time of the move as the end of the VM.
		"moved by keepone": {lostHost, -25 * time.Minute, machine(lostHost, -30*time.Minute, -30*time.Minute), func(f *Facts) {
			moved(f)
			f.State.History = append(f.State.History, core.Event{Kind: core.EventRepair, Reason: "onevm resched 12: ", At: now.Add(-26 * time.Minute)})
		}, resume},
		"moved by the host hook": {lostHost, -25 * time.Minute, machine(lostHost, -30*time.Minute, -30*time.Minute), moved, "operator onevm resume 12"},
		"moved long after the loss": {lostHost, -25 * time.Minute, machine(lostHost, -5*time.Hour, -5*time.Hour), func(f *Facts) {
			moved(f)
			f.Details[12].Placements[0].Run = at(-6 * time.Hour)
		}, ""},
	} {
		f := afterFailover()
		c.machine(&f)
		d := f.add(c.host, oned.StatePoweroff, 0)
		d.Placements[0].Run, d.Placements[0].RunEnd, d.Placements[0].Action = at(-time.Hour), at(c.end), oned.ActionMonitor
		f.VMs[0].Action = oned.ActionMonitor
		f.set(d)
		if c.change != nil {
			c.change(&f)
		}
		need := NeedDetails(f)
		if got := said(f); got != c.want || c.want != "" && len(need) != 1 {
			t.Errorf("%s: %q, want %q; details needed of %v", name, got, c.want, need)
		}
	}
}

// TestManyVMsAfterReboot: a host with 700 VMs has rebooted. The events of the repairs must not push out what the rest
// is found by.
func TestManyVMsAfterReboot(t *testing.T) {
	const many, atOnce = 700, 25
	f := afterFailover()
	f.State.Level, f.State.NextID, f.State.Now = core.Level, 1, now
	f.State.Services = map[core.ServiceName]core.Service{"one": {Name: "one"}}
	f.State.Machines = map[core.NodeName]core.Machine{"n2": {Booted: now.Add(-20 * time.Minute)}}
	f.State.History = []core.Event{{ID: 1, Kind: core.EventConfig, At: now.Add(-20 * time.Minute)}}
	for i := range many {
		d := f.add(aliveHost, oned.StatePoweroff, 0)
		d.Placements[0].Run, d.Placements[0].RunEnd, d.Placements[0].Action = at(-time.Hour), at(-18*time.Minute), oned.ActionMonitor
		f.VMs[i].Action = oned.ActionMonitor
		f.set(d)
	}
	repaired := 0
	for todo := Find(f); len(todo) > 0; todo = Find(f) {
		todo = todo[:min(atOnce, len(todo))]
		for _, event := range Events(todo, "one", "n2", "root") {
			next, err := core.Apply(f.State, core.Entry{At: now, Wall: wall, By: "n2", Command: event})
			if err != nil {
				t.Fatal(err)
			}
			f.State = next
		}
		for _, one := range todo {
			if f.Ordered(one.Command).IsZero() {
				t.Fatalf("the history does not have `%s`", one.Command)
			}
			f.VMs[one.VM-12].State, f.VMs[one.VM-12].LCM = oned.StateActive, oned.LCMRunning
			repaired++
		}
	}
	if repaired != many {
		t.Errorf("%d of %d VMs were resumed", repaired, many)
	}
	if len(f.State.History) > many/atOnce+1 {
		t.Errorf("%d events", len(f.State.History))
	}
	if f.Ordered("onevm resume 7") != (time.Time{}) || f.Ordered("onevm recover --retry 12") != (time.Time{}) {
		t.Error("a command counts that was not run")
	}
}
