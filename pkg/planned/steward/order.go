package steward

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/operate/requests"
	"github.com/keepone-ha/keepone/pkg/planned"
)

// The limits of the steps of an order. Those on the way down race the battery. After its limit a step is
// noted, and the next one begins.
const (
	holdLimit      = 20 * time.Second
	defaultGuests  = 2 * time.Minute  // without [power]
	cutGuestsLimit = 20 * time.Second // for those that have not shut down
	stopSlack      = 30 * time.Second // beside a service's stop_limit, to write back and release its volume
	flagLimit      = 15 * time.Second
	// messageTime lets the leader send the message about a low battery.
	messageTime = 10 * time.Second
	offLimit    = 5 * time.Minute // for nodes that stay on
	startLimit  = 10 * time.Minute
)

// stepsAfter has the step that follows each one.
var stepsAfter = map[planned.Step]planned.Step{
	planned.StepHold: planned.StepStopGuests, planned.StepStopGuests: planned.StepStopServices, planned.StepStopServices: planned.StepFlag,
	planned.StepFlag: planned.StepOff, planned.StepOff: planned.StepCharge, planned.StepCharge: planned.StepWake, planned.StepWake: planned.StepCeph,
	planned.StepCeph: planned.StepServices, planned.StepServices: planned.StepStartGuests,
}

func (s *Steward) turn(o *planned.Order, to planned.Step) {
	o.Step, o.Since, o.Waits = to, s.Cluster.Now(), ""
}

// leadOrder works on the step of the order, and ends it if it is done or late.
func (s *Steward) leadOrder(ctx context.Context, state *core.State, view core.View, p *planned.Power, e *core.Event) {
	o := p.Order
	if noteChanges(state, o) { // that is committed first
		return
	}
	waits, limit := s.orderStep(ctx, state, view, o)
	if waits != "" && s.Cluster.Now().Sub(o.Since) < limit {
		o.Waits = waits
		return
	}
	if waits != "" && o.Step != planned.StepOff {
		o.Notes = append(o.Notes, fmt.Sprintf("The step %s %s: %s", o.Step, planned.Late, waits))
	}
	switch next := stepsAfter[o.Step]; {
	case next == "":
		p.Order, p.Last = nil, endOf(o, clock.Now(ctx))
		if e.Reason = p.Last; o.By == "" {
			e.Phases = &core.Phases{Detect: max(time.Second, clock.Since(ctx, o.Began))}
		}
	case next == planned.StepOff && o.Drill:
		s.turn(o, planned.StepCeph)
	case next == planned.StepOff:
		s.chooseBoots(state, view, o)
		s.turn(o, next)
	default:
		s.turn(o, next)
	}
}

// endOf returns the report of an order that has ended.
func endOf(o *planned.Order, now time.Time) string {
	what, guests := "the cluster runs again: it was dark", 0
	if o.Drill {
		what = "the drill of the orderly stop is complete: the cluster was stopped"
	}
	for _, ids := range o.Guests {
		guests += len(ids)
	}
	text := fmt.Sprintf("%s for %s, from %s", what, terminal.Duration(now.Sub(o.Began).Seconds()), o.Began.Local().Format("2 Jan 15:04 MST"))
	if guests > 0 {
		text += fmt.Sprintf(". Virtual machines that keepone had stopped: %d", guests)
	}
	return strings.Join(append([]string{text}, o.Notes...), ". ")
}

// noteChanges adds what the step is about to change, and reports whether that was new.
func noteChanges(state *core.State, o *planned.Order) bool {
	services := len(o.Services)
	if o.Step == planned.StepStopServices {
		for _, spec := range state.Spec.Services {
			if !state.Services[spec.Name].Stopped && !slices.Contains(o.Services, spec.Name) {
				o.Services = append(o.Services, spec.Name)
			}
		}
	}
	if o.Stops() && !state.Maintenance.On && !o.Maintenance {
		o.Maintenance = true
		return true
	}
	return len(o.Services) > services
}

// orderStep returns what the step waits for, or "", and its limit.
func (s *Steward) orderStep(ctx context.Context, state *core.State, view core.View, o *planned.Order) (string, time.Duration) {
	held := ""
	if o.Stops() && !state.Maintenance.On { // also if it has ended meanwhile
		held = reasonOf(s.ask(ctx, powerActor, op.Request{Kind: core.RequestMaintenance, For: core.MaxMaintenance}))
	}
	switch o.Step {
	case planned.StepHold:
		return held, holdLimit
	case planned.StepStopGuests:
		return s.stopGuests(ctx, state, view, o)
	case planned.StepStopServices:
		return s.stopServices(ctx, state, view)
	case planned.StepFlag:
		return s.flagAll(ctx, state, o), flagLimit
	case planned.StepOff:
		if len(o.Off) == 0 || anyHasBooted(state, view, o) {
			return "", 0
		}
		return "the order is given", offLimit
	case planned.StepCharge:
		if o.Force || s.isForced() || o.By != "" {
			return "", 0
		}
		return uncharged(state.Spec.Power, s.newest(), state.NodeNames()), clock.Ever
	case planned.StepWake:
		return s.wakeAll(ctx, state, view, o), startLimit
	case planned.StepCeph:
		return s.awaitCeph(ctx, state, o), startLimit
	case planned.StepServices:
		return s.startServices(ctx, state, o), startLimit
	}
	return s.switchGuests(ctx, state, view, o, opennebula.Start), startLimit
}

