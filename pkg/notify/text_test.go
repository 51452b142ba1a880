package notify_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/notify"
	"github.com/keepone-ha/keepone/pkg/status"
)

// TestKinds: every kind of event has a meaning for people. A new kind needs an entry in classes.
func TestKinds(t *testing.T) {
	files, err := filepath.Glob("../core/*.go")
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for _, path := range files {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			spec, ok := n.(*ast.ValueSpec)
			if !ok || len(spec.Values) != 1 {
				return true
			}
			if kind, ok := spec.Type.(*ast.Ident); ok && kind.Name == "EventKind" {
				found++
				text := strings.Trim(spec.Values[0].(*ast.BasicLit).Value, `"`)
				if !notify.Knows(core.EventKind(text)) {
					t.Errorf("%s has no class", spec.Names[0])
				}
			}
			return true
		})
	}
	if found < 20 {
		t.Errorf("%d kinds were found", found)
	}
}

// TestTexts compares the messages about events that the simulator does not have.
func TestTexts(t *testing.T) {
	at := time.Date(2026, 1, 1, 3, 12, 0, 0, time.UTC)
	spec := core.Spec{Cluster: "garage", Services: []core.ServiceSpec{{Name: "one", Probes: []core.ProbeSpec{{Kind: "opennebula"}}}}}
	running := map[core.ServiceName]core.Service{"one": {Name: "one", Grant: &core.Grant{Node: "n2", Phase: core.PhaseRunning}}}
	problem := func(kind core.EventKind, service core.ServiceName, node core.NodeName, reason string) core.Event {
		return core.Event{Kind: kind, Service: service, Node: node, Reason: reason}
	}
	drill := core.Event{Kind: core.EventRequest, Service: "one", Request: 1, Reason: "failover requested by anna on n1" + core.DrillSuffix}
	moved := core.Event{Kind: core.EventFailover, Service: "one", From: "n1", To: "n2", Proof: core.ProofBMCOff, Phases: &core.Phases{Detect: 2100 * time.Millisecond}}
	for name, c := range map[string]struct {
		events   []core.Event
		old      int // events that the target has got
		severity core.Severity
		want     string
	}{
		"pool full": {
			[]core.Event{problem(core.EventProblem, "one", "", "no node could take it now: the pool is full")},
			0, core.SeverityCritical,
			"It may hang, and can't start again on any node. Fix the cause: `ceph status` and `ceph df` show it.\nCause: the pool is full.",
		},
		"pool has space": {
			[]core.Event{problem(core.EventProblem, "one", "", "no node could take it now: the pool is full"), problem(core.EventResolved, "one", "", "it could be taken over again")},
			1, core.SeverityInfo,
			"The problem lasted 0.0 s, from 03:12 UTC. No action needed.",
		},
		"backup": {
			[]core.Event{problem(core.EventBackup, "one", "", "its backup failed: the share is not mounted")},
			0, core.SeverityWarning,
			"Front-end: its backup failed: the share is not mounted. The front-end runs on n2. keepone tries again every 15 minutes. `keepone status` shows the age of the newest backup.",
		},
		"backup works": {
			[]core.Event{problem(core.EventBackup, "one", "", "its backup failed: x"), problem(core.EventBackup, "one", "", "its backups work again")},
			1, core.SeverityInfo,
			"Front-end: its backups work again. The problem began at 03:12 UTC. No action needed.",
		},
		"a driver fails": {
			[]core.Event{problem(core.EventDriverFailed, "one", "", "one_tm ends"), problem(core.EventDriverFailed, "one", "", "one_tm ends (and 1 more)")},
			0, core.SeverityWarning,
			"Front-end: one_tm ends (and 1 more). The front-end runs on n2. `keepone status` shows how to find the cause.",
		},
		"the driver works": {
			[]core.Event{problem(core.EventDriverFailed, "one", "", "one_tm ends"), problem(core.EventDriverWorks, "one", "", "all drivers run again")},
			1, core.SeverityInfo,
			"Front-end: all drivers run again. The problem began at 03:12 UTC. No action needed.",
		},
		"a driver has failed for a moment": {
			[]core.Event{problem(core.EventDriverFailed, "one", "", "one_tm ends"), problem(core.EventDriverWorks, "one", "", "all drivers run again")},
			0, core.SeverityInfo,
			"Front-end: all drivers run again. The problem began at 03:12 UTC. No action needed.",
		},
		"a VM is not protected": {
			[]core.Event{problem(core.EventUnprotected, "one", "", "1 VM would stay down")},
			0, core.SeverityWarning,
			"Front-end: 1 VM would stay down. The front-end runs on n2. `keepone vm list --unprotected` shows what to do. If a VM may stay off after a failure, set KEEPONE_RESTART = no in its template.",
		},
		"a VM is protected again": {
			[]core.Event{problem(core.EventUnprotected, "one", "", "1 VM would stay down"), problem(core.EventProtected, "one", "", "no VM is at risk")},
			0, core.SeverityInfo,
			"Front-end: no VM is at risk. The problem began at 03:12 UTC. No action needed.",
		},
		"a host is not monitored": {
			[]core.Event{problem(core.EventUnmonitored, "one", "", "OpenNebula does not monitor n3")},
			0, core.SeverityWarning,
			"Front-end: OpenNebula does not monitor n3. The front-end runs on n2. `keepone opennebula setup one --check` tests each host.",
		},
		"drill": {
			[]core.Event{drill, moved},
			0, core.SeverityWarning,
			"Drill: Front-end moved from n1 to n2 in 2.1 s because n1 lost power. Another failure would stop the front-end. `keepone status` shows why.",
		},
		"a slow start": {
			[]core.Event{{Kind: core.EventFailover, Service: "one", From: "n1", To: "n2", Proof: core.ProofBMCOff, Phases: &core.Phases{Detect: 1300 * time.Millisecond, Probe: 4800 * time.Millisecond}}},
			0, core.SeverityWarning,
			"Front-end moved from n1 to n2 in 6.1 s because n1 lost power. The start of OpenNebula itself took 4.8 s of that time. Another failure would stop the front-end. `keepone status` shows why.",
		},
		"restore drill": {
			[]core.Event{problem(core.EventVolume, "one", "n1", core.RestoreDrill+" from /mnt/nas, requested by root: failed: no answer")},
			0, core.SeverityWarning,
			"Front-end: restore drill from /mnt/nas, requested by root: failed: no answer. The newest backup may be useless. Fix the cause, and repeat the drill.",
		},
		"the holder is rebooted": {
			[]core.Event{
				problem(core.EventFailed, "one", "n1", "stopped: this node shuts down"),
				{Kind: core.EventStarted, Service: "one", From: "n1", To: "n2", Epoch: 2, Phases: &core.Phases{Start: 2 * time.Second}},
			},
			0, core.SeverityInfo,
			"Front-end moved from n1 to n2 in 2.0 s because n1 was shut down.",
		},
		"outage without quorum": {
			[]core.Event{
				problem(core.EventFailed, "one", "n2", "stopped: its lease has ended"),
				{Kind: core.EventStarted, Service: "one", Node: "n2", Epoch: 2, Phases: &core.Phases{Start: time.Second}},
				{Kind: core.EventOutage, Service: "one", Node: "n2", Epoch: 2, Phases: &core.Phases{Detect: 5 * time.Minute}},
			},
			0, core.SeverityWarning,
			"Front-end was down for 5 minutes because the cluster had no quorum. It is running again on n2. Find out why so many nodes were off or disconnected at the same time.",
		},
		"line breaks": {
			[]core.Event{problem(core.EventVolume, "one", "n1", "a\r\nBcc: x@example.org\x1b[31m")},
			0, core.SeverityInfo,
			"Front-end: a Bcc: x@example.org [31m.",
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := core.State{Spec: spec, Services: running, Nodes: map[core.NodeName]core.Node{"n1": {Name: "n1", State: core.NodeOnline}}, Now: core.Time(time.Hour)}
			for _, e := range c.events {
				s.NextID++
				e.ID, e.At, e.Wall = s.NextID, s.Now, at
				s.History = append(s.History, e)
			}
			m, _ := notify.Next(s, func() core.View { return core.View{} }, s.Now, core.NotifySpec{Severity: core.SeverityInfo}, notify.Delivery{Event: uint64(c.old)})
			if m.Text != c.want || m.Severity != c.severity {
				t.Errorf("%s: %q\n%s", m.Severity, m.Title, m.Text)
			}
			if strings.ContainsFunc(m.Title, func(r rune) bool { return r < ' ' }) || !strings.HasPrefix(m.Title, "garage: ") {
				t.Errorf("title %q", m.Title)
			}
		})
	}
}

