package reconcile

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// rolledBack returns the facts ten minutes after a rollback. By the state of the volume, VM 12 runs on n2. Since n2
// has rebooted in the meantime, OpenNebula has it in POWEROFF there.
func rolledBack() Comparison {
	f := afterFailover()
	f.State.Machines = map[core.NodeName]core.Machine{"n2": {Booted: now.Add(-20 * time.Minute)}}
	f.State.History = append(f.State.History, core.Event{Kind: core.EventNode, Node: "n2", Reason: "online: booted", At: now.Add(-20 * time.Minute)})
	d := f.add(aliveHost, oned.StatePoweroff, 0)
	d.Placements[0].Run, d.Placements[0].RunEnd, d.Placements[0].Action = at(-time.Hour), at(-9*time.Minute), oned.ActionMonitor
	f.VMs[0].Action, f.VMs[0].Created = oned.ActionMonitor, at(-2*time.Hour)
	f.set(d)
	return Comparison{
		Facts: f, Service: "one", TurnedBack: core.TurnedBack{Cause: core.TurnRollback, At: now.Add(-10 * time.Minute), Epoch: 4},
		Places: []Place{{Name: "n2", HostID: aliveHost, Machine: "n2"}, {Name: "kvm1", HostID: outside, Machine: "kvm1"}, {Name: "n4", HostID: NoHost, Machine: "n4"}},
	}
}

// compared returns the needs, command and reason of each finding.
func compared(f Comparison) string {
	var all []string
	for _, one := range f.Compare(Find(f.Facts)) {
		all = append(all, string(one.Needs)+" "+string(one.Order)+" "+one.Command+": "+one.Reason)
	}
	return strings.Join(all, "\n")
}

// TestRunsElsewhere: OpenNebula's state says that a VM is off, and it runs on another host. No order starts it, also
// if nothing is known of a rollback.
func TestRunsElsewhere(t *testing.T) {
	runs := libvirt.VM{ID: 12, Name: "web", Created: at(-2 * time.Hour)}
	stop := "operator  virsh --connect qemu:///system shutdown one-12: "
	for name, c := range map[string]struct {
		change func(*Comparison)
		want   string
		agrees bool
	}{
		"no rollback":               {func(f *Comparison) { f.TurnedBack = core.TurnedBack{} }, "command resume onevm resume 12: it ran until", true},
		"no rollback, elsewhere":    {func(f *Comparison) { f.TurnedBack = core.TurnedBack{}; f.Places[1].VMs = []libvirt.VM{runs} }, stop + "it runs on kvm1", false},
		"elsewhere":                 {func(f *Comparison) { f.Places[1].VMs = []libvirt.VM{runs} }, stop + "it runs on kvm1", false},
		"on a node that is no host": {func(f *Comparison) { f.Places[2].VMs = []libvirt.VM{runs} }, stop + "it runs on n4", false},
		"there already":             {func(f *Comparison) { f.Places[0].VMs = []libvirt.VM{runs} }, "wait  : it runs there", false},
		"nowhere":                   {func(*Comparison) {}, "operator  onevm resume 12: OpenNebula knows it only from before the rollback", true},
		"a host can't be asked":     {func(f *Comparison) { f.Places[1].Failure = "no route" }, "wait  : since the rollback of the volume it may run on kvm1", false},
		"nothing was asked yet":     {func(f *Comparison) { f.Places = nil }, "wait  : keepone first compares", false},
		"compared, and a host can't be asked": {
			func(f *Comparison) { f.TurnedBack.Compared = true; f.Places[1].Failure = "no route" },
			"operator  onevm resume 12: OpenNebula knows it only from before", false,
		},
		"its host was lost later": {func(f *Comparison) {
			f.TurnedBack.At, f.TurnedBack.Compared = now.Add(-40*time.Minute), true
		}, "command resume onevm resume 12: it ran until", true},
		"another VM with its number": {func(f *Comparison) {
			f.Places[1].VMs = []libvirt.VM{{ID: 12, Created: at(-11 * time.Minute)}}
		}, stop + "it runs there, and OpenNebula has given its ID to another VM, web", false},
		"waits for a host": {func(f *Comparison) {
			f.VMs[0].State, f.VMs[0].HostID = oned.StatePending, -1
			f.Places[2].VMs = []libvirt.VM{runs}
		}, stop + "it runs on n4", false},
	} {
		f := rolledBack()
		c.change(&f)
		if got := compared(f); !strings.HasPrefix(got, c.want) || f.Agrees() != c.agrees {
			t.Errorf("%s: %s, agrees %t, want %s", name, got, f.Agrees(), c.want)
		}
	}
}

