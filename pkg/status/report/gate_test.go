package report

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

// restartingVMs returns a cluster on which `keepone opennebula setup` has run.
func restartingVMs() api.Snapshot {
	s := statustest.Healthy()
	s.State.Level = core.OldestLevel
	s.State.Tables = map[core.TableName]map[string]core.Row{core.TableOpenNebulaSetups: {"front": {Value: "{}"}}}
	return s
}

func TestWhatIfQuotesTheWait(t *testing.T) {
	s := restartingVMs()
	if got := status.IfSilent(s, "b"); got == nil || got.Rule != "silence" || got.Wait != 60 {
		t.Errorf("a node in use: %+v", got)
	}
	drained := s.State.Nodes["b"]
	drained.Standby = true
	s.State.Nodes["b"] = drained
	if got := status.IfSilent(s, "b"); got == nil || got.Rule != "drain" || got.Wait != 900 {
		t.Errorf("a drained node: %+v", got)
	}
	s.State.Spec.Manager = core.ManagerPacemaker
	if got := status.IfSilent(s, "b"); got != nil {
		t.Errorf("Pacemaker does not wait, but what-if says %+v", got)
	}
}

func TestStatusNamesTheDeadlineAndTheCommand(t *testing.T) {
	s := restartingVMs()
	node := s.State.Nodes["b"]
	node.State = core.NodeDown
	s.State.Nodes["b"] = node
	s.Facts.View.Nodes["b"] = core.NodeView{Live: core.LiveDown, Silent: 20 * time.Second}
	until := s.Facts.At.Add(40 * time.Second).Local().Format("15:04:05")
	for _, want := range []string{"alone until " + until, "a silent machine gets 60 s", "To skip the wait: `keepone fence b`"} {
		if got := summary(s); !strings.Contains(got, want) {
			t.Errorf("%q is missing in %s", want, got)
		}
	}
}
