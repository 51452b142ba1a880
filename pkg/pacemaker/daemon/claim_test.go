package daemon

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
)

// rollingBack is a cluster whose holder reports the progress of a rollback once a minute.
type rollingBack struct {
	Replica
	began time.Time
	lasts time.Duration
}

func (r rollingBack) Watch() (core.State, <-chan struct{}) {
	minutes := min(time.Since(r.began), r.lasts).Truncate(time.Minute)
	return core.State{
		Spec: eligible("a"),
		Services: map[core.ServiceName]core.Service{"one": {
			Grant:    &core.Grant{Node: "a", BootID: "boot/a1", Epoch: 5, Run: 1, Phase: core.PhaseStarting},
			Rollback: core.Rollback{At: core.Time(minutes)},
		}},
	}, nil
}

// TestClaimLastsWhileTheVolumeIsRolledBack: the claim ends when the start makes no progress. Pacemaker
// itself waits for longer, and does nothing else meanwhile.
func TestClaimLastsWhileTheVolumeIsRolledBack(t *testing.T) {
	for _, lasts := range []time.Duration{0, 10 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			n, _ := standing(t, nil)
			began := time.Now()
			n.Replica, n.Daemon = rollingBack{began: began, lasts: lasts}, bootedAt{boot: began}
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			_, err := n.awaitClaimed(ctx, pacemaker.Claim{Service: "one"}, func(string) error { return nil })
			if took := time.Since(began) - lasts; rpc.CodeOf(err) != rpc.CodeTimeout || took < 3*time.Minute || took > 4*time.Minute {
				t.Errorf("after a rollback of %s it ended %s later: %v", lasts, took, err)
			}
		})
	}
}

// A holder resumes from a pause, and Pacemaker restarts its container. Meanwhile the service was promoted elsewhere.
func TestContainerOnAnOutdatedVolumeIsRefused(t *testing.T) {
	mapped := &release.Record{Service: "one", Epoch: 5, BootID: "boot/a1", Run: 1}
	for name, c := range map[string]struct {
		record  *release.Record
		epoch   core.Epoch // of the other node's grant
		vacated bool
		staged  bool
		stage   core.Stage
		refused bool
	}{
		"the other node was promoted later": {record: mapped, epoch: 7, staged: true, refused: true},
		"the State is behind":               {record: mapped, epoch: 4, staged: true},
		"the claim is for a promotion":      {record: mapped, epoch: 7, staged: true, stage: core.StagePromoted},
		"one resource has the service":      {record: mapped, epoch: 7},
		"the volume was released":           {record: mapped, vacated: true, epoch: 7, staged: true},
		"the service has never been here":   {epoch: 7, staged: true},
	} {
		n, runDir := standing(t, c.record)
		if c.vacated {
			if err := release.Mark(runDir, "one", mapped.Epoch, mapped.Run, release.MarkVacated, ""); err != nil {
				t.Fatal(err)
			}
		}
		grant := &core.Grant{Node: "b", BootID: "boot/b1", Epoch: c.epoch, Phase: core.PhaseStarting, Staged: c.staged}
		state := core.State{Spec: eligible("a"), Services: map[core.ServiceName]core.Service{"one": {Grant: grant}}}
		met, _, err := n.claimMet(state, pacemaker.Claim{Service: "one", Stage: c.stage})
		refused := rpc.IsRefused(err) && strings.Contains(err.Error(), "has moved to b")
		if met || refused != c.refused {
			t.Errorf("%s: met %t, %v", name, met, err)
		}
	}
}

// Pacemaker starts nothing on other nodes while a claim waits, and a drained node gets no new grant.
func TestClaimOnADrainedNode(t *testing.T) {
	for name, c := range map[string]struct {
		grant   *core.Grant
		refused bool
	}{
		"the service has no holder":  {refused: true},
		"another node is the holder": {grant: &core.Grant{Node: "b", BootID: "boot/b1", Epoch: 5}, refused: true},
		"this node is the holder":    {grant: &core.Grant{Node: "a", BootID: "boot/a1", Epoch: 5, Phase: core.PhaseStarting}},
	} {
		n, _ := standing(t, nil)
		state := core.State{
			Spec:     eligible("a"),
			Nodes:    map[core.NodeName]core.Node{"a": {Standby: true}},
			Services: map[core.ServiceName]core.Service{"one": {Grant: c.grant}},
		}
		met, _, err := n.claimMet(state, pacemaker.Claim{Service: "one"})
		if met || rpc.IsRefused(err) != c.refused {
			t.Errorf("%s: met %t, %v", name, met, err)
		}
	}
}

// Pacemaker does not exit while a claim waits, so the nodes would use up their batteries.
func TestClaimDoesNotHoldUpAShutdown(t *testing.T) {
	for name, c := range map[string]struct{ isStopped, isInMaintenance, isRefused bool }{
		"the shutdown has stopped the service": {true, true, true},
		"the start is about to undo that stop": {true, false, false},
		"maintenance mode alone":               {false, true, false},
	} {
		n, _ := standing(t, nil)
		state := core.State{
			Spec:        eligible("a"),
			Maintenance: core.Maintenance{On: c.isInMaintenance},
			Services:    map[core.ServiceName]core.Service{"one": {Stopped: c.isStopped}},
		}
		met, _, err := n.claimMet(state, pacemaker.Claim{Service: "one"})
		if met || rpc.IsRefused(err) != c.isRefused {
			t.Errorf("%s: met %t, %v", name, met, err)
		}
	}
}

// neverCurrent is the daemon of a node that was removed from the cluster.
type neverCurrent struct{ Daemon }

func (neverCurrent) Current() <-chan struct{} { return make(chan struct{}) }

func TestClaimOnARemovedNodeFailsEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _ := standing(t, nil)
		n.Daemon = neverCurrent{}
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		_, err := n.Claim(ctx, pacemaker.Claim{Service: "one"}, nil)
		if took := time.Since(began); rpc.CodeOf(err) != rpc.CodeTimeout || took != catchUpTimeout {
			t.Errorf("%v after %s", err, took)
		}
	})
}
