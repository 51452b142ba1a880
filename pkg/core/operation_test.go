package core

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestExclusionTable: docs/reference/commands.md has the table by which operations exclude each other.
func TestExclusionTable(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/commands.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, running := range OperationKinds() {
		var refused []string
		for _, next := range OperationKinds() {
			if !next.MayBegin(running) {
				refused = append(refused, string(next))
			}
		}
		if row := "\n| `" + string(running) + "` | " + strings.Join(refused, ", ") + " | "; !strings.Contains(string(page), row) {
			t.Errorf("docs/reference/commands.md has no row that begins with %q", row)
		}
		if running.progress() == "" {
			t.Errorf("%s has no text for messages", running)
		}
	}
}

func begin(kind OperationKind, token, within string) BeginOperation {
	return BeginOperation{OperationKind: kind, Service: "one", Node: "c", By: "root on c", Token: token, Within: within}
}

// TestOperationsExclude: each pair of operations that are recorded follows the table. Another service is
// not concerned, and what ends or is a part of the running one does not exclude.
func TestOperationsExclude(t *testing.T) {
	for _, running := range OperationKinds()[:9] {
		s := testState(t, begin(running, "1", ""))
		for _, next := range OperationKinds()[:9] {
			_, err := Apply(s, Entry{Command: begin(next, "2", "")})
			if may := next.MayBegin(running); may != (err == nil) || !may && !errors.Is(err, ErrRefused) {
				t.Errorf("%s during %s: %v", next, running, err)
			}
			other := begin(next, "2", "")
			other.Service = "two"
			apply(t, s, other)
			apply(t, s, begin(next, "2", "1"))
			apply(t, s, EndOperation{Token: "1"}, begin(next, "2", ""))
		}
	}
}

// TestLostOperation: an operation whose node has rebooted, is fenced, or has not renewed it, excludes nothing.
func TestLostOperation(t *testing.T) {
	begun := testState(t, begin(OperationUpgrade, "1", ""))
	for name, change := range map[string]func(*State){
		"rebooted": func(s *State) { *s = apply(t, *s, Boot{Node: "c", BootID: "c2"}) },
		"fenced":   func(s *State) { s.Nodes["c"] = Node{Name: "c", BootID: "c1", State: NodeFenced} },
		"silent":   func(s *State) { s.Now = s.Now.Add(OperationLease) },
	} {
		s := apply(t, begun, RenewOperation{Token: "1"})
		if _, excluded := s.Excluding("one", OperationBackup, ""); !excluded {
			t.Fatal("the upgrade does not exclude a backup")
		}
		change(&s)
		s = apply(t, s, begin(OperationBackup, "2", ""))
		if len(s.Operations) != 1 || s.runsCommand("one") {
			t.Errorf("%s: %+v", name, s.Operations)
		}
	}
}

func TestLeaderEndsAnExpiredOperation(t *testing.T) {
	s := testState(t, begin(OperationBackup, "1", ""))
	end := Command(EndOperation{Token: "1"})
	isEnd := func(c Command) bool { return c.Kind() == end.Kind() }
	if commands := Decide(s, online(s, "a"), s.Now.Add(OperationLease-time.Second)); slices.ContainsFunc(commands, isEnd) {
		t.Errorf("within the lease: %v", commands)
	}
	if commands := Decide(s, online(s, "a"), s.Now.Add(OperationLease)); !slices.ContainsFunc(commands, isEnd) {
		t.Errorf("after the lease: %v", commands)
	}
	if err := Authority(s, "a", "a", end); err != nil {
		t.Error(err)
	}
}

