package power

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/requests"
	"github.com/keepone-ha/keepone/pkg/planned"
	"github.com/keepone-ha/keepone/pkg/planned/internal/daemon"
	"github.com/keepone-ha/keepone/pkg/planned/internal/evacuation"
)

const (
	// starvingLimit is how long a node whose battery is low may take to leave, before the whole cluster stops.
	starvingLimit = time.Minute
	// sleepLimit is for each step of a node that only saves the battery.
	sleepLimit = 10 * time.Minute
	// longestSleep is how long the loss of a sleeping node is muted.
	longestSleep = 7 * 24 * time.Hour
	powerActor   = "keepone's power plan"
)

// leadPower takes the next step of the order, or of the nodes that sleep. The row keeps a UPS only while it
// has no mains.
func (s *Controller) leadPower(ctx context.Context, state *core.State) {
	view, readings := s.View(*state), s.newest()
	if !s.Leads() || !view.Settled || state.Spec.Power != nil && len(readings) != len(state.Spec.Power.UPSes) {
		return
	}
	if state.Spec.Power == nil {
		readings = nil
	}
	p, e := planned.CurrentPower(state), core.Event{Kind: core.EventPower}
	changed, reason := noteSources(&p, readings, s.Cluster.Now())
	starving := slices.DeleteFunc(state.NodeNames(), func(name core.NodeName) bool {
		return supplyOf(state.Spec.Power, p.UPSes, name).State != planned.Low || view.Nodes[name].Live != core.LiveOnline
	})
	switch e.Reason = reason; {
	case changed:
	case p.Order.Stops() && p.Order.By == "" && p.Order.Step != planned.StepOff && len(starving) == 0 && !anyLow(p):
		s.turn(p.Order, planned.StepCharge)
		e.Reason = core.PowerIsBack + ": the stop is taken back"
	case len(starving) > 0 && (!p.Order.Stops() || p.Order.Drill) && (p.Order != nil || !s.canSpare(ctx, state, view, p, starving)):
		if p.Order == nil {
			p.Order = &planned.Shutdown{Began: clock.Now(ctx).UTC()}
		}
		p.Order.By, p.Order.Drill, p.Order.Force, p.Order.Notes = "", false, false, nil
		s.turn(p.Order, planned.StepHold)
		e.Reason = core.BatteryIsLow + ": the cluster stops in order, and starts again when the power is back"
	case p.Order != nil:
		s.leadOrder(ctx, state, view, &p, &e)
	default:
		e.Reason, e.Node = s.leadSleep(ctx, state, view, &p, starving)
	}
	if _, has := planned.PowerTable.Get(state, planned.Key); has || changed {
		daemon.Put(ctx, s.Daemon, state, planned.PowerTable, p, e)
	}
}

// lowSince returns when the newest battery became low.
func lowSince(p planned.Power) (since core.Time) {
	for _, source := range p.UPSes {
		since = max(since, source.Low)
	}
	return since
}

func anyLow(p planned.Power) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(p.UPSes)), func(s planned.Source) bool { return s.State == planned.Low })
}

// canSpare reports whether the cluster can go on without the nodes whose batteries are low.
func (s *Controller) canSpare(ctx context.Context, state *core.State, view core.View, p planned.Power, starving []core.NodeName) bool {
	leaving := 0
	for _, a := range p.Asleep {
		if !slices.Contains(starving, a.Node) {
			continue
		}
		if leaving++; a.Step == planned.StepWake || s.Cluster.Now().Sub(max(a.Since, lowSince(p))) > starvingLimit {
			return false
		}
	}
	return leaving == len(starving) || !state.Maintenance.On && s.whyAwake(ctx, state, view, p, starving) == ""
}

// whyAwake returns why the cluster needs some nodes, or "".
func (s *Controller) whyAwake(ctx context.Context, state *core.State, view core.View, p planned.Power, nodes []core.NodeName) string {
	away := slices.Clone(nodes)
	for _, a := range p.Asleep {
		away = append(away, a.Node)
	}
	for _, spec := range state.Spec.Services {
		svc := state.Services[spec.Name]
		others, _ := core.Candidates(*state, view, s.Cluster.Now(), spec.Name, "")
		stays := func(name core.NodeName) bool { return !slices.Contains(away, name) }
		if !svc.Stopped && svc.Epoch > 0 && (svc.Grant == nil || !stays(svc.Grant.Node)) && !slices.ContainsFunc(others, stays) {
			return "no other node could run " + string(spec.Name)
		}
	}
	return s.WhyNeeded(ctx, state, view, away)
}

// leadSleep sends one more node to sleep, or takes the next step of each one. It returns an event.
func (s *Controller) leadSleep(ctx context.Context, state *core.State, view core.View, p *planned.Power, starving []core.NodeName) (string, core.NodeName) {
	if node := s.nextSleeper(ctx, state, view, *p, starving); node != "" {
		a := planned.Evacuation{Node: node, Step: planned.StepFlag, Since: s.Cluster.Now()}
		if evacuation.Prepare(ctx, s.Daemon, state, &a) == "" {
			p.Asleep = append(p.Asleep, a)
			return fmt.Sprintf("%s goes to sleep to save the battery", node), node
		}
	}
	for i := range p.Asleep {
		a := &p.Asleep[i]
		if a.Waits = s.sleepStep(ctx, state, view, p, a); a.Step == "" {
			node := a.Node
			s.ExpectLoss(ctx, node, 0)
			p.Asleep = slices.Delete(p.Asleep, i, i+1)
			return fmt.Sprintf("%s is in use again", node), node
		}
	}
	return "", ""
}

