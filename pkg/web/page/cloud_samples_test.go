package page

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/web"
)

// scene is a cluster with a reading of its OpenNebula.
type scene struct {
	api.Snapshot
	report opennebula.ProtectionReport
}

func put[T any](t testing.TB, s *api.Snapshot, rows table.Table[T], key string, value T) {
	t.Helper()
	command, err := rows.Put(&s.State, key, value)
	if err != nil {
		t.Fatal(err)
	}
	if s.State.Tables == nil {
		s.State.Tables = map[core.TableName]map[string]core.Row{}
	}
	if s.State.Tables[command.Table] == nil {
		s.State.Tables[command.Table] = map[string]core.Row{}
	}
	s.State.Tables[command.Table][key] = core.Row{Value: command.Value, At: at(time.Minute)}
}

// withVMs makes the first service a front-end. Its VMs are protected, and run on the machines in turn.
func withVMs(s api.Snapshot, names ...string) scene {
	s.State.Spec.Services[0].Probes = []core.ProbeSpec{{Kind: "opennebula", User: "keepone"}}
	c := scene{Snapshot: s, report: opennebula.ProtectionReport{Summary: opennebula.ProtectionSummary{Service: "one"}}}
	machines := s.State.Spec.Machines()
	for i, m := range machines {
		c.report.Hosts = append(c.report.Hosts, opennebula.HostProtection{
			Service: "one", ID: i, Name: string(m.Name), Machine: string(m.Name), State: "on", Memory: 64 << 30, FreeMemory: int64(40-8*(i%4)) << 30,
		})
	}
	for i, name := range names {
		host, next := string(machines[i%len(machines)].Name), string(machines[(i+1)%len(machines)].Name)
		c.report.VMs = append(c.report.VMs, opennebula.VMProtection{
			Service: "one", ID: i + 1, Name: name, Host: host, State: "RUNNING", Protection: opennebula.ProtectionFull, Target: next, UnpluggedTarget: next,
		})
	}
	return c
}

// cloud has six VMs on three nodes, and a UPS with mains power.
func cloud(testing.TB) scene {
	c := withVMs(healthy(), "web1", "db1", "dns", "web2", "mail", "git")
	c.State.Spec.Power = &core.PowerSpec{UPSes: []core.UPSSpec{{Name: "rack", Address: "10.0.0.9:3493"}}, LowBelow: 30, StartAbove: 50}
	c.setUPS(plan.Mains, 100, 1260)
	return c
}

func (c *scene) setUPS(state plan.Supply, charge, runtime int) {
	own := c.Facts.Own[c.Facts.Self]
	plan.OwnUPSes.Set(&own.Extra, []plan.UPS{{Name: "rack@10.0.0.9:3493", State: state, Charge: charge, Runtime: runtime}})
	c.Facts.Own[c.Facts.Self] = own
}

// unprotected has two VMs that can't leave n2.
func unprotected(t testing.TB) scene {
	c := cloud(t)
	for id, reason := range map[int]opennebula.Reason{
		2: {Kind: opennebula.ReasonLocalDisks, Text: "its disks are on its host", Advice: "move its disks to Ceph"},
		5: {Kind: opennebula.ReasonPCI, Text: "it uses a PCI device of its host"},
	} {
		vm := &c.report.VMs[id-1]
		vm.Protection, vm.Target, vm.UnpluggedTarget, vm.Reasons = opennebula.ProtectionNone, "", "", []opennebula.Reason{reason}
	}
	return c
}

// lostHost is unprotected after n2 has lost power.
func lostHost(t testing.TB) scene {
	c := unprotected(t)
	c.Facts.Self, c.Facts.Leader, c.Facts.View.Self = "n3", "n3", "n3"
	c.setUPS(plan.Mains, 100, 1260)
	lose(&c.Snapshot, "n2", 3*time.Minute)
	n := c.State.Nodes["n2"]
	n.State = core.NodeFenced
	c.State.Nodes["n2"] = n
	waits := opennebula.AddWait(nil, opennebula.ForHost, "its disks are on its host", 2, "db1")
	waits = opennebula.AddWait(waits, opennebula.ForHost, "it uses a PCI device of its host", 5, "mail")
	loss := opennebula.Loss{Down: at(3 * time.Minute), Open: true, Proof: core.ProofBMCOff, Pending: []int{2, 5}, Waits: waits}
	put(t, &c.Snapshot, opennebula.Losses, opennebula.LossKey("one", "n2"), loss)
	c.State.History = append(c.State.History,
		happened(601, 3*time.Minute, core.Event{Kind: core.EventNode, Node: "n2", Reason: "online → suspect: silent for 1s on every link"}),
		happened(602, 179*time.Second, core.Event{Kind: core.EventFence, Node: "n2", Fence: 40, Proof: core.ProofBMCOff, Reason: "bmc-off: off twice, 100ms apart"}),
		happened(603, 177*time.Second, core.Event{Kind: core.EventVMs, Service: "one", Node: "n2", Proof: core.ProofBMCOff, Reason: loss.Reason("n2")}),
	)
	return c
}

func onBattery(t testing.TB) scene {
	c := cloud(t)
	c.setUPS(plan.Battery, 64, 790)
	put(t, &c.Snapshot, plan.PowerTable, plan.Key, plan.Power{UPSes: map[string]plan.Source{"rack@10.0.0.9:3493": {State: plan.Battery}}})
	return c
}