// TestRequestsDuringOperations: requests follow the same table. An operator's stop, start and failover are
// always accepted.
func TestRequestsDuringOperations(t *testing.T) {
	ask := func(kind RequestKind, operation string) AddRequest {
		return AddRequest{RequestKind: kind, Service: "one", By: "root", Token: "r", Operation: operation}
	}
	drill := ask(RequestFailover, "")
	drill.By += DrillSuffix
	upgraded := testState(t, begin(OperationUpgrade, "1", ""))
	partly := testState(t, ask(RequestStop, ""))
	stopped := partly.Services["one"]
	stopped.Grant, stopped.Rollback = nil, Rollback{At: partly.Now, Percent: 40}
	partly.Services["one"] = stopped
	for name, c := range map[string]struct {
		s       State
		ask     AddRequest
		refused string // part of the reason
	}{
		"switchover":                       {upgraded, ask(RequestSwitchover, ""), "one is being upgraded, requested by root on c"},
		"restart":                          {upgraded, ask(RequestRestart, ""), "is being upgraded"},
		"rollback":                         {upgraded, ask(RequestRollback, ""), "is being upgraded"},
		"failover drill":                   {upgraded, drill, "is being upgraded"},
		"its own restart":                  {upgraded, ask(RequestRestart, "1"), ""},
		"its own rollback":                 {upgraded, ask(RequestRollback, "1"), ""},
		"failover":                         {upgraded, ask(RequestFailover, ""), ""},
		"stop":                             {upgraded, ask(RequestStop, ""), ""},
		"its own rollback after a stop":    {apply(t, upgraded, ask(RequestStop, "")), ask(RequestRollback, "1"), "an operator has stopped one"},
		"an operator's, also after a stop": {testState(t, ask(RequestStop, "")), ask(RequestRollback, ""), ""},
		"rollback on a drained node":       {testState(t, AddRequest{RequestKind: RequestDrain, Node: "b"}), ask(RequestRollback, ""), "keepone undrain b"},
		"rollback during a rollback":       {testState(t, ask(RequestRollback, "")), ask(RequestRollback, ""), "is being rolled back"},
		"rollback of a partly rolled back volume": {partly, ask(RequestRollback, ""), "keepone service start one"},
		"start of a partly rolled back volume":    {partly, ask(RequestStart, ""), ""},
		"rollback during a switchover":            {testState(t, ask(RequestSwitchover, "")), ask(RequestRollback, ""), "is being moved"},
	} {
		_, err := Apply(c.s, Entry{Command: c.ask})
		if (err != nil) != (c.refused != "") || err != nil && !strings.Contains(err.Error(), c.refused) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestRestoreAfterUnfinishedRollback: a volume whose rollback can't be completed may be replaced once its
// service is stopped. Nothing else may use it.
func TestRestoreAfterUnfinishedRollback(t *testing.T) {
	for _, held := range []bool{true, false} {
		s := testState(t)
		svc := s.Services["one"]
		svc.Rollback = Rollback{At: s.Now, Percent: 40}
		if !held {
			svc.Stopped, svc.Grant = true, nil
		}
		s.Services["one"] = svc
		for _, kind := range OperationKinds()[:9] {
			replaces := kind == OperationRestore || kind == OperationAdoption
			if _, err := Apply(s, Entry{Command: begin(kind, "1", "")}); (err == nil) != (replaces && !held) {
				t.Errorf("%s, held %t: %v", kind, held, err)
			}
		}
	}
}

// TestCommandIsNotInterrupted: a holder that is drained or has lost its network keeps the service until the
// upgrade's command has ended.
func TestCommandIsNotInterrupted(t *testing.T) {
	for name, change := range map[string]func(*State, View){
		"drained": func(s *State, _ View) { *s = apply(t, *s, AddRequest{RequestKind: RequestDrain, Node: "b"}) },
		"lost network": func(s *State, v View) {
			for node := range v.Nodes {
				v.Nodes[node].Report.Uplinks = map[ServiceName]Uplink{"one": {For: time.Hour, Gateway: true}}
			}
			v.Nodes["b"].Report.Uplinks["one"] = Uplink{Problem: "no carrier", For: time.Hour}
		},
	} {
		for _, upgrades := range []bool{true, false} {
			s := testState(t)
			s.Services["one"].Grant.Phase = PhaseRunning
			if upgrades {
				s = apply(t, s, begin(OperationUpgrade, "1", ""))
			}
			v := online(s, "a")
			change(&s, v)
			if released := decided[Release](s, v); upgrades != (len(released) == 0) {
				t.Errorf("%s, upgrade %t: released %+v", name, upgrades, released)
			}
		}
	}
}

// TestOperationsAreTheirNodes: a node may record, renew and end its own operations, also if it does not lead.
func TestOperationsAreTheirNodes(t *testing.T) {
	s := testState(t, begin(OperationBackup, "1", ""))
	for _, c := range []Command{begin(OperationBackup, "2", ""), RenewOperation{Token: "1"}, EndOperation{Token: "1"}} {
		if err := Authority(s, "c", "a", c); err != nil {
			t.Errorf("%s by its node: %v", c.Kind(), err)
		}
		if err := Authority(s, "b", "a", c); err == nil {
			t.Errorf("%s by another node is accepted", c.Kind())
		}
	}
}
