package power

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/planned"
	"github.com/keepone-ha/keepone/pkg/planned/internal/daemon"
)

// What a node does by itself while the cluster goes off and comes back. It has no quorum then.

const (
	// followLimit is how long one of the last nodes waits for those before it.
	followLimit = time.Minute
	wakeEvery   = 5 * time.Second
	// wakeLimit ends the attempts to switch the others on, if they never make a quorum.
	wakeLimit = time.Hour
)

// darkness is what a node keeps on its disk before it goes off: after its boot it has no State.
type darkness struct {
	Version int
	Boot    core.BootID
	Stays   bool            // the mains came back before this node went off, so it starts the others
	Nodes   []core.NodeSpec // that went off with it
	Power   *core.PowerSpec `json:",omitempty"` // nil: a start does not wait for a battery
}

func (s *Controller) darkness() (d darkness, kept bool) {
	return d, json.Unmarshal(s.Machine.Kept(), &d) == nil && d.Version == 1
}

func (s *Controller) keep(d darkness) {
	d.Version = 1
	text, err := json.Marshal(d)
	if err == nil {
		err = s.Machine.Keep(text)
	}
	if err != nil {
		s.Log.Warn("this node will not switch the others on after its next boot", "err", err)
	}
}

func (s *Controller) isForced() (forced bool) {
	s.locked(func() { forced = s.forced })
	return forced
}

// goDark switches this node off if State says so for this boot.
func (s *Controller) goDark(ctx context.Context, state *core.State) {
	p := planned.CurrentPower(state)
	sleeps := slices.ContainsFunc(p.Asleep, func(a planned.Evacuation) bool {
		return a.Node == s.Node && a.Step == planned.StepOff && a.Boot == s.Boot
	})
	o := p.Order
	switch d, kept := s.darkness(); {
	case o == nil:
		if s.locked(func() { s.forced = false }); sleeps {
			s.switchOff(ctx)
		}
	case o.Off[s.Node] != s.Boot:
	case o.Step == planned.StepOff && (!kept || d.Boot != s.Boot || !d.Stays):
		s.followOrder(ctx, state, o)
	case !o.Stops(), o.Step == planned.StepOff && len(o.Off) == 1: // the order would wait for another node's boot
		delete(o.Off, s.Node) // it has stayed on
		daemon.Put(ctx, s.Daemon, state, planned.PowerTable, p, core.Event{})
	}
}

func (s *Controller) switchOff(ctx context.Context) {
	s.Log.Info("this node switches itself off")
	if err := s.Machine.ShutDown(ctx, false); err != nil && ctx.Err() == nil {
		s.Log.Error("this node does not switch itself off", "err", err)
		_ = clock.Pause(ctx, wakeEvery)
		return
	}
	_ = clock.Pause(ctx, offLimit) // this daemon ends before that
}

// followOrder waits for this node's turn, and switches it off. The last node stays on if the mains are back: no
// power cut would make any node boot then.
func (s *Controller) followOrder(ctx context.Context, state *core.State, o *planned.Shutdown) {
	d := darkness{Boot: s.Boot}
	if o.By == "" {
		d.Power = state.Spec.Power
	}
	for _, node := range state.Spec.Nodes {
		if _, off := o.Off[node.Name]; off {
			d.Nodes = append(d.Nodes, node)
		}
	}
	s.keep(d)
	turn := slices.Index(o.Last, s.Node)
	for began := clock.Now(ctx); turn >= 0 && clock.Since(ctx, began) < followLimit; {
		view := s.View(*state)
		if !slices.ContainsFunc(slices.Collect(maps.Keys(o.Off)), func(name core.NodeName) bool {
			return slices.Index(o.Last, name) < turn && view.Nodes[name].Live == core.LiveOnline && view.Nodes[name].BootID == o.Off[name]
		}) {
			break
		}
		if clock.Pause(ctx, daemon.PollInterval/4) != nil {
			return
		}
	}
	if now := s.Cluster.State(); !s.isOff(&now) {
		return
	}
	if turn == len(o.Last)-1 && d.Power != nil {
		readings := s.read(ctx, d.Power, nil)
		if d.Stays = !slices.ContainsFunc(readings, func(r reading) bool { return r.State != planned.Mains }); d.Stays {
			s.keep(d)
			return
		}
		s.cutAndReturn(ctx, readings)
	}
	s.switchOff(ctx)
}

// isOff reports whether the order has the nodes switched off.
func (s *Controller) isOff(state *core.State) bool {
	o := planned.CurrentPower(state).Order
	return o != nil && o.Step == planned.StepOff
}

// cutAndReturn has each UPS on battery cut its outlets. So the nodes boot when the mains return, also if that is
// before the battery is empty.
func (s *Controller) cutAndReturn(ctx context.Context, readings []reading) {
	for _, r := range readings {
		if r.spec.User == "" || r.State == planned.Mains {
			continue
		}
		limited, cancel := clock.WithTimeout(ctx, readLimit)
		if err := s.UPSes.CutAndReturn(limited, r.spec); err != nil {
			s.Log.Warn("the UPS will not cut its outlets", "ups", r.Name, "err", err)
		}
		cancel()
	}
}

// Wake switches the other nodes on if this one has booted after an orderly stop, or has stayed on. The leader
// goes on as soon as there is one.
func (s *Controller) Wake(ctx context.Context) {
	var readings []reading
	var began time.Time
	for ; ctx.Err() == nil; _ = clock.Pause(ctx, wakeEvery) {
		state, changed := s.Cluster.Watch()
		d, kept := s.darkness()
		switch {
		case !kept:
			if readings, began = nil, (time.Time{}); !s.isOff(&state) {
				_, _ = clock.Wait(ctx, clock.Ever, changed)
			}
		case s.IsCurrent() && !s.isOff(&state), !began.IsZero() && clock.Since(ctx, began) > wakeLimit:
			if err := s.Machine.Keep(nil); err != nil {
				s.Log.Warn("the note of the orderly stop was not removed", "err", err)
			}
		case d.Boot != s.Boot || d.Stays:
			var names []core.NodeName
			var others []string
			for _, node := range d.Nodes {
				if names = append(names, node.Name); node.Name != s.Node && node.BMC != nil {
					others = append(others, string(node.Name))
				}
			}
			if readings = s.read(ctx, d.Power, readings); s.isForced() || uncharged(d.Power, readings, names) == "" {
				began = cmp.Or(began, clock.Now(ctx))
				s.switchOn(ctx, others, d.Nodes)
			}
		}
	}
}
