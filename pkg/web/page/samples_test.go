package page

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/cmd/features"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/status/report"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/web"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

// now is the time of all samples: a Saturday night.
var now = time.Date(2026, 3, 14, 3, 5, 0, 0, time.FixedZone("CET", 3600))

const age = 40 * 24 * time.Hour // of the cluster

// at returns the cluster time so long before now.
func at(ago time.Duration) core.Time { return core.Time(age - ago) }

func happened(id uint64, ago time.Duration, e core.Event) core.Event {
	e.ID, e.At, e.Wall = id, at(ago), now.Add(-ago)
	return e
}

// cluster is a healthy cluster. Services run on the nodes in turn.
func cluster(nodes, services int) api.Snapshot {
	s := api.Snapshot{
		State: core.State{
			Cluster: "cloud-1", Level: core.OldestLevel, Now: at(0), NextID: 1000, Document: core.Document{Digest: "d1", Version: 3},
			Spec: core.Spec{
				Cluster: "cloud", Manager: core.ManagerKeepone,
				Timing: core.Timing{
					Suspect: time.Second, Lease: 3 * time.Second, LeaseMargin: 300 * time.Millisecond, Down: 3 * time.Second,
					RaftElection: 400 * time.Millisecond, OffReadings: 100 * time.Millisecond,
				},
				Fencing: core.Policy{Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofBMCOff, core.ProofStorage}},
			},
			Nodes: map[core.NodeName]core.Node{}, Services: map[core.ServiceName]core.Service{},
			History: []core.Event{happened(1, age, core.Event{Kind: core.EventConfig, Reason: "cluster founded"})},
		},
		Facts: api.Facts{
			Self: "n2", Leader: "n2", Quorum: true, At: now, Now: at(0), BMC: map[core.NodeName]string{}, Links: map[core.NodeName]map[int]time.Duration{},
			View: core.View{Self: "n2", Settled: true, Nodes: map[core.NodeName]core.NodeView{}}, Own: map[core.NodeName]api.Own{},
		},
	}
	tried, ready := map[core.NodeName]string{}, map[core.ServiceName]core.Ready{}
	for i := range nodes {
		tried[core.NodeName(fmt.Sprintf("n%d", i+1))] = ""
	}
	for i := range services {
		name := core.ServiceName("one")
		if i > 0 {
			name = core.ServiceName(fmt.Sprintf("zone-%d", i+1))
		}
		ready[name] = core.Ready{OK: true, CanCutOff: true}
		node := core.NodeName(fmt.Sprintf("n%d", i%nodes+1))
		address := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, 2, byte(10 + i)}), 24)
		s.State.Spec.Services = append(s.State.Spec.Services, core.ServiceSpec{Name: name, Network: core.NetworkSpec{Addresses: []netip.Prefix{address}}})
		s.State.Services[name] = core.Service{Name: name, Epoch: 7, Grant: &core.Grant{Node: node, BootID: "boot/" + core.BootID(node), Epoch: 7, Phase: core.PhaseRunning, Since: at(290 * time.Hour)}}
		own := s.Facts.Own[node]
		volume.OwnUse.Set(&own.Extra, map[core.ServiceName]volume.Use{name: {Size: 60 << 30, FileSystem: 59 << 30, Used: 21 << 30, Free: 38 << 30}})
		s.Facts.Own[node] = own
	}
	for i := range nodes {
		name := core.NodeName(fmt.Sprintf("n%d", i+1))
		boot := "boot/" + core.BootID(name)
		links := []netip.Addr{netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)}), netip.AddrFrom4([4]byte{10, 0, 1, byte(i + 1)})}
		s.State.Spec.Nodes = append(s.State.Spec.Nodes, core.NodeSpec{Name: name, Links: links, BMC: &core.BMCSpec{}})
		s.State.Nodes[name] = core.Node{Name: name, State: core.NodeOnline, Since: at(300 * time.Hour), BootID: boot}
		s.Facts.View.Nodes[name] = core.NodeView{
			Live: core.LiveOnline, Silent: 120 * time.Millisecond, Daemon: true, BootID: boot, Watchdog: 30 * time.Second,
			Report: &core.Report{BootID: boot, Ready: ready, BMCs: tried, DocumentDigest: "d1"},
		}
		s.Facts.Links[name] = map[int]time.Duration{0: 120 * time.Millisecond, 1: 90 * time.Millisecond}
		own := s.Facts.Own[name]
		own.Certificate.Node, own.Certificate.CA = now.AddDate(2, 0, i), now.AddDate(9, 0, 0)
		s.Facts.Own[name] = own
		if i < 5 {
			s.Facts.View.Voters = append(s.Facts.View.Voters, name)
		}
	}
	return s
}

