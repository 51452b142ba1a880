package report

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

func TestMain(m *testing.M) {
	time.Local = time.UTC
	os.Exit(m.Run())
}

// TestStorageCutOffOnly: the status warns if a lost holder may still have power, because its kernel
// may still answer at the service's addresses.
func TestStorageCutOffOnly(t *testing.T) {
	for kind, want := range map[core.ProofKind]bool{core.ProofStorage: true, core.ProofBMCOff: false, "": false} {
		snapshot := statustest.Lost()
		delete(snapshot.Facts.BMC, "a")
		f := &snapshot.State.Fences[0]
		f.State = core.FenceConfirmed
		if kind != "" {
			f.Proofs = []core.Proof{{Kind: core.ProofStorage, BootID: f.BootID}, {Kind: kind, BootID: f.BootID}}
		}
		found := slices.ContainsFunc(status.NewStatus(snapshot, nil).Problems, func(p status.Problem) bool { return strings.Contains(p.Next, "keepone fence a") })
		if found != want {
			t.Errorf("proof %q: told %t, want %t", kind, found, want)
		}
	}
}

func TestLostNodeWithADeadBMCIsPoweredOffByHand(t *testing.T) {
	snapshot := statustest.Lost()
	snapshot.State.Services["front"].Grant.Node = "b"
	f := &snapshot.State.Fences[0]
	f.State, f.Proofs = core.FenceConfirmed, []core.Proof{{Kind: core.ProofStorage, BootID: f.BootID}}
	card, _ := status.NewStatus(snapshot, nil).Card(status.CardID(status.KindLost, "a"))
	steps := strings.Join(card.Steps, " ")
	if !strings.Contains(card.Text, "can't use its BMC") || !strings.Contains(steps, "by hand") || strings.Contains(steps, "keepone fence") {
		t.Errorf("the card says %q, and advises %q", card.Text, steps)
	}
}

// fenced has five fences: confirmed by storage only, confirmed without an order, obsolete, of a
// whole node that is still on, and open because a proof is missing.
func fenced() api.Snapshot {
	snapshot := statustest.Healthy()
	s := &snapshot.State
	s.Spec.Services = append(s.Spec.Services, core.ServiceSpec{
		Name: "both", Policy: &core.Policy{Require: core.RequireAll, Proofs: []core.ProofKind{core.ProofBMCOff, core.ProofStorage}},
	})
	s.Services["both"] = core.Service{Name: "both", Epoch: 3, Grant: &core.Grant{Node: "a", BootID: "boot/a", Epoch: 3, Phase: core.PhaseRunning}}
	s.Requests = []core.Request{{ID: 50, Kind: core.RequestFence, Node: "b", By: "root on a"}}
	storage := func(instance core.BootID, service core.ServiceName, epoch core.Epoch, t float64) core.Proof {
		return core.Proof{Kind: core.ProofStorage, BootID: instance, Service: service, Epoch: epoch, By: "w", At: statustest.At(t), Reading: "2 clients blocklisted at osdmap 71, no watcher left"}
	}
	s.Fences = []core.Fence{
		{
			ID: 40, Node: "b", BootID: "boot/b0", Attempt: 2, Executor: "w", State: core.FenceConfirmed, Reason: "holder silent for 3.1 s",
			LastHeartbeat: statustest.At(100), Ordered: statustest.At(103.1), AttemptStarted: statustest.At(105), Closed: statustest.At(106), Targets: []core.Target{{Service: "front", Epoch: 6, LeaseOver: true}},
			Proofs: []core.Proof{storage("boot/b0", "front", 6, 106)}, Note: "bmc-off: 10.0.9.2 does not answer",
		},
		{
			ID: 44, Node: "b", BootID: "boot/b1", State: core.FenceConfirmed, Reason: "evidence", LastHeartbeat: statustest.At(200), Ordered: statustest.At(201), Closed: statustest.At(201.2),
			Proofs: []core.Proof{{Kind: core.ProofBMCOff, BootID: "boot/b1", By: "a", At: statustest.At(201.2), Reading: "off, and off again 100ms later"}},
		},
		{
			ID: 46, Node: "b", BootID: "boot/b2", Attempt: 1, Executor: "a", State: core.FenceObsolete, Reason: "holder silent for 3.0 s",
			LastHeartbeat: statustest.At(300), Ordered: statustest.At(303), AttemptStarted: statustest.At(303), Closed: statustest.At(310), Note: "the node is heard again",
			Targets: []core.Target{{Service: "front", Epoch: 5}},
		},
		{
			ID: 51, Node: "b", BootID: "boot/b", Attempt: 1, Executor: "a", State: core.FenceRequested, Reason: "asked by root on a", Request: 50,
			LastHeartbeat: statustest.At(400), Ordered: statustest.At(400), AttemptStarted: statustest.At(400), WholeNode: true, MayPowerOff: true,
		},
		{
			ID: 60, Node: "a", BootID: "boot/a", Attempt: 3, Executor: "b", State: core.FenceFailed, Reason: "holder silent for 3.0 s",
			LastHeartbeat: statustest.At(886), Ordered: statustest.At(889), AttemptStarted: statustest.At(893), MayPowerOff: true, Note: "bmc-off: 10.0.9.1 does not answer; storage: front: Ceph does not answer within 5s",
			Targets: []core.Target{{Service: "both", Epoch: 3, LeaseOver: true}, {Service: "front", Epoch: 7}},
			Proofs:  []core.Proof{storage("boot/a", "both", 3, 892)},
		},
	}
	s.History = append(s.History, statustest.Event(61, 889, core.Event{Kind: core.EventFence, Node: "a", Fence: 60, Reason: "fence requested: holder silent for 3.0 s"}))
	return snapshot
}

