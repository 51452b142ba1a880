package availability

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/plugin"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

const (
	pollInterval = time.Second
	// markInterval is how often the leader records that it is alive. A blackout may count that much too long.
	markInterval = 2 * time.Minute
	// maxUnrecorded is how many events may follow an event that is in no ledger yet. The history keeps 512.
	maxUnrecorded = 128
	commitTimeout = 10 * time.Second
)

// markTable has one row. Its wall clock is the newest time at which the cluster certainly had a leader.
var markTable = table.Table[map[core.NodeName]core.BootID]{Name: "alive"}

const markKey = "boots"

// recorder writes the tables while this node is the leader.
type recorder struct {
	Cluster table.Cluster
	Leads   func() bool
	View    func(core.State) core.View
	Warn    func(text string, args ...any)
}

// Run returns when ctx is cancelled.
func (k recorder) Run(ctx context.Context) {
	started := clock.Now(ctx)
	for wait := pollInterval; clock.Pause(ctx, wait) == nil; {
		wait = pollInterval
		state, _ := k.Cluster.Watch()
		if !k.Leads() {
			continue
		}
		command, err := next(&state, func() core.View { return k.View(state) }, started, clock.Now(ctx))
		if command != nil && err == nil {
			limited, cancel := clock.WithTimeout(ctx, commitTimeout)
			_, err = k.Cluster.Propose(limited, command)
			cancel()
		}
		if err != nil && ctx.Err() == nil && k.Leads() {
			k.Warn("the availability was not recorded", "err", err)
			wait = markInterval
		}
	}
}

// next returns the command that is due, or nil. started is when this daemon started.
func next(s *core.State, view func() core.View, started, now time.Time) (core.Command, error) {
	boots := map[core.NodeName]core.BootID{}
	for name, node := range s.Nodes {
		boots[name] = node.BootID
	}
	mark, _ := markTable.Get(s, markKey)
	isFirst := mark.Wall.Before(started) && !now.Before(started)
	age := now.Sub(mark.Wall)
	isDue := age >= markInterval || age < 0 // the clock was set back
	if isFirst || isDue || !maps.Equal(boots, mark.Value) {
		return newMark(s, view(), mark, boots, isFirst, now)
	}
	old := s.History[:max(0, len(s.History)-maxUnrecorded)]
	for _, spec := range s.Spec.Services {
		row, _ := ledgerTable.Get(s, string(spec.Name))
		if slices.ContainsFunc(old, func(e core.Event) bool { return e.ID > row.Value.Event && concerns(e, spec.Name) }) {
			put, err := ledgerTable.Put(s, string(spec.Name), ledgerOf(s, history.DecodeAll(s.History), spec.Name).trimmed(now))
			put.Service = spec.Name
			return put, err
		}
	}
	return nil, nil
}

// newMark returns the next mark, with an event if there was a blackout since the last one. It returns nil until
// State contains the current boot of each online node. isFirst means that the last mark is older than this daemon.
func newMark(s *core.State, v core.View, last table.Row[map[core.NodeName]core.BootID], boots map[core.NodeName]core.BootID, isFirst bool, now time.Time) (core.Command, error) {
	for name, boot := range boots {
		node := v.Nodes[name]
		isBootOutdated := node.Live == core.LiveOnline && node.BootID != boot
		if !v.Settled || isBootOutdated {
			return nil, nil
		}
	}
	put, err := markTable.Put(s, markKey, boots)
	elapsed := now.Sub(last.Wall)
	isUnmeasured := wasBlackout(s, v, last.Value, boots) || (isFirst && wasRecovered(s, v, last))
	if elapsed > 0 && isUnmeasured {
		put.EventKind = core.EventBlackout
		put.Phases = &core.Phases{Detect: elapsed}
		put.Reason = fmt.Sprintf("most nodes were off at the same time, for up to %s", terminal.Duration(elapsed.Seconds()))
	}
	return put, err
}

// wasBlackout reports whether most voters were off at some time between two marks, and no other event will
// report that outage.
func wasBlackout(s *core.State, v core.View, before, now map[core.NodeName]core.BootID) bool {
	survivors := 0
	hasBooted := false
	for _, name := range v.Voters {
		boot, isMember := now[name]
		if isMember && boot == before[name] && v.Nodes[name].Live == core.LiveOnline {
			survivors++
		}
		if before[name] != "" && before[name] != boot {
			hasBooted = true
		}
	}
	if !hasBooted || survivors > len(v.Voters)/2 {
		return false
	}
	return !s.AtRest() && !hasSurvivingHolder(s, before, v)
}

// wasRecovered reports whether this node leads without a majority of the former nodes, as after `keepone recover`, and
// a service has lost its holder with them. Its failover counts only from the start of this daemon.
func wasRecovered(s *core.State, v core.View, last table.Row[map[core.NodeName]core.BootID]) bool {
	lost := map[core.NodeName]bool{}
	for name := range last.Value {
		if v.Nodes[name].Live != core.LiveOnline {
			lost[name] = true
		}
	}
	if 2*len(lost) < len(last.Value) {
		return false
	}
	for _, svc := range s.Services {
		if !svc.Stopped && lost[svc.LastHolder] {
			return true
		}
	}
	return slices.ContainsFunc(s.History, func(e core.Event) bool {
		isFailover := e.Kind == core.EventGrant && history.Decode(e).Cause == core.CauseFailover
		return isFailover && lost[e.From] && e.Wall.After(last.Wall)
	})
}

// hasSurvivingHolder reports whether a node that ran a service has stayed on. That node reports the exact outage.
func hasSurvivingHolder(s *core.State, boots map[core.NodeName]core.BootID, v core.View) bool {
	for _, svc := range s.Services {
		if node := v.Nodes[svc.LastHolder]; node.Live == core.LiveOnline && node.BootID == boots[svc.LastHolder] {
			return true
		}
	}
	return false
}

// Register adds this feature to a daemon.
func Register(d *plugin.Daemon) {
	d.WhenCurrent(recorder{Cluster: d.Requests.Cluster, Leads: d.Leads, View: d.View, Warn: d.Log.Warn}.Run)
}
