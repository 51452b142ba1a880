package report

import (
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

// TestServiceDownProblems: the status says that a service is down, and what starts it again.
func TestServiceDownProblems(t *testing.T) {
	maintained := func(change func(s *core.State)) api.Snapshot {
		snapshot := statustest.Healthy()
		snapshot.State.Maintenance.On = true
		change(&snapshot.State)
		return snapshot
	}
	setState := func(s *core.State, name core.NodeName, state core.NodeState) {
		node := s.Nodes[name]
		node.State = state
		s.Nodes[name] = node
	}
	for name, row := range map[string]struct {
		snapshot          api.Snapshot
		state, text, next string // text: empty if the service has no problem
	}{
		"well":                 {statustest.Healthy(), status.StateRunning, "", ""},
		"maintenance, it runs": {maintained(func(*core.State) {}), status.StateRunning, "", ""},
		"maintenance, its holder booted": {maintained(func(s *core.State) {
			s.Services["front"] = core.Service{Name: "front", Epoch: 7}
		}), status.StateWaiting, "does not start during maintenance mode", "when your work allows it: `keepone maintenance off`"},
		"maintenance, stopped by a person": {maintained(func(s *core.State) {
			s.Services["front"] = core.Service{Name: "front", Epoch: 7, Stopped: true}
		}), status.StateStopped, "", ""},
		"maintenance, its holder is lost": {maintained(func(s *core.State) { setState(s, "a", core.NodeDown) }), status.StateLost, "a is down", "when your work allows it: `keepone maintenance off`"},
		"the other one was drained": {func() api.Snapshot {
			snapshot := statustest.Healthy()
			b := snapshot.State.Nodes["b"]
			b.Standby = true
			snapshot.State.Nodes["b"] = b
			return snapshot
		}(), status.StateRunning, "no other node can run it now: b is drained", "`keepone undrain b`"},
	} {
		st := status.NewStatus(row.snapshot, nil)
		if got := st.Services[0].State; got != row.state {
			t.Errorf("%s: state %s, want %s", name, got, row.state)
		}
		i := slices.IndexFunc(st.Problems, func(p status.Problem) bool { return p.About == "service front" })
		switch {
		case row.text == "" && i >= 0:
			t.Errorf("%s: told %+v", name, st.Problems[i])
		case row.text != "" && (i < 0 || !strings.Contains(st.Problems[i].Text, row.text) || !strings.HasPrefix(st.Problems[i].Next, row.next)):
			t.Errorf("%s: problems %+v, want %q", name, st.Problems, row.text)
		}
	}
}

// TestNoQuorumAdvice: the advice depends on what is missing: an election, keeponed on a node, or
// the whole node.
func TestNoQuorumAdvice(t *testing.T) {
	for name, row := range map[string]struct {
		silent, idle core.NodeName
		want         []string
		not          string
	}{
		"an election":   {"", "", []string{"wait a few seconds"}, "keepone recover"},
		"a dead node":   {"w", "", []string{"No heartbeat comes from w."}, "keeponed"},
		"a dead daemon": {"", "a", []string{"Start keeponed on a: `systemctl start keeponed`"}, "keepone recover"},
		"one of each":   {"w", "a", []string{"Start keeponed on a:", "No heartbeat comes from w."}, "wait"},
	} {
		snapshot := statustest.Healthy()
		snapshot.Facts.Quorum, snapshot.Facts.FromFollower, snapshot.Facts.Leader = false, true, ""
		snapshot.Facts.View.Nodes[row.silent] = core.NodeView{Live: core.LiveDown}
		if row.idle != "" {
			snapshot.Facts.View.Nodes[row.idle] = core.NodeView{Live: core.LiveOnline}
		}
		next := status.NewStatus(snapshot, nil).Problems[0].Next
		if slices.ContainsFunc(row.want, func(words string) bool { return !strings.Contains(next, words) }) || strings.Contains(next, row.not) {
			t.Errorf("%s: %q", name, next)
		}
	}
}