// lose makes a node silent since a time, and down if that is long ago.
func lose(s *api.Snapshot, node core.NodeName, silent time.Duration) {
	state, live := core.NodeSuspect, core.LiveSuspect
	if silent > 3*time.Second {
		state, live = core.NodeDown, core.LiveDown
	}
	n := s.State.Nodes[node]
	n.LastHeartbeat = at(silent)
	n.State, n.Since, n.Reason = state, at(silent-time.Second), "silent for 1s on every link"
	s.State.Nodes[node] = n
	s.Facts.View.Nodes[node] = core.NodeView{Live: live, Silent: silent}
	s.Facts.Links[node] = map[int]time.Duration{0: silent, 1: silent}
}

// failover returns the events of a failover that ended some time ago.
func failover(ago time.Duration) []core.Event {
	return []core.Event{
		happened(601, ago+1200*time.Millisecond, core.Event{Kind: core.EventNode, Node: "n1", Reason: "online → suspect: silent for 1s on every link"}),
		happened(602, ago+1100*time.Millisecond, core.Event{Kind: core.EventFence, Node: "n1", Fence: 40, Reason: "fence requested: power reads off"}),
		happened(603, ago+time.Second, core.Event{Kind: core.EventFence, Node: "n1", Fence: 40, Proof: core.ProofBMCOff, Reason: "bmc-off: off twice, 100ms apart"}),
		happened(604, ago+900*time.Millisecond, core.Event{Kind: core.EventGrant, Service: "one", From: "n1", To: "n3", Epoch: 8, Proof: core.ProofBMCOff, Reason: "failover"}),
		happened(605, ago, core.Event{
			Kind: core.EventFailover, Service: "one", From: "n1", To: "n3", Epoch: 8, Proof: core.ProofBMCOff, Reason: "n1 was fenced; answers on n3",
			Phases: &core.Phases{
				Detect: 1100 * time.Millisecond, Fence: 100 * time.Millisecond, Decide: 100 * time.Millisecond,
				Storage: 400 * time.Millisecond, Start: 60 * time.Millisecond, Probe: 340 * time.Millisecond,
			},
		}),
	}
}

func healthy() api.Snapshot {
	s := cluster(3, 1)
	s.State.Spec.Services[0].Backup = core.BackupSpec{Every: 24 * time.Hour, Place: core.BackupPlace{To: "/mnt/nas/keepone"}}
	one := s.State.Services["one"]
	one.Backup = core.LastBackup{Time: now.Add(-5 * time.Hour), To: "/mnt/nas/keepone"}
	s.State.Services["one"] = one
	s.State.History = append(
		s.State.History,
		happened(2, 300*time.Hour, core.Event{Kind: core.EventStarted, Service: "one", Node: "n3", Epoch: 6, Reason: "answers on n3", Phases: &core.Phases{Storage: 400 * time.Millisecond, Start: 60 * time.Millisecond, Probe: 340 * time.Millisecond}}),
		happened(3, 290*time.Hour, core.Event{
			Kind: core.EventSwitchover, Service: "one", From: "n3", To: "n1", Epoch: 7, Reason: "switchover: answers on n1", Request: 3,
			Phases: &core.Phases{Stop: 700 * time.Millisecond, Decide: 20 * time.Millisecond, Storage: 380 * time.Millisecond, Start: 60 * time.Millisecond, Probe: 330 * time.Millisecond},
		}),
	)
	return s
}

