package report

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

func TestNodeThatWasShutDownDidNotLosePower(t *testing.T) {
	silent := statustest.At(3600)
	for name, c := range map[string]struct {
		announced time.Duration // before its last heartbeat
		booted    core.Time
		want      string
	}{
		"an orderly shutdown":           {time.Minute, statustest.At(10), "b was shut down [\"When your work on b is done, power it on: `keepone power on b`."},
		"committed at the last moment":  {-time.Second, 0, "b was shut down"},
		"it has stayed on":              {15*time.Minute + time.Second, 0, `b lost power ["Repair b`},
		"it has booted since":           {5 * time.Minute, silent.Add(-time.Minute), "b lost power"},
		"the shutdown was a later boot": {-time.Minute, 0, "b lost power"},
	} {
		s := statustest.Healthy()
		s.Facts.Now = silent.Add(time.Hour)
		s.State.Nodes["b"] = core.Node{Name: "b", BootID: "boot/b", State: core.NodeFenced, LastHeartbeat: silent, Since: silent.Add(time.Second)}
		s.State.Fences = []core.Fence{{Node: "b", BootID: "boot/b", State: core.FenceConfirmed, Proofs: []core.Proof{{Kind: core.ProofBMCOff, BootID: "boot/b"}}}}
		s.State.Machines = map[core.NodeName]core.Machine{"b": {Booted: c.booted}}
		s.State.Tables = map[core.TableName]map[string]core.Row{status.ShutdownTable.Name: {"b": {Value: "{}", At: silent.Add(-c.announced)}}}
		s.Facts.View.Nodes["b"] = core.NodeView{Live: core.LiveDown, Silent: time.Hour}
		if got := summary(s); !strings.Contains(got, c.want) {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func TestShutdownOfTheHolderIsNotAFailure(t *testing.T) {
	shutdown := core.Failure{At: statustest.At(7200), Node: "a", Reason: "stopped: this node shuts down"}
	crash := core.Failure{At: statustest.At(7190), Node: "a", Reason: "the container exited"}
	startingAfter := func(failures ...core.Failure) status.Status {
		s := statustest.Healthy()
		front := s.State.Services["front"]
		front.Grant.Phase = core.PhaseStarting
		front.Failures = failures
		s.State.Services["front"] = front
		return status.NewStatus(s, nil)
	}
	if card, hasCard := startingAfter(shutdown).CardOf("front"); hasCard {
		t.Errorf("a start after a shutdown has the card %+v", card)
	}
	if card, _ := startingAfter(crash, shutdown).CardOf("front"); !strings.Contains(card.Text, crash.Reason) {
		t.Errorf("the card does not name the failure before the shutdown: %+v", card)
	}
}