// anyHasBooted reports whether a node has booted since the order listed it. The listed boot may be so new that it is not
// committed yet.
func anyHasBooted(state *core.State, view core.View, o *planned.Order) bool {
	for name, boot := range o.Off {
		if state.Nodes[name].BootID != boot && view.Nodes[name].BootID != boot {
			return true
		}
	}
	return false
}

// stopGuests first notes which virtual machines run. Each look adds those that were started meanwhile.
func (s *Steward) stopGuests(ctx context.Context, state *core.State, view core.View, o *planned.Order) (string, time.Duration) {
	limit, action := defaultGuests, opennebula.ShutDown
	if state.Spec.Power != nil {
		limit = state.Spec.Power.GuestsLimit
	}
	if s.Cluster.Now().Sub(o.Since) > limit {
		action = opennebula.CutOff
	}
	for _, service := range frontEnds(state) {
		if !runsOnline(state, view, service) {
			continue
		}
		running, err := call[[]int](ctx, s, opennebula.MethodSwitchGuests, opennebula.SwitchGuests{Service: service, Action: opennebula.ListRunning})
		all := slices.Compact(slices.Sorted(slices.Values(append(running, o.Guests[service]...))))
		if err == nil && len(all) > len(o.Guests[service]) {
			if o.Guests == nil {
				o.Guests = map[core.ServiceName][]int{}
			}
			o.Guests[service] = all
			err = fmt.Errorf("%d run", len(running))
		}
		if err != nil {
			return reasonOf(err), limit + cutGuestsLimit
		}
	}
	return s.switchGuests(ctx, state, view, o, action), limit + cutGuestsLimit
}

func runsOnline(state *core.State, view core.View, service core.ServiceName) bool {
	g := state.Services[service].Grant
	return g != nil && g.Phase == core.PhaseRunning && view.Nodes[g.Node].Live != core.LiveDown
}

// switchGuests gives one round of orders. On the way down it does not wait for a front-end that is lost.
func (s *Steward) switchGuests(ctx context.Context, state *core.State, view core.View, o *planned.Order, action string) string {
	waits := ""
	for _, service := range frontEnds(state) {
		if len(o.Guests[service]) == 0 || o.Stops() && !runsOnline(state, view, service) {
			continue
		}
		round := opennebula.SwitchGuests{Service: service, Action: action, VMs: o.Guests[service], Basis: powerRowOf(state)}
		open, err := call[[]int](ctx, s, opennebula.MethodSwitchGuests, round)
		waits = cmp.Or(waits, reasonOf(err))
		if len(open) > 0 {
			// The list only improves the text, so an error is ignored.
			locked, _ := call[[]int](ctx, s, opennebula.MethodSwitchGuests, opennebula.SwitchGuests{Service: service, Action: opennebula.ListLocked, VMs: open})
			waits = unswitchedText(open, locked, action)
		}
	}
	return waits
}

func powerRowOf(state *core.State) opennebula.RowVersion {
	name := planned.PowerTable.Name
	return opennebula.RowVersion{Table: name, Key: planned.Key, Version: state.Rows(name)[planned.Key].Version}
}

// unswitchedText names one of the VMs that are not switched yet. A locked one comes first, because it needs an operator.
func unswitchedText(open, locked []int, action string) string {
	if len(locked) == 0 {
		return leftText(len(open), fmt.Sprintf("VM %d", open[0]))
	}
	refused := "shut it down"
	if action == opennebula.Start {
		refused = "start it"
	}
	return leftText(len(open), fmt.Sprintf("VM %d: it is locked, so OpenNebula refuses to %s without `onevm unlock %[1]d`", locked[0], refused))
}

// stopServices waits until each volume is released. A holder that hangs writes nothing, and is not waited for.
func (s *Steward) stopServices(ctx context.Context, state *core.State, view core.View) (waits string, limit time.Duration) {
	for _, spec := range state.Spec.Services {
		svc := state.Services[spec.Name]
		if limit = max(limit, spec.StopLimit+stopSlack); !svc.Stopped {
			waits = cmp.Or(reasonOf(s.ask(ctx, powerActor, op.Request{Kind: core.RequestStop, Service: spec.Name})), string(spec.Name)+" stops")
		} else if g := svc.Grant; g != nil && view.Nodes[g.Node].BootID == g.BootID && view.Nodes[g.Node].Silent < deadAfter {
			waits = string(spec.Name) + " stops"
		}
	}
	return waits, limit
}

