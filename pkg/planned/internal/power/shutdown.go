package power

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
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/operate/requests"
	"github.com/keepone-ha/keepone/pkg/planned"
	"github.com/keepone-ha/keepone/pkg/planned/internal/daemon"
	"github.com/keepone-ha/keepone/pkg/planned/internal/step"
)

// The limits of the steps of an order. Those on the way down race the battery. After its limit a step is
// noted, and the next one begins.
const (
	holdLimit = 20 * time.Second
	stopSlack = 30 * time.Second // beside a service's stop_limit, to write back and release its volume
	flagLimit = 15 * time.Second
	// messageTime lets the leader send the message about a low battery.
	messageTime = 10 * time.Second
	offLimit    = 5 * time.Minute // for nodes that stay on
	startLimit  = 10 * time.Minute
)

func (s *Controller) turn(o *planned.Shutdown, to planned.Step) {
	o.Step, o.Since, o.Waits = to, s.Cluster.Now(), ""
}

// leadOrder works on the step of the order, and ends it if it is done or late.
func (s *Controller) leadOrder(ctx context.Context, state *core.State, view core.View, p *planned.Power, e *core.Event) {
	o := p.Order
	if noteChanges(state, o) { // that is committed first
		return
	}
	at := slices.IndexFunc(shutdownSteps, func(known shutdownStep) bool { return known.name == o.Step })
	if at < 0 {
		return
	}
	p0 := poll{state: state, view: view, shutdown: o, elapsed: s.Cluster.Now().Sub(o.Since)}
	if o.Stops() && !state.Maintenance.On { // also if it has ended meanwhile
		p0.holdErr = s.Request(ctx, powerActor, op.Request{Kind: core.RequestMaintenance, For: core.MaxMaintenance})
	}
	waits, limit := shutdownSteps[at].run(s, ctx, p0).Reason, shutdownSteps[at].timeout(state)
	var next planned.Step
	if at+1 < len(shutdownSteps) {
		next = shutdownSteps[at+1].name
	}
	if waits != "" && s.Cluster.Now().Sub(o.Since) < limit {
		o.Waits = waits
		return
	}
	if waits != "" && o.Step != planned.StepOff {
		o.Notes = append(o.Notes, fmt.Sprintf("The step %s %s: %s", o.Step, planned.Late, waits))
	}
	switch {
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
func endOf(o *planned.Shutdown, now time.Time) string {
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
func noteChanges(state *core.State, o *planned.Shutdown) bool {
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

// anyHasBooted reports whether a node has booted since the order listed it. The listed boot may be so new that it is not
// committed yet.
func anyHasBooted(state *core.State, view core.View, o *planned.Shutdown) bool {
	for name, boot := range o.Off {
		if state.Nodes[name].BootID != boot && view.Nodes[name].BootID != boot {
			return true
		}
	}
	return false
}

// stopServices waits until each volume is released. A holder that hangs writes nothing, and is not waited for.
func (s *Controller) stopServices(ctx context.Context, state *core.State, view core.View) (waits string, limit time.Duration) {
	for _, spec := range state.Spec.Services {
		svc := state.Services[spec.Name]
		if limit = max(limit, spec.StopLimit+stopSlack); !svc.Stopped {
			waits = cmp.Or(daemon.Reason(s.Request(ctx, powerActor, op.Request{Kind: core.RequestStop, Service: spec.Name})), string(spec.Name)+" stops")
		} else if g := svc.Grant; g != nil && view.Nodes[g.Node].BootID == g.BootID && view.Nodes[g.Node].Silent < deadAfter {
			waits = string(spec.Name) + " stops"
		}
	}
	return waits, limit
}

func (s *Controller) flagAll(ctx context.Context, state *core.State, o *planned.Shutdown) string {
	health, err := s.CephHealth(ctx, state, state.NodeNames()...)
	if all := slices.Compact(slices.Sorted(slices.Values(append(health.Unflagged, o.NoOut...)))); len(all) > len(o.NoOut) {
		o.NoOut = all // that is committed first
		return "it is noted"
	}
	if err == nil {
		err = s.SetNoOut(ctx, health.Unflagged, true)
	}
	if err == nil && len(state.Spec.Notify) > 0 && o.By == "" && clock.Since(ctx, o.Began) < messageTime {
		return "the message is being sent"
	}
	return daemon.Reason(err)
}

// chooseBoots lists the nodes that go off. The last holders and the leader follow the others.
func (s *Controller) chooseBoots(state *core.State, view core.View, o *planned.Shutdown) {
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
func (s *Controller) wakeAll(ctx context.Context, state *core.State, view core.View, o *planned.Shutdown) string {
	var missing []string
	for _, name := range state.NodeNames() {
		if boot, off := o.Off[name]; off && (!daemon.IsOnline(state, view, name) || state.Nodes[name].BootID == boot) {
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
func (s *Controller) switchOn(ctx context.Context, nodes []string, known []core.NodeSpec) {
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
func (s *Controller) awaitCeph(ctx context.Context, state *core.State, o *planned.Shutdown) string {
	health, err := s.CephHealth(ctx, state)
	down := slices.DeleteFunc(health.OSDsDown, func(id string) bool { return !slices.Contains(o.NoOut, id) })
	if err == nil && len(down) > 0 && s.Cluster.Now().Sub(o.Since) < startLimit/4 {
		return "osd." + down[0] + " is down"
	}
	if err == nil {
		err = s.SetNoOut(ctx, o.NoOut, false)
	}
	if err != nil {
		return daemon.Reason(err) + map[bool]string{true: ". osd." + strings.Join(o.NoOut, " osd.") + " may still have the flag noout"}[len(o.NoOut) > 0]
	}
	o.NoOut = nil
	return ""
}

func (s *Controller) startServices(ctx context.Context, state *core.State, o *planned.Shutdown) string {
	if state.Maintenance.On && !o.Maintenance && len(o.Services) > 0 {
		if s.Cluster.Now().Sub(o.Since) > startLimit/2 { // this wait ends with that mode, and not with the step's limit
			s.turn(o, o.Step)
		}
		return "an operator's maintenance mode is on"
	}
	if state.Maintenance.On && o.Maintenance {
		return cmp.Or(daemon.Reason(s.Request(ctx, powerActor, op.Request{Kind: core.RequestMaintenanceOff})), "maintenance mode ends")
	}
	o.Maintenance = false
	for len(o.Services) > 0 { // each is started once, so that an operator can stop it again
		if name := o.Services[0]; state.Spec.Service(name) != nil && state.Services[name].Stopped {
			return cmp.Or(daemon.Reason(s.Request(ctx, powerActor, op.Request{Kind: core.RequestStart, Service: name})), requests.WhereIs(*state, name))
		}
		o.Services = o.Services[1:]
	}
	return daemon.NotRunning(state)
}

// poll is what a step works with.
type poll struct {
	state    *core.State
	view     core.View
	shutdown *planned.Shutdown // the step may change it, and the change is committed afterwards
	elapsed  time.Duration     // since the step began
	holdErr  error
}

// shutdownStep is one step of the shutdown or of the start after it.
type shutdownStep struct {
	name    planned.Step
	timeout func(*core.State) time.Duration
	run     func(*Controller, context.Context, poll) step.Result
}

func fixed(d time.Duration) func(*core.State) time.Duration {
	return func(*core.State) time.Duration { return d }
}

var shutdownSteps = []shutdownStep{
	{planned.StepHold, fixed(holdLimit), func(_ *Controller, _ context.Context, p poll) step.Result { return step.WaitFor(p.holdErr) }},
	{planned.StepStopGuests, stopGuestsTimeout, (*Controller).stopGuests},
	{planned.StepStopServices, stopServicesTimeout, func(s *Controller, ctx context.Context, p poll) step.Result {
		waits, _ := s.stopServices(ctx, p.state, p.view)
		return step.Unless(waits)
	}},
	{planned.StepFlag, fixed(flagLimit), func(s *Controller, ctx context.Context, p poll) step.Result {
		return step.Unless(s.flagAll(ctx, p.state, p.shutdown))
	}},
	{planned.StepOff, fixed(offLimit), func(_ *Controller, _ context.Context, p poll) step.Result {
		if len(p.shutdown.Off) == 0 || anyHasBooted(p.state, p.view, p.shutdown) {
			return step.Done()
		}
		return step.Wait("the order is given")
	}},
	{planned.StepCharge, fixed(clock.Ever), func(s *Controller, _ context.Context, p poll) step.Result {
		if p.shutdown.Force || s.isForced() || p.shutdown.By != "" {
			return step.Done()
		}
		return step.Unless(uncharged(p.state.Spec.Power, s.newest(), p.state.NodeNames()))
	}},
	{planned.StepWake, fixed(startLimit), func(s *Controller, ctx context.Context, p poll) step.Result {
		return step.Unless(s.wakeAll(ctx, p.state, p.view, p.shutdown))
	}},
	{planned.StepCeph, fixed(startLimit), func(s *Controller, ctx context.Context, p poll) step.Result {
		return step.Unless(s.awaitCeph(ctx, p.state, p.shutdown))
	}},
	{planned.StepServices, fixed(startLimit), func(s *Controller, ctx context.Context, p poll) step.Result {
		return step.Unless(s.startServices(ctx, p.state, p.shutdown))
	}},
	{planned.StepStartGuests, fixed(startLimit), (*Controller).startGuests},
}

func stopServicesTimeout(state *core.State) (timeout time.Duration) {
	for _, spec := range state.Spec.Services {
		timeout = max(timeout, spec.StopLimit+stopSlack)
	}
	return timeout
}