// stateWith returns a cluster whose front-end runs, and whose history contains these events, one second apart.
func stateWith(events ...core.Event) core.State {
	s := core.State{
		Level: core.Level, Spec: core.Spec{Cluster: "garage", Services: []core.ServiceSpec{{Name: "one"}}},
		Services: map[core.ServiceName]core.Service{"one": {Name: "one", Grant: &core.Grant{Node: "n2", Phase: core.PhaseRunning}}},
	}
	for _, e := range events {
		s.NextID, s.Now = s.NextID+1, s.Now.Add(time.Second)
		e.ID, e.At, e.Wall = s.NextID, s.Now, time.Unix(int64(s.NextID), 0)
		s.History = append(s.History, e)
	}
	return s
}

func nextOf(s core.State, d notify.Delivery) (notify.Message, time.Duration) {
	m, at := notify.Next(s, func() core.View { return core.View{} }, s.Now, core.NotifySpec{Severity: core.SeverityInfo}, d)
	return m, at.Sub(s.Now)
}

var (
	changed  = core.Event{Kind: core.EventConfig, Reason: "cluster document version 3"}
	deadBMC  = core.Event{Kind: core.EventProblem, Node: "n3", Reason: "its BMC can't be used to fence it: no answer"}
	poolFull = core.Event{Kind: core.EventProblem, Service: "one", Reason: "no node could take it now: the pool is full"}
	poolFree = core.Event{Kind: core.EventResolved, Service: "one", Reason: "it could be taken over again"}
)