func (s *Steward) flagAll(ctx context.Context, state *core.State, o *planned.Order) string {
	health, err := s.cephOf(ctx, state, state.NodeNames()...)
	if all := slices.Compact(slices.Sorted(slices.Values(append(health.Unflagged, o.NoOut...)))); len(all) > len(o.NoOut) {
		o.NoOut = all // that is committed first
		return "it is noted"
	}
	if err == nil {
		err = s.setNoOut(ctx, health.Unflagged, true)
	}
	if err == nil && len(state.Spec.Notify) > 0 && o.By == "" && clock.Since(ctx, o.Began) < messageTime {
		return "the message is being sent"
	}
	return reasonOf(err)
}

// chooseBoots lists the nodes that go off. The last holders and the leader follow the others.
func (s *Steward) chooseBoots(state *core.State, view core.View, o *planned.Order) {
	earlier := o.Off
	o.Off, o.Last = map[core.NodeName]core.BootID{}, nil
	for _, name := range state.NodeNames() {
		if view.Nodes[name].Live != core.LiveOnline {
			if _, wasSwitchedOff := earlier[name]; wasSwitchedOff { // the stop is repeated, and the start has to switch it on
				o.Off[name] = state.Nodes[name].BootID
			}
			continue
		}
		o.Off[name] = view.Nodes[name].BootID
		if name != s.Node && slices.ContainsFunc(o.Services, func(svc core.ServiceName) bool { return state.Services[svc].LastHolder == name }) {
			o.Last = append(o.Last, name)
		}
	}
	o.Last = append(o.Last, s.Node)
}

// wakeAll switches on the nodes that the order has switched off. One that has stayed on takes itself off the list.
func (s *Steward) wakeAll(ctx context.Context, state *core.State, view core.View, o *planned.Order) string {
	var missing []string
	for _, name := range state.NodeNames() {
		if boot, off := o.Off[name]; off && (!isOnline(state, view, name) || state.Nodes[name].BootID == boot) {
			missing = append(missing, string(name))
		}
	}
	s.switchOn(ctx, missing, nil)
	if len(missing) == 0 {
		return ""
	}
	return "waiting for " + terminal.Names(missing, "and")
}

// switchOn switches nodes on at the same time. Failures are only logged: a BMC may still be booting.
func (s *Steward) switchOn(ctx context.Context, nodes []string, known []core.NodeSpec) {
	var calls clock.Group
	for _, name := range nodes {
		calls.Go(ctx, func(ctx context.Context) {
			if err := s.PowerOn(ctx, core.NodeName(name), known); err != nil && ctx.Err() == nil {
				s.Log.Debug("a node was not switched on", "node", name, "err", err)
			}
		})
	}
	calls.Wait()
}

// awaitCeph waits for the OSDs that the order has stopped, on nodes that are back. The services need not wait
// for more: their start waits for Ceph itself.
func (s *Steward) awaitCeph(ctx context.Context, state *core.State, o *planned.Order) string {
	health, err := s.cephOf(ctx, state)
	down := slices.DeleteFunc(health.OSDsDown, func(id string) bool { return !slices.Contains(o.NoOut, id) })
	if err == nil && len(down) > 0 && s.Cluster.Now().Sub(o.Since) < startLimit/4 {
		return "osd." + down[0] + " is down"
	}
	if err == nil {
		err = s.setNoOut(ctx, o.NoOut, false)
	}
	if err != nil {
		return reasonOf(err) + map[bool]string{true: ". osd." + strings.Join(o.NoOut, " osd.") + " may still have the flag noout"}[len(o.NoOut) > 0]
	}
	o.NoOut = nil
	return ""
}

func (s *Steward) startServices(ctx context.Context, state *core.State, o *planned.Order) string {
	if state.Maintenance.On && !o.Maintenance && len(o.Services) > 0 {
		if s.Cluster.Now().Sub(o.Since) > startLimit/2 { // this wait ends with that mode, and not with the step's limit
			s.turn(o, o.Step)
		}
		return "an operator's maintenance mode is on"
	}
	if state.Maintenance.On && o.Maintenance {
		return cmp.Or(reasonOf(s.ask(ctx, powerActor, op.Request{Kind: core.RequestMaintenanceOff})), "maintenance mode ends")
	}
	o.Maintenance = false
	for len(o.Services) > 0 { // each is started once, so that an operator can stop it again
		if name := o.Services[0]; state.Spec.Service(name) != nil && state.Services[name].Stopped {
			return cmp.Or(reasonOf(s.ask(ctx, powerActor, op.Request{Kind: core.RequestStart, Service: name})), requests.WhereIs(*state, name))
		}
		o.Services = o.Services[1:]
	}
	return notRunning(state)
}