// TestUnknownVM: a VM that was created after the snapshot still runs.
func TestUnknownVM(t *testing.T) {
	f := rolledBack()
	f.Places[1].VMs = []libvirt.VM{{ID: 40, Name: "shop"}}
	if got := compared(f); !strings.Contains(got, "shutdown one-40: it runs there, and OpenNebula does not know it") || f.Agrees() {
		t.Errorf("%s, agrees %t", got, f.Agrees())
	}
}

// TestFirstDeploymentOutdated: a VM that was being deployed at the time of the snapshot may have data by now.
func TestFirstDeploymentOutdated(t *testing.T) {
	for host, command := range map[int]string{lostHost: "--recreate", aliveHost: "--retry"} {
		for _, ago := range []time.Duration{10 * time.Minute, 40 * time.Minute} { // after and before the host went down
			f := rolledBack()
			f.VMs, f.Details, f.TurnedBack.At = nil, map[int]oned.Details{}, now.Add(-ago)
			d := f.add(host, oned.StateActive, oned.LCMProlog)
			d.Placements[0].Start, d.Placements[0].Prolog, d.Placements[0].Run = at(-time.Hour), at(-time.Hour), time.Time{}
			f.set(d)
			if got := compared(f); !strings.HasPrefix(got, "operator  onevm recover "+command+" 12: ") || !strings.Contains(got, "deletes or recreates its disks") {
				t.Errorf("rolled back %s ago: %s", ago, got)
			}
		}
	}
}

// TestMigrationOutdated: a VM that was being migrated at the time of the snapshot may run on one of these two hosts,
// and on no other.
func TestMigrationOutdated(t *testing.T) {
	const migrate = 4
	for place, agrees := range []bool{true, true, false} {
		f := rolledBack()
		f.VMs, f.Details = nil, map[int]oned.Details{}
		d := f.add(aliveHost, oned.StateActive, migrate)
		d.Placements = append([]oned.Placement{{HostID: outside}}, d.Placements...)
		f.set(d)
		f.Places[place].VMs = []libvirt.VM{{ID: 12}}
		if f.Agrees() != agrees {
			t.Errorf("it runs on %s: agrees %t: %s", f.Places[place].Name, !agrees, compared(f))
		}
	}
}

// TestCannotAsk: the finding names the command by which an operator confirms a host.
func TestCannotAsk(t *testing.T) {
	f := rolledBack()
	f.Places[1].Failure = "exit code 255"
	if got := compared(f); !strings.Contains(got, "keepone opennebula reconcile one --checked kvm1") || !strings.Contains(got, "can't query the host: exit code 255") {
		t.Error(got)
	}
	f.Places[0].Checked, f.Places[2].Failure = true, "no route"
	if got := compared(f); strings.Count(got, "--checked n2,kvm1,n4:") != 2 {
		t.Errorf("several hosts: %s", got)
	}
}

// TestAsk: VMs may also run on machines that OpenNebula did not know at the time of the snapshot.
func TestAsk(t *testing.T) {
	f := afterFailover()
	f.State.Spec.Nodes = append(f.State.Spec.Nodes, core.NodeSpec{Name: "n5"}, core.NodeSpec{Name: "w", Witness: true})
	places, off := f.Ask()
	var got []string
	for i, p := range places {
		text := p.Name
		if off[i] {
			text += " is off"
		}
		got = append(got, text)
	}
	if text := strings.Join(got, ", "); text != "n1 is off, n2, kvm1, strange, n5" {
		t.Error(text)
	}
}