// TestWorstLineFirst: a lock screen shows only the beginning.
func TestWorstLineFirst(t *testing.T) {
	m, _ := nextOf(stateWith(changed, poolFull, deadBMC, changed), notify.Delivery{})
	if m.Title != "garage: Front-end has a storage problem, and 3 more" || !strings.HasPrefix(m.Text, "It may hang") ||
		strings.Index(m.Text, "BMC of n3") > strings.Index(m.Text, "version 3") {
		t.Errorf("%s\n%s", m.Title, m.Text)
	}
	if m, _ := nextOf(stateWith(poolFull, poolFree), notify.Delivery{}); m.Severity != core.SeverityInfo || m.Events != 1 || m.Ends {
		t.Errorf("a problem that is over: %+v", m)
	}
}

// TestEndIsSentAtOnce: no quota delays the end of a critical problem, and it names that problem.
func TestEndIsSentAtOnce(t *testing.T) {
	spent := notify.Delivery{Event: 1, Quota: core.Time(time.Hour), InfoQuota: core.Time(time.Hour)}
	m, wait := nextOf(stateWith(poolFull, deadBMC, poolFree), spent)
	if wait > time.Second || m.Title != "garage: Resolved: Front-end has a storage problem, and 1 more" {
		t.Errorf("after %s: %+v", wait, m)
	}
}

// TestInfoHasItsOwnQuota: many messages that need no action do not delay a warning.
func TestInfoHasItsOwnQuota(t *testing.T) {
	var d notify.Delivery
	for range 10 {
		d = d.After(notify.Message{Severity: core.SeverityInfo}, 0, time.Time{})
	}
	_, info := nextOf(stateWith(changed), d)
	if _, warning := nextOf(stateWith(deadBMC), d); warning > 5*time.Second || info < 5*time.Minute {
		t.Errorf("a warning waits for %s, and an info for %s", warning, info)
	}
}

func TestMutedProblemSendsNothing(t *testing.T) {
	s := stateWith(deadBMC)
	put, err := status.MuteTable.Put(&s, "bmc/n3", status.StoredMute{For: time.Hour})
	s.Tables = map[core.TableName]map[string]core.Row{put.Table: {put.Key: {Value: put.Value}}}
	if m, _ := nextOf(s, notify.Delivery{}); err != nil || m.Event != 0 {
		t.Errorf("%+v, %v", m, err)
	}
}