// moving is a cluster whose holder lost power a moment ago.
func moving() api.Snapshot {
	s := healthy()
	lose(&s, "n1", 1200*time.Millisecond)
	s.State.Fences = []core.Fence{{ID: 40, Node: "n1", BootID: "boot/n1", State: core.FenceRequested, Ordered: at(100 * time.Millisecond), Reason: "power reads off", Targets: []core.Target{{Service: "one", Epoch: 7}}}}
	s.State.History = append(s.State.History, failover(0)[:2]...)
	return s
}

// moved is the same cluster some minutes later.
func moved() api.Snapshot {
	s := healthy()
	lose(&s, "n1", 12*time.Minute)
	n := s.State.Nodes["n1"]
	n.State = core.NodeFenced
	s.State.Nodes["n1"] = n
	one := s.State.Services["one"]
	one.Epoch, one.Grant = 8, &core.Grant{Node: "n3", BootID: "boot/n3", Epoch: 8, Phase: core.PhaseRunning, Since: at(12 * time.Minute)}
	s.State.Services["one"] = one
	s.State.History = append(s.State.History, failover(12*time.Minute)...)
	return s
}

// stuck is a cluster whose holder and its BMC are lost, and whose Ceph does not answer.
func stuck() api.Snapshot {
	s := healthy()
	lose(&s, "n1", 14*time.Minute)
	s.Facts.BMC["n1"] = "no answer in time: check the BMC's address, its power and the network to it"
	s.State.Fences = []core.Fence{{
		ID: 40, Node: "n1", BootID: "boot/n1", Attempt: 22, State: core.FenceFailed, Reason: "silent for 3.1s", Targets: []core.Target{{Service: "one", Epoch: 7}},
		Note: "bmc-off: 10.0.9.1 does not answer; storage: one: Ceph does not answer within 5s",
	}}
	s.State.Requests = []core.Request{{ID: 41, Kind: core.RequestDrain, Node: "n1", By: "anna on n2", State: core.RequestOpen, Answer: "one is still on n1"}}
	s.State.History = append(s.State.History, failover(14 * time.Minute)[:2]...)
	three := s.State.Nodes["n3"]
	three.Standby = true
	s.State.Nodes["n3"] = three
	one := s.State.Services["one"]
	own := s.Facts.Own["n2"]
	own.Certificate.Node = now.AddDate(0, 0, 12)
	s.Facts.Own["n2"] = own
	one.Backup.Time, one.Backup.Failure = now.Add(-100*time.Hour), "n2: /mnt/nas/keepone is full. The earlier backups are unchanged. Free space there, or keep fewer backups"
	s.State.Services["one"] = one
	return s
}

// alone is n3 after it lost the other nodes.
func alone() api.Snapshot {
	s := healthy()
	s.Facts.Quorum, s.Facts.Leader, s.Facts.FromFollower, s.Facts.Self, s.Facts.View.Self = false, "", true, "n3", "n3"
	for _, name := range []core.NodeName{"n1", "n2"} {
		s.Facts.View.Nodes[name] = core.NodeView{Silent: 4 * time.Minute}
		s.Facts.Links[name] = map[int]time.Duration{0: 4 * time.Minute, 1: 4 * time.Minute}
	}
	return s
}

func maintenance() api.Snapshot {
	s := healthy()
	s.State.Maintenance = core.Maintenance{On: true, End: at(-2 * time.Hour), Reason: "anna on n2"}
	return s
}

