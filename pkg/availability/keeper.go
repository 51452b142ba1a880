package availability

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/feature"
)

const (
	lookEvery = time.Second
	// markEvery is how much longer than it was a blackout may count.
	markEvery = 2 * time.Minute
	// keepAfter is how many events may follow one that is in no ledger. The history has 512.
	keepAfter   = 128
	commitLimit = 10 * time.Second
)

// markTable has one row. Its wall clock is the newest time at which the cluster certainly had a leader.
var markTable = table.Table[map[core.NodeName]core.BootID]{Name: "alive"}

const markKey = "boots"

// keeper writes the tables while this node leads.
type keeper struct {
	Cluster table.Cluster
	Leads   func() bool
	View    func(core.State) core.View
	Warn    func(text string, args ...any)
}

// Run returns when ctx ends.
func (k keeper) Run(ctx context.Context) {
	for wait := lookEvery; clock.Pause(ctx, wait) == nil; {
		wait = lookEvery
		state, _ := k.Cluster.Watch()
		if !k.Leads() || !state.HasTables() {
			continue
		}
		command, err := next(&state, func() core.View { return k.View(state) }, clock.Now(ctx))
		if command != nil && err == nil {
			limited, cancel := clock.WithTimeout(ctx, commitLimit)
			_, err = k.Cluster.Propose(limited, command)
			cancel()
		}
		if err != nil && ctx.Err() == nil && k.Leads() {
			k.Warn("the availability was not recorded", "err", err)
			wait = markEvery
		}
	}
}

// next returns the command that is due, or nil.
func next(s *core.State, view func() core.View, now time.Time) (core.Command, error) {
	boots := map[core.NodeName]core.BootID{}
	for name, node := range s.Nodes {
		boots[name] = node.BootID
	}
	mark, _ := markTable.Get(s, markKey)
	if age := now.Sub(mark.Wall); age >= markEvery || age < 0 || !maps.Equal(boots, mark.Value) {
		return newMark(s, view(), mark, boots, now)
	}
	old := s.History[:max(0, len(s.History)-keepAfter)]
	for _, spec := range s.Spec.Services {
		row, _ := ledgerTable.Get(s, string(spec.Name))
		if slices.ContainsFunc(old, func(e core.Event) bool { return e.ID > row.Value.Event && concerns(e, spec.Name) }) {
			put, err := ledgerTable.Put(s, string(spec.Name), ledgerOf(s, spec.Name).trimmed(now))
			put.Service = spec.Name
			return put, err
		}
	}
	return nil, nil
}

// newMark returns the next mark, with an event if most nodes have booted since the last one. It waits until
// State has the boot of each node that is heard.
func newMark(s *core.State, v core.View, last table.Row[map[core.NodeName]core.BootID], boots map[core.NodeName]core.BootID, now time.Time) (core.Command, error) {
	survivors := 0
	for name, boot := range boots {
		node := v.Nodes[name]
		if !v.Settled || node.Live == core.LiveOnline && node.BootID != boot {
			return nil, nil
		}
		if node.Live == core.LiveOnline && boot == last.Value[name] && slices.Contains(v.Voters, name) {
			survivors++
		}
	}
	put, err := markTable.Put(s, markKey, boots)
	booted := slices.ContainsFunc(v.Voters, func(name core.NodeName) bool { return last.Value[name] != "" && last.Value[name] != boots[name] })
	if dark := now.Sub(last.Wall); booted && survivors <= len(v.Voters)/2 && dark > 0 && !s.AtRest() && !hasSurvivingHolder(s, last.Value, v) {
		put.EventKind, put.Phases = core.EventBlackout, &core.Phases{Detect: dark}
		put.Reason = fmt.Sprintf("most nodes were off at the same time, for up to %s", terminal.Duration(dark.Seconds()))
	}
	return put, err
}

// hasSurvivingHolder reports whether a node that ran a service has stayed on. It reports the exact outage.
func hasSurvivingHolder(s *core.State, boots map[core.NodeName]core.BootID, v core.View) bool {
	for _, svc := range s.Services {
		if node := v.Nodes[svc.LastHolder]; node.Live == core.LiveOnline && node.BootID == boots[svc.LastHolder] {
			return true
		}
	}
	return false
}

// Register adds this feature to a daemon.
func Register(d *feature.Daemon) {
	d.WhenCurrent(keeper{Cluster: d.Requests.Cluster, Leads: d.Leads, View: d.View, Warn: d.Log.Warn}.Run)
}