// TestManyHostsAreOneLine: 100 BMCs behind one switch.
func TestManyHostsAreOneLine(t *testing.T) {
	var events []core.Event
	for i := range 100 {
		events = append(events, deadBMC)
		events[i].Node = core.NodeName(fmt.Sprint("kvm", i+1))
	}
	if m, _ := nextOf(stateWith(events...), notify.Delivery{}); m.Title != "garage: 100 BMCs can't be used" || !strings.Contains(m.Text, "kvm1, kvm2, kvm3 and 97 more") {
		t.Errorf("%+v", m)
	}
}

func TestMessageAboutOrderlyShutdown(t *testing.T) {
	s := stateWith(core.Event{Kind: core.EventNode, Node: "n3", Proof: core.ProofBMCOff, Reason: "fenced: bmc-off"})
	s.Nodes = map[core.NodeName]core.Node{"n3": {Name: "n3", State: core.NodeFenced}}
	s.Spec.Nodes = []core.NodeSpec{{Name: "n3"}}
	text := func() string {
		m, _ := notify.Next(s, func() core.View { return core.View{} }, s.Now, core.NotifySpec{Severity: core.SeverityInfo}, notify.Delivery{})
		return m.Text
	}
	if got := text(); !strings.Contains(got, "n3 lost power") {
		t.Errorf("without an announcement: %q", got)
	}
	s.Tables = map[core.TableName]map[string]core.Row{status.ShutdownTable.Name: {"n3": {Value: "{}", At: s.History[0].At}}}
	if got := text(); !strings.Contains(got, "n3 was shut down") || strings.Contains(got, "tomorrow") {
		t.Errorf("after an announcement: %q", got)
	}
}

func TestRestoreDrillFailsDespitePassedInItsError(t *testing.T) {
	const drill = "restore drill from /mnt/nas, requested by root on n1: "
	for outcome, want := range map[string]core.Severity{
		"failed: tcp probe: passed, http probe: no answer": core.SeverityWarning,
		"passed with the backup of 2026-01-01T03:00:00Z":   core.SeverityInfo,
	} {
		m, _ := nextOf(stateWith(core.Event{Kind: core.EventVolume, Service: "one", Reason: drill + outcome}), notify.Delivery{})
		if m.Severity != want {
			t.Errorf("%s: %+v", outcome, m)
		}
	}
}

// withLostN3 returns a cluster in which n3 stops responding, followed by these events.
func withLostN3(events ...core.Event) core.State {
	lost := core.Event{Kind: core.EventNode, Node: "n3", Reason: "suspect → down: silent for 0.5 s on every link"}
	s := stateWith(append([]core.Event{lost}, events...)...)
	s.Nodes = map[core.NodeName]core.Node{"n3": {Name: "n3", State: core.NodeDown}}
	s.Spec.Nodes = []core.NodeSpec{{Name: "n3"}}
	return s
}

func TestTimeIsNotRepeated(t *testing.T) {
	m, _ := nextOf(withLostN3(poolFull), notify.Delivery{})
	if !strings.Contains(m.Text, "\nAt 00:00 UTC n3 stopped responding.") {
		t.Errorf("%s", m.Text)
	}
}

func TestFailedFenceIsNotReportedAfterItsProof(t *testing.T) {
	failed := core.Event{Kind: core.EventFence, Node: "n3", Reason: "fence failed in attempt 1: timeout"}
	fenced := core.Event{Kind: core.EventNode, Node: "n3", Proof: core.ProofBMCOff, Reason: "fenced: bmc-off by n1: off twice"}
	if m, _ := nextOf(withLostN3(failed), notify.Delivery{Event: 1}); m.Title != "garage: n3 can't be fenced" {
		t.Errorf("before the proof: %+v", m)
	}
	if m, _ := nextOf(withLostN3(failed, fenced), notify.Delivery{Event: 1}); m.Event != 0 {
		t.Errorf("after the proof: %+v", m)
	}
}

func TestUnknownEventAboutVMsResolvesNothing(t *testing.T) {
	down := core.Event{Kind: core.EventVMs, Node: "n1", Reason: "1 VM of n1 waits for capacity. db: no host fits"}
	unknown := core.Event{Kind: core.EventVMs, Node: "n1", Reason: "in the words of a later version"}
	if m, _ := nextOf(stateWith(down, unknown), notify.Delivery{Event: 1}); m.Ends || m.Title != "garage: Check the VMs of n1" {
		t.Errorf("%+v", m)
	}
}