// managed is a cluster that Pacemaker manages.
func managed() api.Snapshot {
	s := healthy()
	s.State.Spec.Manager = core.ManagerPacemaker
	pacemaker.FactsOf.Set(&s.Facts.Extra, &pacemaker.Facts{
		Age: 800 * time.Millisecond, DC: "n2", Stonith: true, Corosync: &pacemaker.Corosync{Quorate: true, Members: []string{"n1", "n2", "n3"}},
		Nodes: []pacemaker.NodeFacts{{Name: "n1", Online: true}, {Name: "n2", Online: true}, {Name: "n3", Online: true}},
		Resources: []pacemaker.ResourceFacts{
			{ID: "fence-keepone", Agent: "stonith:fence_keepone", Role: "Started", Nodes: []string{"n2"}, Managed: true},
			{ID: "keepone-controller", Agent: "ocf:keepone:controller", Role: "Started", Nodes: []string{"n1"}, Managed: true},
			{ID: "container-one", Agent: "ocf:keepone:container", Role: "Stopped", Managed: true, Failed: true, Nodes: []string{"n1"}},
		},
	})
	return s
}

func addHosts(s *api.Snapshot, count int) {
	for i := range count {
		s.State.Spec.Hosts = append(s.State.Spec.Hosts, core.HostSpec{Name: core.NodeName(fmt.Sprint("kvm", i+1))})
		for _, seen := range s.Facts.View.Nodes {
			if seen.Report != nil {
				seen.Report.BMCs[s.State.Spec.Hosts[i].Name] = ""
			}
		}
	}
}

func large() api.Snapshot {
	s := cluster(15, 32)
	lose(&s, "n4", 20*time.Second)
	addHosts(&s, 100)
	s.Facts.BMC["kvm17"] = "n1 says: login refused: check the BMC's user and password"
	statustest.RefuseLogin(&s, "n1", "kvm17")
	return s
}

// hostile has texts that try to leave their elements.
func hostile() api.Snapshot {
	const evil = `"><script>alert(1)</script><img src=//example.org/x onerror='x'>{{.}}`
	s := healthy()
	one := s.State.Services["one"]
	one.Backup.Failure = evil + " \u202egnorw\u202c שלום " + strings.Repeat("incomprehensibilities", 20)
	one.Backup.Time = now.Add(-100 * time.Hour)
	one.Name = `one"><script>alert(1)</script>`
	s.State.Services = map[core.ServiceName]core.Service{one.Name: one}
	s.State.Spec.Services[0].Name = one.Name
	s.State.History = append(s.State.History, happened(900, time.Minute, core.Event{Kind: core.EventFailed, Service: one.Name, Node: "n1", Reason: evil + "\x1b[2J"}))
	s.State.Requests = []core.Request{{ID: 41, Kind: core.RequestDrain, Node: "n1", By: "'; --></style>", State: core.RequestOpen, Answer: evil}}
	s.State.Maintenance = core.Maintenance{On: true, End: at(-2 * time.Hour), Reason: "</p></main>" + evil}
	return s
}

// view returns what the page shows of a snapshot.
func view(t testing.TB, s api.Snapshot, role web.Role) View {
	t.Helper()
	v := NewView(s.Facts.Self, s, features.Views)
	v.User = User{Name: "anna", Role: role}
	v.Now = now.Add(400 * time.Millisecond)
	v.Drills = map[string]bool{"one": true}
	v.Pages = map[core.NodeName]string{"n1": "https://10.0.0.1:7443", "n2": "https://10.0.0.2:7443", "n3": "https://10.0.0.3:7443"}
	for _, name := range s.State.NodeNames() {
		if len(v.WhatIf) == 3 && len(s.State.Services) > 1 { // a prediction for many services takes long
			break
		}
		if s.Facts.FromFollower || s.State.Nodes[name].State != core.NodeOnline {
			continue // only a leader predicts, and only the loss of a node that is online
		}
		answer, err := report.NewWhatIf(s, features.Views, whatif.Loss{Node: name})
		if err != nil {
			t.Fatal(err)
		}
		v.WhatIf = append(v.WhatIf, answer)
	}
	return v
}
