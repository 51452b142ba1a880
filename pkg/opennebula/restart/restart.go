package restart

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

// Restarter restarts the virtual machines of one run of a front-end. Each of its workers has one job, and keeps its own memory
// between passes. The next Restarter begins without that memory, which only repeats work.
type Restarter struct {
	*run
	reader      *cloudReader
	hypervisors *hypervisors
	crashes     *crashWatcher
	hosts       *hostKeeper
	fencer      *fenceRequester
	connections *connections
	rows        *recorder
	sender      *sender
	lateStarts  *lateStartWatcher

	failure  string        // of the last pass
	busyRest time.Duration // the pause that the last pass needs if it has returned paceBusy
}

// New returns a Restarter that has made no pass.
func New(parts Parts) *Restarter {
	shared := &run{Parts: parts, vms: decide.Records{}}
	r := &Restarter{run: shared, crashes: &crashWatcher{run: shared}, lateStarts: &lateStartWatcher{run: shared}}
	r.connections = &connections{run: shared, logins: map[int]loginRecord{}}
	r.hypervisors = &hypervisors{run: shared, queries: map[queryKey]*queries{}}
	r.reader = &cloudReader{run: shared, connections: r.connections}
	r.hosts = newHostKeeper(shared, r.hypervisors)
	r.fencer = newFenceRequester(shared, r.reader)
	r.rows = &recorder{run: shared, hosts: r.hosts, fencer: r.fencer, connections: r.connections}
	r.sender = &sender{run: shared, fencer: r.fencer, connections: r.connections, busyHosts: map[int]busyHost{}}
	return r
}

const (
	// tick is how often a Restarter checks the local state of its node, which needs no remote call.
	tick = 250 * time.Millisecond
	// The times between two passes. They grow with the time that a pass takes.
	quickPause   = 25 * time.Millisecond // a report is on its way, within quickFor after the loss
	quickFor     = 15 * time.Second
	busyPause    = 100 * time.Millisecond // a command is about to have its effect
	watchPause   = time.Second            // something outside has to change first
	restingPause = 10 * time.Second       // that has lasted for watchFor
	watchFor     = 2 * time.Minute
	// passTimeout limits one pass.
	passTimeout = 2 * time.Minute
)

// pace is how soon the next pass is needed.
type pace int

const (
	paceNone pace = iota // when State or the heartbeats change
	paceWatch
	paceBusy
)

// Run works until ctx is canceled, or until the current run of the front-end on this node stops.
func (r *Restarter) Run(ctx context.Context) {
	state, _ := r.Cluster.Watch()
	if g := state.Services[r.Service].Grant; g != nil {
		r.grant = *g
	}
	r.started = clock.Now(ctx).Add(-r.Cluster.Now().Sub(StartOrdered(state, r.Service)))
	defer r.querying.Wait()
	defer r.fencer.fencing.Wait()
	ctx, cancel := clock.WithCancel(ctx)
	defer cancel()
	r.running = ctx
	defer r.powerReader().Start(ctx)()
	watching, stopWatching := clock.WithCancel(ctx)
	defer clock.Go(watching, r.crashes.watchCrashes)()
	defer clock.Go(watching, r.lateStarts.watchLateStarts)()
	defer stopWatching()
	var seen string
	var news, next time.Time // of the last change; of the next pass, zero: none
	for {
		state, changed := r.Cluster.Watch()
		if !r.holds(&state) {
			return
		}
		now := clock.Now(ctx)
		if facts := r.localFacts(&state) + r.power.Facts(&state); facts != seen {
			seen = facts
			news, next = now, now
			r.reader.selection.needsAll = false
		}
		if !next.IsZero() && !now.Before(next) {
			next = r.timedPass(ctx, news)
			continue
		}
		wait := tick
		if !next.IsZero() {
			wait = min(wait, next.Sub(now))
		}
		if _, err := clock.Wait(ctx, wait, changed, r.power.Changed()); err != nil {
			return
		}
	}
}

