package leave

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// stoppedFrontEnd returns a cluster whose front-end is stopped, and restarts the VMs of the node n1.
func stoppedFrontEnd(t *testing.T) api.Snapshot {
	var snapshot api.Snapshot
	snapshot.Facts.Quorum = true
	state := &snapshot.State
	state.Level = core.Level
	state.Spec.Nodes = []core.NodeSpec{{Name: "n1"}}
	state.Spec.Services = []core.ServiceSpec{{Name: "one", Probes: []core.ProbeSpec{{Kind: "opennebula", User: "oneadmin"}}}}
	state.Services = map[core.ServiceName]core.Service{"one": {Name: "one", Stopped: true}}
	state.Tables = map[core.TableName]map[string]core.Row{}
	setRow(t, state, opennebula.Setups, "one", opennebula.Setup{Since: 1})
	return snapshot
}

func setRow[T any](t *testing.T, state *core.State, rows table.Table[T], key string, value T) {
	t.Helper()
	command, err := rows.Put(state, key, value)
	if err != nil {
		t.Fatal(err)
	}
	state.Tables[rows.Name] = map[string]core.Row{key: {Value: command.Value, Version: 1}}
}

func TestUnfinishedWorkOnVMsPreventsADeparture(t *testing.T) {
	restore := func(s *core.State, isCompared bool) {
		s.Services["one"] = core.Service{Name: "one", Stopped: true, TurnedBack: core.TurnedBack{Cause: core.TurnRestore, At: 1, Compared: isCompared}}
	}
	lose := func(s *core.State, loss opennebula.Loss) {
		setRow(t, s, opennebula.Losses, opennebula.LossKey("one", "n1"), loss)
	}
	stop := func(s *core.State) { setRow(t, s, opennebula.StoppedVMs, "one", opennebula.Stopped{VMs: []int{4, 5}}) }
	for _, c := range []struct {
		name     string
		change   func(*core.State)
		hasBegun bool
		refusal  string
	}{
		{name: "nothing", change: func(*core.State) {}},
		{name: "not compared", change: func(s *core.State) { restore(s, false) }, refusal: "was not compared with the hosts"},
		{name: "not compared, after an interruption", change: func(s *core.State) { restore(s, false) }, hasBegun: true, refusal: "keepone service start one"},
		{name: "unconfirmed", refusal: "no host has confirmed", change: func(s *core.State) {
			restore(s, true)
			setRow(t, s, opennebula.UnconfirmedVMs, "one", opennebula.Unconfirmed{Turn: 1, VMs: []int{4}})
		}},
		{name: "confirmed", change: func(s *core.State) {
			restore(s, true)
			setRow(t, s, opennebula.UnconfirmedVMs, "one", opennebula.Unconfirmed{Turn: 1})
		}},
		{name: "restored without OpenNebula", change: func(s *core.State) {
			restore(s, true)
			s.Spec.Services[0].Probes = nil
		}},
		{name: "stopped", change: stop, refusal: "has shut down 2 VMs"},
		{name: "stopped, and the volume may be retired", change: stop, hasBegun: true},
		{name: "stopped by a roll", refusal: "has shut down 1 VM", change: func(s *core.State) {
			setRow(t, s, plan.RollTable, plan.Key, plan.Roll{StoppedVMs: map[core.ServiceName][]int{"one": {4}}})
		}},
		{name: "unlocked", refusal: "has unlocked 1 VM", change: func(s *core.State) {
			setRow(t, s, opennebula.UnlockedVMs, "one", map[int]opennebula.RemovedLock{4: {Level: 1}})
		}},
		{name: "crashed", refusal: "after a crash", change: func(s *core.State) {
			setRow(t, s, opennebula.CrashedVMs, "one", opennebula.Crashed{Down: []opennebula.Crash{{VM: 4}}})
		}},
		{name: "restarting", change: func(s *core.State) { lose(s, opennebula.Loss{Open: true, Pending: []int{4}}) }, refusal: "restarting 1 VM of n1"},
		{name: "open loss", change: func(s *core.State) { lose(s, opennebula.Loss{Open: true}) }, refusal: "n1 was lost"},
		{name: "a host that stays off, without VMs to restart", change: func(s *core.State) { lose(s, opennebula.Loss{Open: true, Down: 1}) }},
		{name: "closed loss", change: func(s *core.State) { lose(s, opennebula.Loss{Down: 1}) }},
		{name: "loss of a removed machine", change: func(s *core.State) {
			lose(s, opennebula.Loss{Open: true})
			s.Spec.Nodes = nil
		}},
	} {
		snapshot := stoppedFrontEnd(t)
		c.change(&snapshot.State)
		path := t.TempDir()
		d := &departure{Options: Options{Service: "one", Path: path, KeepHooks: true}, dir: filepath.Join(path, "one")}
		if c.hasBegun {
			d.copyID = "copy"
		}
		err := d.check(snapshot)
		if (err == nil) != (c.refusal == "") || (err != nil && !strings.Contains(err.Error(), c.refusal)) {
			t.Errorf("%s: got %v, want %q", c.name, err, c.refusal)
		}
	}
}
