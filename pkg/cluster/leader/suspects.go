package leader

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/cluster/observe"
	"github.com/keepone-ha/keepone/pkg/core"
)

// signsEvery is how often Ceph and corosync are queried about a silent node.
const signsEvery = 2 * time.Second

// query identifies a query about a silent node. The BMC and the other signs of life are separate queries, because
// Ceph may take long to respond and must not delay the reading of the BMC.
type query struct {
	node core.NodeName
	kind queryKind
}

type queryKind int

const (
	powerQuery queryKind = iota
	signsQuery
	impactQuery
)

// queries tracks the running queries. There is at most one of each kind for each node. A query of an
// earlier term counts too, and the next term does not wait for it.
type queries struct {
	mu   sync.Mutex
	busy map[query]func() // waits until it has ended
	late map[core.NodeName]lateReading
}

// begin starts the query in the background, unless it is running already.
func (q *queries) begin(ctx context.Context, what query, ask func(context.Context)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if _, busy := q.busy[what]; busy {
		return
	}
	q.busy[what] = clock.Go(ctx, func(ctx context.Context) {
		ask(ctx)
		q.mu.Lock()
		defer q.mu.Unlock()
		delete(q.busy, what)
	})
}

// join waits until all running queries have returned.
func (q *queries) join() {
	q.mu.Lock()
	waits := slices.Collect(maps.Values(q.busy))
	q.mu.Unlock()
	for _, wait := range waits {
		wait()
	}
}

// querySuspects starts reading the BMCs of silent and late nodes, and querying other signs of life of silent
// ones. It sends no power command.
func (l *Leader) querySuspects(ctx context.Context, state core.State) {
	l.queryLateNodes(ctx, state)
	suspects := l.cfg.Observer.Suspects(state, l.cfg.BootTime())
	for _, name := range state.NodeNames() { // not in the order of the map: equal seeds give equal runs
		boot, suspect := suspects[name]
		fenced := state.Nodes[name].State == core.NodeFenced
		if !suspect || (fenced && state.Refutation(core.View{}, name) == core.NotRefuted) {
			continue
		}
		if !l.usesFenceDevices(state, name) {
			l.queries.begin(ctx, query{node: name, kind: powerQuery}, func(ctx context.Context) { l.readPower(ctx, state, name, boot) })
		}
		if l.cfg.Signs != nil && !fenced {
			l.queries.begin(ctx, query{node: name, kind: signsQuery}, func(ctx context.Context) { l.readSigns(ctx, state, name) })
		}
	}
}

// usesFenceDevices reports whether this node is powering a node off through fence devices. They take one call at a
// time, and slow ones need all of the attempt's time. The attempt reads the power itself.
func (l *Leader) usesFenceDevices(state core.State, name core.NodeName) bool {
	spec := state.Spec.Node(name)
	if spec == nil || spec.BMC == nil || len(spec.BMC.Devices) == 0 {
		return false
	}
	return slices.ContainsFunc(state.Fences, func(f core.Fence) bool {
		isRunningHere := f.State == core.FenceRequested && f.Executor == l.cfg.Self
		return f.Node == name && f.MayPowerOff && isRunningHere
	})
}

func (l *Leader) readSigns(ctx context.Context, state core.State, name core.NodeName) {
	began := l.cfg.BootTime()
	volumes, corosync := l.cfg.Signs(ctx, state, name)
	l.cfg.Observer.AddSigns(name, began, func(s *core.SignsOfLife) { s.Watches, s.Corosync = volumes, corosync })
	_ = clock.Pause(ctx, signsEvery)
}

// impactEvery is the pause between two queries of a machine's impact, each of which reads the locks of all disks.
const impactEvery = 10 * time.Second

// queryImpacts starts querying Ceph about each machine whose power-off waits for that.
func (l *Leader) queryImpacts(ctx context.Context, state core.State, view core.View) {
	for _, f := range state.Fences {
		if f.Open() && core.NeedsImpact(&state, view, l.cfg.Replica.Now(), f) {
			l.queries.begin(ctx, query{node: f.Node, kind: impactQuery}, func(ctx context.Context) { l.readImpact(ctx, state, f.Node) })
		}
	}
}

func (l *Leader) readImpact(ctx context.Context, state core.State, name core.NodeName) {
	began := l.cfg.BootTime()
	var impact core.Impact
	if l.cfg.Impact != nil {
		impact = l.cfg.Impact(ctx, state, name)
	}
	at := l.cfg.Replica.Now()
	if state.Spec.Host(name) != nil {
		l.cfg.Observer.AddHostImpact(name, impact, at)
	} else {
		l.cfg.Observer.AddSigns(name, began, func(s *core.SignsOfLife) { s.Impact, s.ImpactAt = &impact, at })
	}
	_ = clock.Pause(ctx, impactEvery)
}

// readPower reads the BMC of a silent node, with the full timeout of its devices.
func (l *Leader) readPower(ctx context.Context, state core.State, name core.NodeName, boot core.BootID) {
	began := l.cfg.BootTime()
	bounded, cancel := clock.WithTimeout(ctx, state.Spec.ReadTimeout(name))
	defer cancel()
	err := l.readOff(bounded, state, name, boot)
	if ctx.Err() == nil { // otherwise the term has ended, and the BMC has not failed
		l.cfg.Observer.AddSigns(name, began, func(s *core.SignsOfLife) { s.Power = describePower(err) })
	}
	_ = clock.Pause(ctx, observe.ReadInterval)
}

// readOff passes a reading to the observer, and returns why it is no proof. Only off, read twice, is a proof (I3).
func (l *Leader) readOff(ctx context.Context, state core.State, name core.NodeName, boot core.BootID) error {
	began := l.cfg.BootTime()
	proof, err := l.cfg.BMCs.ReadOff(ctx, name, state.Spec.Timing.OffReadings)
	if errors.Is(err, fence.ErrOn) {
		l.cfg.Observer.ReadOn(name) // I3: an earlier reading of off may not have been committed
	}
	if err != nil {
		l.cfg.Log.Debug("read power of a silent node", "node", string(name), "err", err)
		return err
	}
	proof.BootID = boot
	proof.By = string(l.cfg.Self)
	proof.At = l.cfg.Replica.Now()
	l.cfg.Observer.ReadOff(name, began, proof)
	return nil
}

// describePower returns the result of a reading, for operators.
func describePower(err error) string {
	switch {
	case err == nil:
		return "off"
	case errors.Is(err, fence.ErrOn):
		return core.PowerReadsOn
	case errors.Is(err, fence.ErrNoBMC):
		return ""
	}
	return "nothing (" + err.Error() + ")"
}