// timedPass runs a pass, and returns when the next one is due, or zero if none is.
func (r *Restarter) timedPass(ctx context.Context, news time.Time) time.Time {
	began := clock.Now(ctx)
	r.busyRest = quickPause // if the pass does not read OpenNebula
	bounded, cancel := clock.WithTimeout(ctx, passTimeout)
	next, err := r.pass(bounded)
	cancel()
	r.logFailure(ctx, err)
	if err != nil {
		next = paceWatch
	}
	now := clock.Now(ctx)
	switch took := now.Sub(began); {
	case next == paceNone:
		return time.Time{}
	case now.Sub(news) > watchFor && next == paceWatch:
		return now.Add(max(restingPause, restFactor*took))
	case now.Sub(news) > watchFor:
		return now.Add(max(watchPause, took))
	case next == paceWatch:
		return now.Add(watchPause)
	case now.Sub(news) > quickFor:
		return now.Add(max(busyPause, r.busyRest))
	}
	return now.Add(r.busyRest)
}

const restFactor = 4

// logFailure logs once that passes fail, until the cause is another one.
func (r *Restarter) logFailure(ctx context.Context, err error) {
	text := ""
	if err != nil && ctx.Err() == nil {
		text = err.Error()
	}
	if text != r.failure && text != "" {
		r.Log.Warn("can't restart the virtual machines of lost hosts now", "service", string(r.Service), "err", err)
	}
	r.failure = text
}

// localFacts returns a string that changes whenever a pass may be needed.
func (r *Restarter) localFacts(s *core.State) string {
	var text strings.Builder
	fmt.Fprint(&text, s.Maintenance.On, s.Services[r.Service].TurnedBack, s.Document.Version)
	key := string(r.Service)
	fmt.Fprint(&text, " ", s.Rows(opennebula.UnconfirmedVMs.Name)[key].Version, s.Rows(opennebula.UnlockedVMs.Name)[key].Version)
	fmt.Fprint(&text, " ", s.Rows(opennebula.StoppedVMs.Name)[key].Version, " ", r.crashes.crashWatch.version())
	fmt.Fprint(&text, " ", s.Rows(opennebula.StartRequests.Name)[key].Version)
	for _, name := range s.NodeNames() {
		fmt.Fprint(&text, " ", s.Nodes[name].State, s.Nodes[name].Standby, s.Machines[name].LastDown())
	}
	guards := s.Rows(opennebula.Guards.Name)
	if len(guards) == 0 {
		return text.String()
	}
	view := r.Cluster.OwnView(*s)
	for _, host := range s.Spec.Hosts {
		if row, has := guards[string(host.Name)]; has {
			fmt.Fprint(&text, " ", row.Version, view.Hosts[host.Name].Live, view.Hosts[host.Name].BootID, s.Machines[host.Name].Proof.At)
		}
	}
	return text.String()
}

// StartOrdered returns when the start of a service's current run was requested. OpenNebula starts after that.
func StartOrdered(state core.State, service core.ServiceName) core.Time {
	g := state.Services[service].Grant
	if g == nil {
		return state.Now
	}
	for _, e := range slices.Backward(state.History) {
		if precedesRun(e.Kind, g) && e.Service == service && e.Epoch == g.Epoch {
			return e.At
		}
	}
	return g.Times.Granted
}

// precedesRun reports whether the current run of a grant began after every event of that kind. Pacemaker starts the
// container again within one grant, and that start has no event.
func precedesRun(kind core.EventKind, g *core.Grant) bool {
	switch kind {
	case core.EventGrant, core.EventRestart, core.EventPromoted:
		return true
	case core.EventFailed:
		// Pacemaker's start may overtake the report of its stop. Without Pacemaker, a failed run may resume.
		return g.Staged && g.Phase != core.PhaseFailed
	}
	return false
}