// nextSleeper returns a node whose battery is low, or else the first one of shed that the cluster can spare.
func (s *Controller) nextSleeper(ctx context.Context, state *core.State, view core.View, p planned.Power, starving []core.NodeName) core.NodeName {
	sleeps := func(name core.NodeName) bool {
		return slices.ContainsFunc(p.Asleep, func(a planned.Evacuation) bool { return a.Node == name })
	}
	if at := slices.IndexFunc(starving, func(name core.NodeName) bool { return !sleeps(name) }); at >= 0 {
		return starving[at]
	}
	busy := slices.ContainsFunc(p.Asleep, func(a planned.Evacuation) bool { return a.Step != planned.StepAsleep })
	if state.Spec.Power == nil || busy || state.Maintenance.On || lostAwake(state, p) {
		return ""
	}
	for _, name := range state.Spec.Power.Shed {
		source := supplyOf(state.Spec.Power, p.UPSes, name)
		due := source.State != planned.Mains && s.Cluster.Now().Sub(source.Since) >= state.Spec.Power.ShedAfter
		rolled := planned.CurrentRoll(state).Active() && planned.CurrentRoll(state).Node == name
		if due && !sleeps(name) && !rolled && !slices.Contains(p.Awake, name) && daemon.IsOnline(state, view, name) && len(requests.HeldBy(*state, name)) == 0 &&
			s.whyAwake(ctx, state, view, p, []core.NodeName{name}) == "" {
			return name
		}
	}
	return ""
}

// lostAwake reports whether a node is lost that does not sleep. Then the cluster needs the others.
func lostAwake(state *core.State, p planned.Power) bool {
	return slices.ContainsFunc(state.NodeNames(), func(name core.NodeName) bool {
		lost := state.Nodes[name].State == core.NodeDown || state.Nodes[name].State == core.NodeFenced
		return lost && !slices.ContainsFunc(p.Asleep, func(a planned.Evacuation) bool { return a.Node == name })
	})
}

// sleepStep works on the step of one node, and returns what it waits for. After the last step Step is empty.
func (s *Controller) sleepStep(ctx context.Context, state *core.State, view core.View, p *planned.Power, a *planned.Evacuation) string {
	now, supply := s.Cluster.Now(), supplyOf(state.Spec.Power, p.UPSes, a.Node).State
	node, member := state.Nodes[a.Node]
	wanted := supply == planned.Mains || supply == planned.Battery && lostAwake(state, *p)
	switch a.Step {
	case planned.StepFlag, planned.StepGuests, planned.StepDrain:
		if late := now.Sub(a.Since) > sleepLimit; wanted || late || !member {
			p.Awake = append(p.Awake, a.Node)
			evacuation.Advance(a, planned.StepWake, now)
			return ""
		}
		s.ExpectLoss(ctx, a.Node, longestSleep)
		waits := evacuation.Leave(ctx, s.Daemon, state, *a, powerActor)
		if waits == "" && a.Step == planned.StepDrain {
			waits = s.whyAwake(ctx, state, view, *p, nil)
		}
		if waits == "" {
			evacuation.Advance(a, cmp.Or(evacuation.NextStep[a.Step], planned.StepOff), now)
			a.Boot = node.BootID
		}
		return waits
	case planned.StepOff:
		if node.BootID != a.Boot || view.Nodes[a.Node].Live == core.LiveDown || now.Sub(a.Since) > sleepLimit {
			evacuation.Advance(a, planned.StepAsleep, now)
		}
		return ""
	case planned.StepAsleep:
		waits := uncharged(state.Spec.Power, s.newest(), []core.NodeName{a.Node})
		if booted := daemon.IsOnline(state, view, a.Node); wanted && (waits == "" || lostAwake(state, *p)) || booted || !member {
			p.Awake = append(p.Awake, a.Node) // perhaps an operator has switched it on
			evacuation.Advance(a, planned.StepWake, now)
		}
		return map[bool]string{true: waits}[supply == planned.Mains]
	}
	return s.wakeStep(ctx, state, view, a)
}

// wakeStep switches a node on, and undoes its leaving. The loss of a node that does not come back is reported.
func (s *Controller) wakeStep(ctx context.Context, state *core.State, view core.View, a *planned.Evacuation) string {
	_, member := state.Nodes[a.Node]
	isAwaited := member && s.Cluster.Now().Sub(a.Since) <= sleepLimit
	if isAwaited {
		if !daemon.IsOnline(state, view, a.Node) {
			return cmp.Or(daemon.Reason(s.PowerOn(ctx, a.Node, nil)), "it boots")
		}
		if health, err := s.CephHealth(ctx, state); err == nil && slices.ContainsFunc(a.NoOut, func(id string) bool { return slices.Contains(health.OSDsDown, id) }) {
			return "its OSDs start"
		}
	}
	waits := evacuation.Undo(ctx, s.Daemon, state, a, powerActor)
	if waits == "" && isAwaited {
		waits = evacuation.ReturnHost(ctx, s.Daemon, state, a.Node) // a failover may have interrupted the undrain
	}
	if waits == "" {
		a.Step = ""
	}
	return waits
}