// lowBattery has stopped the VMs and the front-end.
func lowBattery(t testing.TB) scene {
	c := cloud(t)
	c.setUPS(plan.Low, 24, 280)
	one := c.State.Services["one"]
	one.Grant, one.Stopped = nil, true
	c.State.Services["one"] = one
	c.State.Maintenance = core.Maintenance{On: true, End: at(-168 * time.Hour), Reason: history.PowerActor}
	order := &plan.Shutdown{Step: plan.StepFlag, Maintenance: true, Services: []core.ServiceName{"one"}}
	put(t, &c.Snapshot, plan.PowerTable, plan.Key, plan.Power{Order: order})
	return c
}

// waitingForCharge is n3 alone, after the power has returned.
func waitingForCharge(t testing.TB) scene {
	c := cloud(t)
	spec := c.State.Spec
	c.Snapshot = alone()
	c.State.Spec = spec
	c.setUPS(plan.Mains, 31, 370)
	own := c.Facts.Own["n3"]
	plan.OwnStart.Set(&own.Extra, &plan.LocalStart{Step: plan.StepCharge, Waits: "rack@10.0.0.9:3493 has 31%, less than 50%", StartAbove: 50})
	c.Facts.Own["n3"] = own
	return c
}

func rolling(t testing.TB) scene { return rollAt(t, "") }

func haltedRoll(t testing.TB) scene { return rollAt(t, "its command has failed: exit status 100") }

// rollAt returns a roll that is at the command of its second node.
func rollAt(t testing.TB, halted string) scene {
	c := cloud(t)
	n := c.State.Nodes["n3"]
	n.Standby = true
	c.State.Nodes["n3"] = n
	roll := plan.Roll{
		StartRoll: plan.StartRoll{Command: []string{"apt-get", "-y", "dist-upgrade"}},
		ID:        "r1", By: "anna on n2", Done: []core.NodeName{"n2"}, Left: []core.NodeName{"n1"}, Rebooted: []core.NodeName{"n2"}, Halted: halted,
		Took: map[core.NodeName]map[plan.Step]float64{
			"n2": {"check": 0.4, "noout": 0.2, "guests": 31, "drain": 0.1, "command": 95, "reboot": 140, "wait": 22, "undrain": 0.1},
			"n3": {"check": 0.3, "noout": 0.2, "guests": 28, "drain": 0.1},
		},
	}
	roll.Node, roll.Step = "n3", plan.StepCommand
	put(t, &c.Snapshot, plan.RollTable, plan.Key, roll)
	return c
}

// largeCloud has 15 nodes, 100 standalone hosts and 5,000 VMs.
func largeCloud(testing.TB) scene {
	s := cluster(15, 1)
	addHosts(&s, 100)
	names := make([]string, 5000)
	for i := range names {
		names[i] = fmt.Sprintf("vm-%d", i+1)
	}
	return withVMs(s, names...)
}

// view returns what the page shows of a scene.
func (c scene) view(t testing.TB, q Query) View {
	t.Helper()
	report := c.asHolderReports(t)
	v := view(t, c.Snapshot, web.RoleOperate)
	v.Query = q
	v.SetCloud(Cloud{Readings: []Reading{{Service: "one", Report: report, At: now.Add(-2 * time.Second)}}}, c.Snapshot)
	v.Ceph = &CephHealth{At: now, Status: "HEALTH_OK"}
	v.CephDaemons = map[string]CephDaemons{"n1": {1, 2}, "n2": {1, 2}, "n3": {1, 2}}
	ago := func(d time.Duration) string { return now.Add(-d).Format(time.RFC3339) }
	v.Volumes = []Volume{{
		Service: "one", At: now, HasSnapshots: true, HasDestination: true,
		Snapshots: []volume.Snapshot{{Name: "before-upgrade", At: ago(70 * time.Hour)}},
		Backups:   []volume.Backup{{Time: ago(29 * time.Hour), Full: true, Bytes: 21 << 30}, {Time: ago(5 * time.Hour), Bytes: 300 << 20}},
	}}
	return v
}

// currentReport returns the report as a reading of the scene's state, unless the scene has given it another basis.
func (c scene) currentReport() opennebula.ProtectionReport {
	report := c.report
	report.Basis = cmp.Or(report.Basis, opennebula.ProtectionBasis(&c.State, "one"))
	report.At = c.Facts.Now.Add(-2 * time.Second)
	var lacking []opennebula.VMProtection
	for _, vm := range report.VMs {
		report.Summary.VMs.Add(vm.Protection)
		if vm.Protection.IsLacking() && c.State.Nodes[core.NodeName(vm.Host)].State != core.NodeFenced {
			lacking = append(lacking, vm)
		}
	}
	report.Lacking = opennebula.NewLacking(lacking, min(len(lacking), report.Summary.VMs.Unprotected))
	return report
}

// asHolderReports adds what the holder stores and reports about its VMs to the snapshot, and returns its reading.
func (c *scene) asHolderReports(t testing.TB) opennebula.ProtectionReport {
	var census opennebula.Census
	for _, vm := range slices.SortedStableFunc(slices.Values(c.report.VMs), func(a, b opennebula.VMProtection) int { return cmp.Compare(a.Host, b.Host) }) {
		if vm.Protection != opennebula.ProtectionNotRunning {
			census = census.Add(oned.VM{ID: vm.ID, Name: vm.Name, Host: vm.Host}, opennebula.VMRunning)
		}
	}
	put(t, &c.Snapshot, opennebula.Censuses, "one", census)
	put(t, &c.Snapshot, opennebula.Setups, "one", opennebula.Setup{})
	report := c.currentReport()
	if grant := c.State.Services["one"].Grant; grant != nil {
		own := c.Facts.Own[grant.Node]
		opennebula.OwnProtection.Set(&own.Extra, map[core.ServiceName]opennebula.ProtectionReading{"one": report.Reading()})
		c.Facts.Own[grant.Node] = own
	}
	return report
}
