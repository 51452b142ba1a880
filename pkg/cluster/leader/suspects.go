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

// signsEvery is how often Ceph and corosync are asked about a silent node.
const signsEvery = 2 * time.Second

// question is what is asked about a silent node. Ceph may take long to answer, and the BMC must not
// wait for it.
type question struct {
	node  core.NodeName
	signs bool // else its power
}

// questions are those without an answer. There is at most one of a kind for each node. One of an
// earlier term counts too, and the next term does not wait for it.
type questions struct {
	mu   sync.Mutex
	busy map[question]func() // waits until it has ended
	late map[core.NodeName]lateReading
}

// begin runs ask unless the question is being asked.
func (q *questions) begin(ctx context.Context, what question, ask func(context.Context)) {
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

// join waits until no question is being asked.
func (q *questions) join() {
	q.mu.Lock()
	waits := slices.Collect(maps.Values(q.busy))
	q.mu.Unlock()
	for _, wait := range waits {
		wait()
	}
}

// askAboutSuspects reads the power of silent and late nodes, and looks for other signs of silent
// ones. It orders nothing.
func (l *Leader) askAboutSuspects(ctx context.Context, state core.State) {
	l.askAboutLateNodes(ctx, state)
	suspects := l.cfg.Observer.Suspects(state, l.cfg.BootTime())
	for _, name := range state.NodeNames() { // not in the order of the map: equal seeds give equal runs
		boot, suspect := suspects[name]
		if !suspect || state.Nodes[name].State == core.NodeFenced {
			continue
		}
		l.asking.begin(ctx, question{node: name}, func(ctx context.Context) { l.readPower(ctx, state, name, boot) })
		if l.cfg.Signs != nil {
			l.asking.begin(ctx, question{node: name, signs: true}, func(ctx context.Context) { l.readSigns(ctx, state, name) })
		}
	}
}

func (l *Leader) readSigns(ctx context.Context, state core.State, name core.NodeName) {
	began := l.cfg.BootTime()
	volumes, corosync := l.cfg.Signs(ctx, state, name)
	l.cfg.Observer.AddSigns(name, began, func(s *core.SignsOfLife) { s.Watches, s.Corosync = volumes, corosync })
	_ = clock.Pause(ctx, signsEvery)
}

// readPower asks the BMC of a silent node. Only off, read twice, is a proof (I3).
func (l *Leader) readPower(ctx context.Context, state core.State, name core.NodeName, boot core.BootID) {
	began := l.cfg.BootTime()
	bounded, cancel := clock.WithTimeout(ctx, observe.ReadLimit)
	defer cancel()
	proof, err := l.cfg.BMCs.ReadOff(bounded, name, state.Spec.Timing.OffReadings)
	if err == nil {
		proof.BootID, proof.By, proof.At = boot, string(l.cfg.Self), l.cfg.Replica.Now()
		l.cfg.Observer.ReadOff(name, began, proof)
	} else {
		l.cfg.Log.Debug("read power of a silent node", "node", string(name), "err", err)
	}
	l.cfg.Observer.AddSigns(name, began, func(s *core.SignsOfLife) { s.Power = describePower(err) })
	_ = clock.Pause(ctx, observe.ReadInterval)
}

// describePower returns what a BMC answered, for operators.
func describePower(err error) string {
	switch {
	case err == nil:
		return "off"
	case errors.Is(err, fence.ErrOn):
		return "on"
	case errors.Is(err, fence.ErrNoBMC):
		return ""
	}
	return "nothing (" + err.Error() + ")"
}
