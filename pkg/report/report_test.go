package report

import (
	"bytes"
	"encoding/json"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/keepone-ha/keepone/pkg/ceph"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/op"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

var startTime = time.Date(2026, 3, 14, 2, 50, 0, 0, time.UTC)

func TestMain(m *testing.M) {
	time.Local = time.UTC
	os.Exit(m.Run())
}

func at(s float64) core.Time { return core.Time(s * float64(time.Second)) }

func event(id uint64, s float64, e core.Event) core.Event {
	e.ID, e.At, e.Wall = id, at(s), startTime.Add(time.Duration(s*float64(time.Second)))
	return e
}

// healthy is a cluster of two nodes and a witness, with front on a.
func healthy() op.Snapshot {
	node := func(name core.NodeName) core.Node {
		return core.Node{Name: name, State: core.NodeOnline, Since: at(10), BootID: core.BootID("boot/" + name)}
	}
	tried := map[core.NodeName]string{"a": "", "b": ""}
	ready := core.Report{Ready: map[core.ServiceName]core.Ready{"front": {OK: true, CanCutOff: true}}, BMCs: tried, DocumentDigest: "d1"}
	seen := func(name string, report core.Report) core.NodeView {
		report.BootID = core.BootID("boot/" + name)
		return core.NodeView{Live: core.LiveOnline, Silent: 120 * time.Millisecond, Daemon: true, BootID: report.BootID, Report: &report}
	}
	links := map[int]time.Duration{0: 120 * time.Millisecond, 1: 90 * time.Millisecond}
	address := func(last byte) []netip.Addr {
		return []netip.Addr{netip.AddrFrom4([4]byte{10, 0, 0, last}), netip.AddrFrom4([4]byte{10, 0, 1, last})}
	}
	return op.Snapshot{
		State: core.State{
			Cluster: "demo-1", Document: core.Document{Digest: "d1", Version: 3},
			Spec: core.Spec{
				Cluster: "demo", Manager: core.ManagerKeepone, Timing: core.Timing{Suspect: time.Second},
				Fencing: core.Policy{Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofBMCOff, core.ProofStorage}},
				Nodes: []core.NodeSpec{
					{Name: "a", Links: address(1), BMC: &core.BMCSpec{}},
					{Name: "b", Links: address(2), BMC: &core.BMCSpec{}},
					{Name: "w", Links: address(3), Witness: true},
				},
				Services: []core.ServiceSpec{{Name: "front", Network: core.NetworkSpec{Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.2.10/24")}}}},
			},
			Nodes: map[core.NodeName]core.Node{"a": node("a"), "b": node("b"), "w": node("w")},
			Services: map[core.ServiceName]core.Service{"front": {
				Name: "front", Epoch: 7, Grant: &core.Grant{Node: "a", BootID: "boot/a", Epoch: 7, Phase: core.PhaseRunning, Since: at(60)},
			}},
			History: []core.Event{event(1, 5, core.Event{Kind: core.EventConfig, Reason: "cluster founded"})},
		},
		Facts: op.Facts{
			Self: "a", Leader: "b", Quorum: true, At: startTime.Add(15 * time.Minute),
			View: core.View{Self: "b", Nodes: map[core.NodeName]core.NodeView{
				"a": seen("a", ready), "b": seen("b", ready), "w": seen("w", core.Report{BMCs: tried, DocumentDigest: "d1"}),
			}},
			BMC:   map[core.NodeName]string{},
			Links: map[core.NodeName]map[int]time.Duration{"a": links, "b": links, "w": links},
		},
	}
}

// lost is the same cluster after the loss of a and its BMC. b's storage is not ready.
func lost() op.Snapshot {
	snapshot := healthy()
	s := &snapshot.State
	a := s.Nodes["a"]
	a.State, a.Since, a.Reason = core.NodeDown, at(893), "silent for 3.1s on every link"
	s.Nodes["a"] = a
	s.Fences = []core.Fence{{
		ID: 40, Node: "a", BootID: "boot/a", Attempt: 2, State: core.FenceFailed, Reason: "silent for 3.1s",
		Note: "bmc-off: 10.0.9.1 does not answer; storage: front: Ceph does not answer within 5s",
	}}
	s.Requests = []core.Request{{ID: 41, Kind: core.RequestDrain, Node: "a", By: "root on b", State: core.RequestOpen, Answer: "front is still on a"}}
	snapshot.Facts.View.Nodes["a"] = core.NodeView{Live: core.LiveDown, Silent: 8200 * time.Millisecond}
	snapshot.Facts.Links["a"] = map[int]time.Duration{0: 8200 * time.Millisecond, 1: 8300 * time.Millisecond}
	snapshot.Facts.BMC["a"] = "no answer in time: check the BMC's address, its power and the network to it"
	b := snapshot.Facts.View.Nodes["b"]
	b.Watchdog = 30 * time.Second
	tried := map[core.NodeName]string{"a": "no answer in time: check the BMC's address, its power and the network to it", "b": ""}
	snapshot.Facts.View.Nodes["w"].Report.BMCs = tried
	b.Report = &core.Report{DocumentDigest: "d1", BMCs: tried, Ready: map[core.ServiceName]core.Ready{"front": {Reason: "Ceph does not answer within 5s"}}}
	snapshot.Facts.View.Nodes["b"] = b
	return snapshot
}

// TestStorageCutOffOnly: the status warns if a lost holder may still have power, because its kernel
// may still answer at the service's addresses.
func TestStorageCutOffOnly(t *testing.T) {
	for kind, want := range map[core.ProofKind]bool{core.ProofStorage: true, core.ProofBMCOff: false, "": false} {
		snapshot := lost()
		f := &snapshot.State.Fences[0]
		f.State = core.FenceConfirmed
		if kind != "" {
			f.Proofs = []core.Proof{{Kind: core.ProofStorage, BootID: f.BootID}, {Kind: kind, BootID: f.BootID}}
		}
		found := slices.ContainsFunc(NewStatus(snapshot).Problems, func(p Problem) bool { return strings.Contains(p.Next, "keepone fence a") })
		if found != want {
			t.Errorf("proof %q: told %t, want %t", kind, found, want)
		}
	}
}

// fenced has five fences: confirmed by storage only, confirmed without an order, obsolete, of a
// whole node that is still on, and open because a proof is missing.
func fenced() op.Snapshot {
	snapshot := healthy()
	s := &snapshot.State
	s.Spec.Services = append(s.Spec.Services, core.ServiceSpec{
		Name: "both", Policy: &core.Policy{Require: core.RequireAll, Proofs: []core.ProofKind{core.ProofBMCOff, core.ProofStorage}},
	})
	s.Services["both"] = core.Service{Name: "both", Epoch: 3, Grant: &core.Grant{Node: "a", BootID: "boot/a", Epoch: 3, Phase: core.PhaseRunning}}
	s.Requests = []core.Request{{ID: 50, Kind: core.RequestFence, Node: "b", By: "root on a"}}
	storage := func(instance core.BootID, service core.ServiceName, epoch core.Epoch, t float64) core.Proof {
		return core.Proof{Kind: core.ProofStorage, BootID: instance, Service: service, Epoch: epoch, By: "w", At: at(t), Reading: "2 clients blocklisted at osdmap 71, no watcher left"}
	}
	s.Fences = []core.Fence{
		{
			ID: 40, Node: "b", BootID: "boot/b0", Attempt: 2, Executor: "w", State: core.FenceConfirmed, Reason: "holder silent for 3.1 s",
			LastHeartbeat: at(100), Ordered: at(103.1), AttemptStarted: at(105), Closed: at(106), Targets: []core.Target{{Service: "front", Epoch: 6, LeaseOver: true}},
			Proofs: []core.Proof{storage("boot/b0", "front", 6, 106)}, Note: "bmc-off: 10.0.9.2 does not answer",
		},
		{
			ID: 44, Node: "b", BootID: "boot/b1", State: core.FenceConfirmed, Reason: "evidence", LastHeartbeat: at(200), Ordered: at(201), Closed: at(201.2),
			Proofs: []core.Proof{{Kind: core.ProofBMCOff, BootID: "boot/b1", By: "a", At: at(201.2), Reading: "off, and off again 100ms later"}},
		},
		{
			ID: 46, Node: "b", BootID: "boot/b2", Attempt: 1, Executor: "a", State: core.FenceObsolete, Reason: "holder silent for 3.0 s",
			LastHeartbeat: at(300), Ordered: at(303), AttemptStarted: at(303), Closed: at(310), Note: "the node is heard again",
			Targets: []core.Target{{Service: "front", Epoch: 5}},
		},
		{
			ID: 51, Node: "b", BootID: "boot/b", Attempt: 1, Executor: "a", State: core.FenceRequested, Reason: "asked by root on a", Request: 50,
			LastHeartbeat: at(400), Ordered: at(400), AttemptStarted: at(400), WholeNode: true, MayPowerOff: true,
		},
		{
			ID: 60, Node: "a", BootID: "boot/a", Attempt: 3, Executor: "b", State: core.FenceFailed, Reason: "holder silent for 3.0 s",
			LastHeartbeat: at(886), Ordered: at(889), AttemptStarted: at(893), MayPowerOff: true, Note: "bmc-off: 10.0.9.1 does not answer; storage: front: Ceph does not answer within 5s",
			Targets: []core.Target{{Service: "both", Epoch: 3, LeaseOver: true}, {Service: "front", Epoch: 7}},
			Proofs:  []core.Proof{storage("boot/a", "both", 3, 892)},
		},
	}
	s.History = append(s.History, event(61, 889, core.Event{Kind: core.EventFence, Node: "a", Fence: 60, Reason: "fence requested: holder silent for 3.0 s"}))
	return snapshot
}

// unfenceable is a healthy cluster in which b can't be fenced: its BMC's password is wrong, and a's
// key may not cut off storage. w can't reach a's BMC, but b can. The identity of that BMC is not
// checked.
func unfenceable() op.Snapshot {
	snapshot := healthy()
	snapshot.State.Spec.Fencing.FenceableOnly = true
	const expired = "login refused: check the BMC's user and password"
	a, w := snapshot.Facts.View.Nodes["a"].Report, snapshot.Facts.View.Nodes["w"].Report
	again := *a
	again.Ready = map[core.ServiceName]core.Ready{"front": {Reason: "the key may not blocklist: ceph auth caps client.keepone mon 'profile rbd' osd 'profile rbd pool=rbd'"}}
	again.BMCs = map[core.NodeName]string{"b": expired}
	w.BMCs = map[core.NodeName]string{"a": "no answer in time: check the BMC's address, its power and the network to it", "b": expired}
	snapshot.Facts.View.Nodes["b"].Report.BMCIdentities = map[core.NodeName]core.Identity{"a": {GUID: "4c4c4544004a3310804bb4c04f565931"}}
	view := snapshot.Facts.View.Nodes["a"]
	view.Report = &again
	snapshot.Facts.View.Nodes["a"] = view
	snapshot.Facts.BMC["b"] = "a says: " + expired
	return snapshot
}

// checked is the result of a fence check in which w did not answer.
func checked() op.FenceCheck {
	snapshot := unfenceable()
	w := snapshot.Facts.View.Nodes["w"]
	w.Report = nil
	snapshot.Facts.View.Nodes["w"] = w
	return op.FenceCheck{Look: snapshot, Silent: map[core.NodeName]string{"w": "call w: no answer within 9s"}}
}

// fullVolume is the same cluster with a full volume. b's daemon sends no report.
func fullVolume() op.Snapshot {
	snapshot := healthy()
	a, b := snapshot.Facts.View.Nodes["a"], snapshot.Facts.View.Nodes["b"]
	a.Report = &core.Report{DocumentDigest: "d1", Ready: map[core.ServiceName]core.Ready{"front": {Reason: "the volume of front is full: free space in its container, or `keepone volume grow front --size +10G`"}}}
	b.Report = nil
	snapshot.Facts.View.Nodes["a"], snapshot.Facts.View.Nodes["b"] = a, b
	return snapshot
}

// withHosts is the healthy cluster with three hosts that do not run keepone. kvm7 is fenced, kvm8 was
// fenced and is on again, and no node can use the BMC of kvm9.
func withHosts() op.Snapshot {
	snapshot := healthy()
	for _, name := range []core.NodeName{"kvm7", "kvm8", "kvm9"} {
		snapshot.State.Spec.Hosts = append(snapshot.State.Spec.Hosts, core.HostSpec{Name: name, HostName: string(name) + ".example.org", BMC: &core.BMCSpec{}})
		for _, by := range []core.NodeName{"a", "b", "w"} {
			snapshot.Facts.View.Nodes[by].Report.BMCs[name] = ""
		}
	}
	snapshot.Facts.BMC["kvm9"] = "a says: login refused: check the BMC's user and password"
	for i, name := range []core.NodeName{"kvm7", "kvm8"} {
		boot := core.BootID("host:" + string(name) + ":40")
		snapshot.State.Fences = append(snapshot.State.Fences, core.Fence{
			ID: uint64(40 + i), Node: name, BootID: boot, State: core.FenceConfirmed, WholeNode: true, //nolint:gosec // small
			Proofs: []core.Proof{{Kind: core.ProofBMCOff, BootID: boot, By: "a", At: at(600), Reading: "off, and off again 100ms later"}},
		})
	}
	snapshot.Facts.Own = map[core.NodeName]op.Own{"a": {Unconnected: []core.ServiceName{"front"}}}
	snapshot.Facts.View.Nodes["b"].Report.SeenOn = map[core.NodeName]core.Time{"kvm7": at(590), "kvm8": at(700)}
	return snapshot
}

// poolFull is the healthy cluster with a full Ceph pool.
func poolFull() op.Snapshot {
	snapshot := healthy()
	for _, name := range []core.NodeName{"a", "b"} {
		snapshot.Facts.View.Nodes[name].Report.Ready = map[core.ServiceName]core.Ready{"front": {Reason: "pool rbd is full or at its quota, and Ceph lets each write wait: free space or raise the quota, see `ceph df`"}}
	}
	return snapshot
}

// isolated is what a sees if no other node answers.
func isolated() op.Snapshot {
	snapshot := healthy()
	snapshot.Facts.Quorum, snapshot.Facts.Leader, snapshot.Facts.FromFollower = false, "", true
	snapshot.Facts.View.Self = "a"
	for _, name := range []core.NodeName{"b", "w"} {
		snapshot.Facts.View.Nodes[name] = core.NodeView{Silent: time.Minute}
	}
	snapshot.Facts.Activity = map[core.ServiceName]string{"front": "stopped"}
	return snapshot
}

// pacemaker is the healthy cluster, managed by Pacemaker.
func pacemaker() op.Snapshot {
	snapshot := healthy()
	snapshot.State.Spec.Manager = core.ManagerPacemaker
	snapshot.Facts.Manager = &op.Pacemaker{
		Age: 800 * time.Millisecond, DC: "b", Stonith: true,
		Corosync: &op.Corosync{Quorate: true, Members: []string{"a", "b", "w"}},
		Nodes:    []op.PacemakerNode{{Name: "a", Online: true}, {Name: "b", Online: true}, {Name: "w", Online: true, Standby: true}},
		Resources: []op.PacemakerResource{
			{ID: "fence-keepone", Agent: "stonith:fence_keepone", Role: "Started", Nodes: []string{"b"}, Managed: true},
			{ID: "keepone-controller", Agent: "ocf:keepone:controller", Role: "Started", Nodes: []string{"a"}, Managed: true},
			{ID: "rbd-front", Agent: "ocf:keepone:rbd", Role: "Promoted", Nodes: []string{"a"}, Managed: true},
			{ID: "rbd-front", Agent: "ocf:keepone:rbd", Role: "Unpromoted", Nodes: []string{"b"}, Managed: true},
			{ID: "fs-front", Agent: "ocf:heartbeat:Filesystem", Role: "Started", Nodes: []string{"a"}, Managed: true},
			{ID: "container-front", Agent: "ocf:keepone:container", Role: "Started", Nodes: []string{"a"}, Managed: true},
		},
	}
	return snapshot
}

// pacemakerTrouble is Pacemaker without quorum, with disabled, banned and unmanaged resources.
func pacemakerTrouble() op.Snapshot {
	snapshot := pacemaker()
	m := snapshot.Facts.Manager
	m.Age, m.Problem, m.DC, m.Stonith, m.Corosync.Quorate = 8*time.Second, "crm_mon did not answer", "", false, false
	m.Nodes[0].Unclean, m.Nodes[0].Online, m.Fencing = true, false, []string{"a"}
	m.Resources = m.Resources[1:]
	m.Resources[1].Failed, m.Resources[3].Blocked, m.Resources[4].Managed = true, true, false
	m.Resources[0].Disabled, m.Resources[3].Disabled, m.Resources[4].Disabled = "keepone-controller-clone", "group-front", "group-front"
	m.Bans = []op.PacemakerBan{{Resource: "rbd-front-clone", Node: "b"}}
	return snapshot
}

// pacemakerStopped is a cluster in which Pacemaker was stopped on the only other node.
func pacemakerStopped() op.Snapshot {
	snapshot := pacemaker()
	snapshot.Facts.Manager.Nodes[1].Online = false
	return snapshot
}

// pacemakerSilent is a node on which neither Pacemaker nor corosync answers.
func pacemakerSilent() op.Snapshot {
	snapshot := pacemaker()
	snapshot.Facts.Manager = &op.Pacemaker{Age: -1, Problem: "no Pacemaker answers on this node"}
	return snapshot
}

// events are those of one failover.
func events() []core.Event {
	return []core.Event{
		event(1, 5, core.Event{Kind: core.EventConfig, Reason: "cluster founded"}),
		event(31, 60, core.Event{Kind: core.EventStarted, Service: "front", To: "a", Epoch: 7, Reason: "answers on a", Phases: &core.Phases{Storage: time.Second}}),
		event(32, 891, core.Event{Kind: core.EventNode, Node: "a", Reason: "online → suspect: silent for 1s on every link"}),
		event(33, 891.1, core.Event{Kind: core.EventFence, Node: "a", Fence: 40, Reason: "fence requested: power reads off"}),
		event(34, 891.2, core.Event{Kind: core.EventFence, Node: "a", Fence: 40, Proof: core.ProofBMCOff, Reason: "bmc-off: off twice, 100ms apart"}),
		event(35, 891.3, core.Event{Kind: core.EventGrant, Service: "front", From: "a", To: "b", Epoch: 8, Proof: core.ProofBMCOff, Reason: "failover"}),
		event(36, 891.35, core.Event{Kind: core.EventConfig, Reason: "nothing to do with it"}),
		event(37, 892.2, core.Event{
			Kind: core.EventFailover, Service: "front", From: "a", To: "b", Epoch: 8, Proof: core.ProofBMCOff,
			Reason: "a was fenced; answers on b",
			Phases: &core.Phases{
				Detect: 1100 * time.Millisecond, Fence: 100 * time.Millisecond, Decide: 100 * time.Millisecond,
				Storage: 400 * time.Millisecond, Start: 60 * time.Millisecond, Probe: 340 * time.Millisecond,
			},
		}),
	}
}

// withHistory is a cluster with timing and a history, for what-if.
func withHistory() op.Snapshot {
	snapshot := healthy()
	snapshot.State.Spec.Timing = core.Timing{
		Suspect: time.Second, Lease: 3 * time.Second, LeaseMargin: 300 * time.Millisecond, Down: 3 * time.Second,
		RaftElection: 400 * time.Millisecond, OffReadings: 100 * time.Millisecond,
	}
	snapshot.State.Now, snapshot.State.NextID, snapshot.State.History = at(900), 100, events()
	snapshot.Facts.View.Settled, snapshot.Facts.View.Voters = true, []core.NodeName{"a", "b", "w"}
	for name, v := range snapshot.Facts.View.Nodes {
		r := *v.Report
		v.BootID, r.BootID, v.Report = "boot/"+core.BootID(name), "boot/"+core.BootID(name), &r
		snapshot.Facts.View.Nodes[name] = v
	}
	return snapshot
}

// standby is the same without a candidate.
func standby() op.Snapshot {
	snapshot := withHistory()
	b := snapshot.State.Nodes["b"]
	b.Standby = true
	snapshot.State.Nodes["b"] = b
	return snapshot
}

// cached is a service whose volume has a cache. A problem means that the cache is not used.
func cached(problem string) op.Snapshot {
	snapshot := healthy()
	holder := snapshot.Facts.View.Nodes["a"]
	report := *holder.Report
	report.Caches = map[core.ServiceName]core.Cache{"front": {Problem: problem, Used: 1200 << 20, Size: 20 << 30, ReadHits: 874, ReadMisses: 126}}
	holder.Report = &report
	snapshot.Facts.View.Nodes["a"] = holder
	return snapshot
}

// backedUp is the healthy cluster with a nightly backup, the last one some days ago.
func backedUp(days int) op.Snapshot {
	snapshot := healthy()
	snapshot.State.Spec.Services = slices.Clone(snapshot.State.Spec.Services)
	snapshot.State.Spec.Services[0].Backup = core.BackupSpec{Every: 24 * time.Hour, Place: core.BackupPlace{To: "/mnt/nas/keepone"}}
	svc := snapshot.State.Services["front"]
	svc.Backup = core.LastBackup{Time: snapshot.Facts.At.AddDate(0, 0, -days), To: "/mnt/nas/keepone"}
	if days > 1 {
		svc.Backup.Failure = "b: /mnt/nas/keepone is full. The earlier backups are unchanged. Free space there, or keep fewer backups"
	}
	snapshot.State.Services = map[core.ServiceName]core.Service{"front": svc}
	return snapshot
}

// grown is a service with a volume that is larger than its file system, and nearly full.
func grown() op.Snapshot {
	snapshot := healthy()
	snapshot.Facts.Own = map[core.NodeName]op.Own{"a": {Volumes: map[core.ServiceName]op.VolumeUse{
		"front": {Size: 60 << 30, FileSystem: 39 << 30, Used: 35 << 30, Free: 3 << 29},
	}}}
	return snapshot
}

func TestGolden(t *testing.T) {
	style := Style{Now: startTime.Add(15 * time.Minute), Width: 80}
	asJSON := func(v any) func(*bytes.Buffer) error {
		return func(b *bytes.Buffer) error {
			text, err := json.MarshalIndent(v, "", " ")
			b.Write(append(text, '\n'))
			return err
		}
	}
	// the node also runs a monitor and an OSD of Ceph
	shared := ceph.Recovery{Lost: []string{"mon.a", "osd.0"}, Alone: 30 * time.Second, Helped: 5 * time.Second}
	whatIf := func(snapshot op.Snapshot, q whatif.Loss) WhatIf {
		a, err := NewWhatIf(snapshot, q)
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	ifText := func(a WhatIf) func(*bytes.Buffer) error {
		return func(b *bytes.Buffer) error { return WhatIfText(b, a, style) }
	}
	text := func(snapshot op.Snapshot) func(*bytes.Buffer) error {
		return func(b *bytes.Buffer) error { return StatusText(b, NewStatus(snapshot), style) }
	}
	for name, render := range map[string]func(*bytes.Buffer) error{
		"status-well.txt": text(healthy()), "status-lost.txt": text(lost()), "status-alone.txt": text(isolated()),
		"status-empty.txt":     text(op.Snapshot{}),
		"status-cache.txt":     text(cached("")),
		"status-no-cache.txt":  text(cached("its disk has failed")),
		"status-volume.txt":    text(grown()),
		"status-volume.json":   asJSON(NewStatus(grown()).Services),
		"status-cache.json":    asJSON(NewStatus(cached("")).Services),
		"status-pacemaker.txt": text(pacemaker()), "status-pacemaker-trouble.txt": text(pacemakerTrouble()), "status-pacemaker-silent.txt": text(pacemakerSilent()),
		"status-pacemaker.json":     asJSON(NewStatus(pacemakerTrouble()).Pacemaker),
		"status.json":               asJSON(NewStatus(lost())),
		"history.json":              asJSON(NewHistory(events(), "front", 1)),
		"status-full.txt":           text(fullVolume()),
		"status-hosts.txt":          text(withHosts()),
		"status-hosts.json":         asJSON(NewStatus(withHosts()).Hosts),
		"status-pool-full.txt":      text(poolFull()),
		"status-network-lost.txt":   text(linked(uplinkLost, uplinkGood)),
		"status-unfenceable.txt":    text(unfenceable()),
		"status-hanging.txt":        text(hanging()),
		"fence-check.txt":           func(b *bytes.Buffer) error { return FenceCheckText(b, NewFenceCheck(checked()), style) },
		"status-pacemaker-left.txt": text(pacemakerStopped()),
		"fence-check-hosts.txt": func(b *bytes.Buffer) error {
			snapshot := withHosts()
			for _, by := range []core.NodeName{"a", "b", "w"} {
				snapshot.Facts.View.Nodes[by].Report.BMCs["kvm9"] = "login refused: check the BMC's user and password"
			}
			snapshot.Facts.View.Nodes["a"].Report.BMCIdentities = map[core.NodeName]core.Identity{"kvm7": {GUID: "4c4c4544004a3310804bb4c04f565931"}}
			return FenceCheckText(b, NewFenceCheck(op.FenceCheck{Look: snapshot}), style)
		},
		"fence-check-well.txt": func(b *bytes.Buffer) error {
			return FenceCheckText(b, NewFenceCheck(op.FenceCheck{Look: healthy()}), style)
		},
		"what-if.txt":          ifText(whatIf(withHistory(), whatif.Loss{Node: "a"})),
		"what-if-bmc-dead.txt": ifText(whatIf(withHistory(), whatif.Loss{Node: "a", BMCDead: true})),
		"what-if-leader.txt":   ifText(whatIf(withHistory(), whatif.Loss{Node: "b"})),
		"what-if-nowhere.txt":  ifText(whatIf(standby(), whatif.Loss{Node: "a", BMCDead: true})),
		"what-if-ceph.txt":     ifText(whatIf(withHistory(), whatif.Loss{Node: "a", Ceph: shared})),
		"what-if-ceph-bmc.txt": ifText(whatIf(withHistory(), whatif.Loss{Node: "a", BMCDead: true, Ceph: shared})),
		"what-if-no-ceph.txt":  ifText(whatIf(withHistory(), whatif.Loss{Node: "a", Ceph: ceph.Recovery{Never: "its monitors would have no quorum"}})),
		"what-if.json":         asJSON(whatIf(withHistory(), whatif.Loss{Node: "a", BMCDead: true, Service: "front"})),
		"ceph-setup.sh": func(b *bytes.Buffer) error {
			_, err := b.WriteString(CephScript(CephSetup{User: "keepone", Uses: []ceph.Use{{Pool: "rbd"}, {Pool: "data"}}, Settings: ceph.DefaultSettings()}))
			return err
		},
		"ceph-setup-unknown.sh": func(b *bytes.Buffer) error {
			_, err := b.WriteString(CephScript(CephSetup{
				User: "keepone", Uses: []ceph.Use{{Pool: "rbd", Namespace: "cloud"}}, Unknown: "Ceph was not asked", Settings: ceph.DefaultSettings(), Elsewhere: true,
			}))
			return err
		},
		"status-backup.txt": text(backedUp(1)), "status-backup-late.txt": text(backedUp(4)), "status-backup.json": asJSON(NewStatus(backedUp(4)).Services),
		"fences.txt":      func(b *bytes.Buffer) error { return FencesText(b, NewFences(fenced()), style) },
		"fences-none.txt": func(b *bytes.Buffer) error { return FencesText(b, NewFences(healthy()), style) },
		"fences.json":     asJSON(NewFences(fenced())),
		"fence.txt": func(b *bytes.Buffer) error {
			for _, f := range NewFences(fenced()).Fences {
				if err := FenceText(b, f, style); err != nil {
					return err
				}
				b.WriteString("\n\n")
			}
			return nil
		},
		"fence-check.json": asJSON(NewFenceCheck(checked())),
		"history.txt": func(b *bytes.Buffer) error {
			return HistoryText(b, NewHistory(events(), "", 0), style)
		},
		"explain.txt": func(b *bytes.Buffer) error { return Explain(b, NewHistory(events(), "", 0), frontEnd, 37, style) },
		"local.txt": func(b *bytes.Buffer) error {
			return LocalStatusText(b, LocalStatus{
				Node: "a", Daemon: "keeponed does not answer on this node", Guard: "answers", Leader: "b", AckAge: 4.2,
				Watchdog: "arm /dev/watchdog0: no such watchdog: load its driver (modprobe)",
				Services: []LocalService{{Name: "front", Epoch: 7, State: "not running", Since: "2026-03-14T02:51:00Z", Guard: "contained", Lease: -1.2}},
			}, style)
		},
	} {
		t.Run(name, func(t *testing.T) {
			var got bytes.Buffer
			if err := render(&got); err != nil {
				t.Fatal(err)
			}
			golden(t, name, got.String())
			for _, line := range strings.Split(got.String(), "\n") {
				if strings.HasSuffix(name, ".txt") && utf8.RuneCountInString(line) > 100 {
					t.Errorf("wider than 100 columns: %q", line)
				}
			}
		})
	}
}

// golden compares got with a file in testdata. With GOLDEN=write it writes the file.
func golden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if os.Getenv("GOLDEN") == "write" {
		if err := os.WriteFile(path, []byte(got), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestColorOnTerminalOnly(t *testing.T) {
	var plain, colour bytes.Buffer
	status := NewStatus(lost())
	if err := StatusText(&plain, status, Style{}); err != nil {
		t.Fatal(err)
	}
	if err := StatusText(&colour, status, Style{Color: true}); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(plain.String(), "\x1b") || !strings.Contains(colour.String(), "\x1b[31mdown") {
		t.Errorf("colour is wrong:\n%q\n%q", plain.String(), colour.String())
	}
}

// TestPacemakerMaintenanceAdvice: keepone's maintenance mode also ends Pacemaker's
// maintenance-mode. Without it, Pacemaker's is ended with pcs.
func TestPacemakerMaintenanceAdvice(t *testing.T) {
	for own, want := range map[bool]string{false: "`pcs property set maintenance-mode=false`", true: "`keepone maintenance off`, which ends Pacemaker's maintenance mode too"} {
		snapshot := pacemaker()
		snapshot.Facts.Manager.Maintenance, snapshot.State.Maintenance.On = true, own
		if !slices.ContainsFunc(NewStatus(snapshot).Problems, func(p Problem) bool { return p.Next == "when the work is done: "+want }) {
			t.Errorf("keepone's own: %t: nothing says %q", own, want)
		}
	}
}

func TestExplainUnknown(t *testing.T) {
	if err := Explain(&bytes.Buffer{}, NewHistory(events(), "", 0), frontEnd, 99, Style{}); err == nil {
		t.Error("an event that is not there is explained")
	}
}

func TestServiceStates(t *testing.T) {
	failed := &core.Grant{Node: "a", BootID: "2", Phase: core.PhasePromoted, Times: core.Times{Granted: 7}}
	for _, c := range []struct {
		name string
		svc  core.Service
		want string
	}{
		{"stopped", core.Service{Stopped: true, Blocked: "x"}, StateStopped},
		{"blocked", core.Service{Blocked: "the image is missing"}, StateBlocked},
		{"waiting", core.Service{}, StateWaiting},
		{"starting", core.Service{Grant: &core.Grant{Phase: core.PhaseStarting}}, StateStarting},
		{"promoted", core.Service{Grant: &core.Grant{Phase: core.PhasePromoted}}, StatePromoted},
		{"promoted, failed", core.Service{Grant: failed, Failures: []core.Failure{{At: 7, Node: "a", Reason: "volume full"}}}, StatePromoted},
		{"promoted, failed before", core.Service{Grant: failed, Failures: []core.Failure{{At: 6, Node: "b", Reason: "volume full"}}}, StatePromoted},
		{"failed", core.Service{Grant: &core.Grant{Phase: core.PhaseFailed}}, StateFailed},
		{"stopping", core.Service{Grant: &core.Grant{Phase: core.PhaseReleasing}}, StateStopping},
		{"contained", core.Service{Grant: &core.Grant{Phase: core.PhaseContained}}, StateContained},
		{"fencing", core.Service{Grant: &core.Grant{Node: "a", BootID: "1", Phase: core.PhaseRunning}}, StateFencing},
		{"another boot", core.Service{Grant: &core.Grant{Node: "a", BootID: "2", Phase: core.PhaseRunning}}, StateRunning},
	} {
		c.svc.Name = "front"
		snapshot := healthy()
		snapshot.State.Services = map[core.ServiceName]core.Service{"front": c.svc}
		snapshot.State.Fences = []core.Fence{{Node: "a", BootID: "1", State: core.FenceRequested}, {Node: "a", BootID: "2", State: core.FenceConfirmed}}
		status := NewStatus(snapshot)
		if got := status.Services[0].State; got != c.want {
			t.Errorf("%s: state %s, want %s", c.name, got, c.want)
		}
		found := slices.ContainsFunc(status.Problems, func(p Problem) bool { return strings.Contains(p.Text, "its container failed on a: volume full") })
		if found != (c.name == "promoted, failed") {
			t.Errorf("%s: problems %+v", c.name, status.Problems)
		}
	}
}