// unfenceable is a healthy cluster in which b can't be fenced: its BMC's password is wrong, and a's
// key may not cut off storage. w can't reach a's BMC, but b can. The identity of that BMC is not
// checked.
func unfenceable() api.Snapshot {
	snapshot := statustest.Healthy()
	snapshot.State.Spec.Fencing.FenceableOnly = true
	const expired = "login refused: check the BMC's user and password"
	statustest.RefuseLogin(&snapshot, "a", "b")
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
func checked() api.FenceCheck {
	snapshot := unfenceable()
	w := snapshot.Facts.View.Nodes["w"]
	w.Report = nil
	snapshot.Facts.View.Nodes["w"] = w
	return api.FenceCheck{Look: snapshot, Silent: map[core.NodeName]string{"w": "call w: no answer within 9s"}}
}

// fullVolume is the same cluster with a full volume. b's daemon sends no report.
func fullVolume() api.Snapshot {
	snapshot := statustest.Healthy()
	a, b := snapshot.Facts.View.Nodes["a"], snapshot.Facts.View.Nodes["b"]
	a.Report = &core.Report{DocumentDigest: "d1", Ready: map[core.ServiceName]core.Ready{"front": {Reason: "the volume of front is full: free space in its container, or `keepone volume grow front --size +10G`"}}}
	b.Report = nil
	snapshot.Facts.View.Nodes["a"], snapshot.Facts.View.Nodes["b"] = a, b
	return snapshot
}

// withHosts is the healthy cluster with three hosts that do not run keepone. kvm7 is fenced, kvm8 was
// fenced and is on again, and no node can use the BMC of kvm9.
func withHosts() api.Snapshot {
	snapshot := statustest.Healthy()
	for _, name := range []core.NodeName{"kvm7", "kvm8", "kvm9"} {
		snapshot.State.Spec.Hosts = append(snapshot.State.Spec.Hosts, core.HostSpec{Name: name, HostName: string(name) + ".example.org", BMC: &core.BMCSpec{}})
		for _, by := range []core.NodeName{"a", "b", "w"} {
			snapshot.Facts.View.Nodes[by].Report.BMCs[name] = ""
		}
	}
	snapshot.Facts.BMC["kvm9"] = "a says: login refused: check the BMC's user and password"
	statustest.RefuseLogin(&snapshot, "a", "kvm9")
	for i, name := range []core.NodeName{"kvm7", "kvm8"} {
		boot := core.BootID("host:" + string(name) + ":40")
		snapshot.State.Fences = append(snapshot.State.Fences, core.Fence{
			ID: uint64(40 + i), Node: name, BootID: boot, State: core.FenceConfirmed, WholeNode: true, //nolint:gosec // small
			Proofs: []core.Proof{{Kind: core.ProofBMCOff, BootID: boot, By: "a", At: statustest.At(600), Reading: "off, and off again 100ms later"}},
		})
	}
	snapshot.Facts.View.Nodes["b"].Report.SeenOn = map[core.NodeName]core.Time{"kvm7": statustest.At(590), "kvm8": statustest.At(700)}
	return snapshot
}

// poolFull is the healthy cluster with a full Ceph pool.
func poolFull() api.Snapshot {
	snapshot := statustest.Healthy()
	for _, name := range []core.NodeName{"a", "b"} {
		snapshot.Facts.View.Nodes[name].Report.Ready = map[core.ServiceName]core.Ready{"front": {CanCutOff: true, Reason: "pool rbd is full or at its quota, and Ceph lets each write wait: free space or raise the quota, see `ceph df`"}}
	}
	return snapshot
}

// isolated is what a sees if no other node answers.
func isolated() api.Snapshot {
	snapshot := statustest.Healthy()
	snapshot.Facts.Quorum, snapshot.Facts.Leader, snapshot.Facts.FromFollower = false, "", true
	snapshot.Facts.View.Self = "a"
	for _, name := range []core.NodeName{"b", "w"} {
		snapshot.Facts.View.Nodes[name] = core.NodeView{Silent: time.Minute}
	}
	snapshot.Facts.Own = map[core.NodeName]api.Own{snapshot.Facts.Self: {Runs: map[core.ServiceName]core.RunState{"front": core.RunStopped}}}
	return snapshot
}

// events are those of one failover.
func events() []core.Event {
	return []core.Event{
		statustest.Event(1, 5, core.Event{Kind: core.EventConfig, Reason: "cluster founded"}),
		statustest.Event(31, 60, core.Event{Kind: core.EventStarted, Service: "front", To: "a", Epoch: 7, Reason: "answers on a", Phases: &core.Phases{Storage: time.Second}}),
		statustest.Event(32, 891, core.Event{Kind: core.EventNode, Node: "a", Reason: "online → suspect: silent for 1s on every link"}),
		statustest.Event(33, 891.1, core.Event{Kind: core.EventFence, Node: "a", Fence: 40, Reason: "fence requested: power reads off"}),
		statustest.Event(34, 891.2, core.Event{Kind: core.EventFence, Node: "a", Fence: 40, Proof: core.ProofBMCOff, Reason: "bmc-off: off twice, 100ms apart"}),
		statustest.Event(35, 891.3, core.Event{Kind: core.EventGrant, Service: "front", From: "a", To: "b", Epoch: 8, Proof: core.ProofBMCOff, Reason: "failover"}),
		statustest.Event(36, 891.35, core.Event{Kind: core.EventConfig, Reason: "nothing to do with it"}),
		statustest.Event(37, 892.2, core.Event{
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
func withHistory() api.Snapshot {
	snapshot := statustest.Healthy()
	snapshot.State.Spec.Timing = core.Timing{
		Suspect: time.Second, Lease: 3 * time.Second, LeaseMargin: 300 * time.Millisecond, Down: 3 * time.Second,
		RaftElection: 400 * time.Millisecond, OffReadings: 100 * time.Millisecond,
	}
	snapshot.State.Now, snapshot.State.NextID, snapshot.State.History = statustest.At(900), 100, events()
	snapshot.Facts.View.Settled, snapshot.Facts.View.Voters = true, []core.NodeName{"a", "b", "w"}
	for name, v := range snapshot.Facts.View.Nodes {
		r := *v.Report
		v.BootID, r.BootID, v.Report = "boot/"+core.BootID(name), "boot/"+core.BootID(name), &r
		snapshot.Facts.View.Nodes[name] = v
	}
	return snapshot
}

// standby is the same without a candidate.
func standby() api.Snapshot {
	snapshot := withHistory()
	b := snapshot.State.Nodes["b"]
	b.Standby = true
	snapshot.State.Nodes["b"] = b
	return snapshot
}

// cached is a service whose volume has a cache. A problem means that the cache is not used.
func cached(problem string) api.Snapshot {
	snapshot := statustest.Healthy()
	holder := snapshot.Facts.View.Nodes["a"]
	report := *holder.Report
	report.Caches = map[core.ServiceName]core.Cache{"front": {Problem: problem, Used: 1200 << 20, Size: 20 << 30, ReadHits: 874, ReadMisses: 126}}
	holder.Report = &report
	snapshot.Facts.View.Nodes["a"] = holder
	return snapshot
}

func TestGolden(t *testing.T) {
	style := terminal.Style{Now: statustest.StartTime.Add(15 * time.Minute), Width: 80}
	asJSON := func(v any) func(*bytes.Buffer) error {
		return func(b *bytes.Buffer) error {
			text, err := json.MarshalIndent(v, "", " ")
			b.Write(append(text, '\n'))
			return err
		}
	}
	// the node also runs a monitor and an OSD of Ceph
	shared := ceph.Recovery{Lost: []string{"mon.a", "osd.0"}, Alone: 30 * time.Second, Helped: 5 * time.Second}
	whatIf := func(snapshot api.Snapshot, q whatif.Loss) WhatIf {
		a, err := NewWhatIf(snapshot, nil, q)
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	ifText := func(a WhatIf) func(*bytes.Buffer) error {
		return func(b *bytes.Buffer) error { return WhatIfText(b, a, style) }
	}
	text := func(snapshot api.Snapshot) func(*bytes.Buffer) error {
		return func(b *bytes.Buffer) error {
			_, err := b.WriteString(statustest.Text(t, StatusText, status.NewStatus(snapshot, nil)))
			return err
		}
	}
	for name, render := range map[string]func(*bytes.Buffer) error{
		"status-well.txt": text(statustest.Healthy()), "status-lost.txt": text(statustest.Lost()), "status-alone.txt": text(isolated()),
		"status-empty.txt":        text(api.Snapshot{}),
		"status-cache.txt":        text(cached("")),
		"status-no-cache.txt":     text(cached("its disk has failed")),
		"status-cache.json":       asJSON(status.NewStatus(cached(""), nil).Services),
		"status.json":             asJSON(status.NewStatus(statustest.Lost(), nil)),
		"history.json":            asJSON(NewHistory(events(), "front", 1)),
		"status-full.txt":         text(fullVolume()),
		"status-hosts.txt":        text(withHosts()),
		"status-hosts.json":       asJSON(status.NewStatus(withHosts(), nil).Hosts),
		"status-pool-full.txt":    text(poolFull()),
		"status-network-lost.txt": text(linked(uplinkLost, uplinkGood)),
		"status-unfenceable.txt":  text(unfenceable()),
		"status-stuck.txt":        text(stuck()),
		"status-large.txt":        text(large()),
		"status-muted.txt":        text(muted(t, withHosts(), "bmc/kvm9")),
		"status-hanging.txt":      text(hanging()),
		"fence-check.txt":         func(b *bytes.Buffer) error { return FenceCheckText(b, status.NewFenceCheck(checked(), nil), style) },
		"fence-check-hosts.txt": func(b *bytes.Buffer) error {
			snapshot := withHosts()
			for _, by := range []core.NodeName{"a", "b", "w"} {
				snapshot.Facts.View.Nodes[by].Report.BMCs["kvm9"] = "login refused: check the BMC's user and password"
			}
			snapshot.Facts.View.Nodes["a"].Report.BMCIdentities = map[core.NodeName]core.Identity{"kvm7": {GUID: "4c4c4544004a3310804bb4c04f565931"}}
			return FenceCheckText(b, status.NewFenceCheck(api.FenceCheck{Look: snapshot}, nil), style)
		},
		"fence-check-well.txt": func(b *bytes.Buffer) error {
			return FenceCheckText(b, status.NewFenceCheck(api.FenceCheck{Look: statustest.Healthy()}, nil), style)
		},
		"what-if.txt":          ifText(whatIf(withHistory(), whatif.Loss{Node: "a"})),
		"what-if-bmc-dead.txt": ifText(whatIf(withHistory(), whatif.Loss{Node: "a", BMCDead: true})),
		"what-if-leader.txt":   ifText(whatIf(withHistory(), whatif.Loss{Node: "b"})),
		"what-if-nowhere.txt":  ifText(whatIf(standby(), whatif.Loss{Node: "a", BMCDead: true})),
		"what-if-ceph.txt":     ifText(whatIf(withHistory(), whatif.Loss{Node: "a", Ceph: shared})),
		"what-if-ceph-bmc.txt": ifText(whatIf(withHistory(), whatif.Loss{Node: "a", BMCDead: true, Ceph: shared})),
		"what-if-no-ceph.txt":  ifText(whatIf(withHistory(), whatif.Loss{Node: "a", Ceph: ceph.Recovery{Never: "its monitors would have no quorum"}})),
		"what-if.json":         asJSON(whatIf(withHistory(), whatif.Loss{Node: "a", BMCDead: true, Service: "front"})),
		"fences.txt":           func(b *bytes.Buffer) error { return FencesText(b, NewFences(fenced()), style) },
		"fences-none.txt":      func(b *bytes.Buffer) error { return FencesText(b, NewFences(statustest.Healthy()), style) },
		"fences.json":          asJSON(NewFences(fenced())),
		"fence.txt": func(b *bytes.Buffer) error {
			for _, f := range NewFences(fenced()).Fences {
				if err := FenceText(b, f, style); err != nil {
					return err
				}
				b.WriteString("\n\n")
			}
			return nil
		},
		"fence-check.json": asJSON(status.NewFenceCheck(checked(), nil)),
		"history.txt": func(b *bytes.Buffer) error {
			return HistoryText(b, NewHistory(events(), "", 0), style)
		},
		"explain.txt": func(b *bytes.Buffer) error { return explainText(b, NewHistory(events(), "", 0), frontEnd, 37, style) },
		"local.txt": func(b *bytes.Buffer) error {
			return LocalStatusText(b, LocalStatus{
				Node: "a", Daemon: "keeponed does not respond on this node", DaemonUnreachable: true, Guard: "answers", Leader: "b", AckAge: 4.2,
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
			statustest.Golden(t, name, got.String())
			for _, line := range strings.Split(got.String(), "\n") {
				if strings.HasSuffix(name, ".txt") && utf8.RuneCountInString(line) > 100 {
					t.Errorf("wider than 100 columns: %q", line)
				}
			}
		})
	}
}

func TestColorOnTerminalOnly(t *testing.T) {
	var plain, colour bytes.Buffer
	status := status.NewStatus(statustest.Lost(), nil)
	if err := StatusText(&plain, status, terminal.Style{}); err != nil {
		t.Fatal(err)
	}
	if err := StatusText(&colour, status, terminal.Style{Color: true}); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(plain.String(), "\x1b") || !strings.Contains(colour.String(), "\x1b[31mdown") {
		t.Errorf("colour is wrong:\n%q\n%q", plain.String(), colour.String())
	}
}

func TestExplainUnknown(t *testing.T) {
	if err := explainText(&bytes.Buffer{}, NewHistory(events(), "", 0), frontEnd, 99, terminal.Style{}); err == nil {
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
		{"stopped", core.Service{Stopped: true, Blocked: "x"}, status.StateStopped},
		{"blocked", core.Service{Blocked: "the image is missing"}, status.StateBlocked},
		{"waiting", core.Service{}, status.StateWaiting},
		{"starting", core.Service{Grant: &core.Grant{Phase: core.PhaseStarting}}, status.StateStarting},
		{"promoted", core.Service{Grant: &core.Grant{Phase: core.PhasePromoted}}, status.StatePromoted},
		{"promoted, failed", core.Service{Grant: failed, Failures: []core.Failure{{At: 7, Node: "a", Reason: "volume full"}}}, status.StatePromoted},
		{"promoted, failed before", core.Service{Grant: failed, Failures: []core.Failure{{At: 6, Node: "b", Reason: "volume full"}}}, status.StatePromoted},
		{"failed", core.Service{Grant: &core.Grant{Phase: core.PhaseFailed}}, status.StateFailed},
		{"stopping", core.Service{Grant: &core.Grant{Phase: core.PhaseReleasing}}, status.StateStopping},
		{"contained", core.Service{Grant: &core.Grant{Phase: core.PhaseContained}}, status.StateContained},
		{"fencing", core.Service{Grant: &core.Grant{Node: "a", BootID: "1", Phase: core.PhaseRunning}}, status.StateFencing},
		{"another boot", core.Service{Grant: &core.Grant{Node: "a", BootID: "2", Phase: core.PhaseRunning}}, status.StateRunning},
	} {
		c.svc.Name = "front"
		snapshot := statustest.Healthy()
		snapshot.State.Services = map[core.ServiceName]core.Service{"front": c.svc}
		snapshot.State.Fences = []core.Fence{{Node: "a", BootID: "1", State: core.FenceRequested}, {Node: "a", BootID: "2", State: core.FenceConfirmed}}
		st := status.NewStatus(snapshot, nil)
		if got := st.Services[0].State; got != c.want {
			t.Errorf("%s: state %s, want %s", c.name, got, c.want)
		}
		found := slices.ContainsFunc(st.Problems, func(p status.Problem) bool {
			return strings.Contains(p.Text, "its container does not run: it failed on a: volume full")
		})
		if found != (c.name == "promoted, failed") {
			t.Errorf("%s: problems %+v", c.name, st.Problems)
		}
	}
}

func explainText(w io.Writer, h History, spec core.Spec, id uint64, style terminal.Style) error {
	x, err := NewExplanation(h, spec, id)
	if err != nil {
		return err
	}
	return ExplanationText(w, x, style)
}
