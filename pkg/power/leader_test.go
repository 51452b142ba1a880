package power

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/nut"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/plantest"
)

// leader is node a as the leader of a, b and c. Each node has a UPS of its name. b runs the front-end.
type leader struct {
	*plantest.Cluster
	t          *testing.T
	controller *Controller
	row        plan.Power
	reports    map[core.NodeName]nut.Reading
	lost       map[core.NodeName]core.NodeView
	event      core.Event // of the newest round
}

func newLeader(t *testing.T) *leader {
	l := &leader{Cluster: plantest.New(t), t: t, reports: map[core.NodeName]nut.Reading{}, lost: map[core.NodeName]core.NodeView{}}
	l.Has.Spec.Power = &core.PowerSpec{LowBelow: 25, StartAbove: 50, GuestsLimit: time.Minute, ShedAfter: time.Minute}
	for _, name := range l.Has.NodeNames() {
		l.Has.Spec.Power.UPSes = append(l.Has.Spec.Power.UPSes, upsOf(name))
		l.reports[name] = mains(100)
	}
	l.ChangeFacts = func(f *api.Facts) {
		for name, view := range l.lost {
			f.View.Nodes[name] = view
		}
	}
	d := l.Daemon("a")
	d.Cluster = l
	d.Go = func(f func(context.Context)) { f(t.Context()) }
	l.controller = NewController(d, Parts{
		PowerOn: func(_ context.Context, node core.NodeName, _ []core.NodeSpec) error {
			l.Note("on %s", node)
			if l.Fails["on"] {
				return errors.New("its BMC does not respond")
			}
			return nil
		},
		PowerOnAfterShutdown: func(_ context.Context, node core.NodeName, _ []core.NodeSpec) (bool, error) {
			l.Note("cycle %s", node)
			return true, nil
		},
	})
	return l
}

func upsOf(node core.NodeName) core.UPSSpec {
	return core.UPSSpec{Name: string(node), Address: "nut", Nodes: []core.NodeName{node}}
}

// Propose notes the requests that rolltest does not model, and changes nothing for them.
func (l *leader) Propose(ctx context.Context, command core.Command) (core.Outcome, error) {
	r, isRequest := command.(core.AddRequest)
	if !isRequest || r.RequestKind == core.RequestDrain || r.RequestKind == core.RequestUndrain {
		return l.Cluster.Propose(ctx, command)
	}
	if l.Fails[string(r.RequestKind)] {
		return core.Refused, fmt.Errorf("%s fails", r.RequestKind)
	}
	text := fmt.Sprintf("%s %s%s", r.RequestKind, r.Service, r.Node)
	if r.For != 0 {
		text += r.For.String()
	}
	l.Note("%s", strings.TrimSpace(text))
	l.Has.Requests = []core.Request{{ID: 1, Kind: r.RequestKind, Token: r.Token, State: core.RequestDone}}
	return core.Done, nil
}

// round lets the leader decide once.
func (l *leader) round() {
	var readings []reading
	for _, name := range []core.NodeName{"a", "b", "c"} {
		readings = append(readings, reading{spec: upsOf(name)}.next(l.Has.Spec.Power, l.reports[name], nil, time.Now()))
	}
	state := l.Has
	p := poll{state: &state, view: l.controller.View(state), readings: readings, now: l.At, row: &l.row, shutdown: l.row.Order}
	l.event = l.controller.decide(l.t.Context(), p)
}

// lose makes a node silent for some time.
func (l *leader) lose(name core.NodeName, silent time.Duration) {
	l.SetState(name, core.NodeDown)
	l.lost[name] = core.NodeView{Live: core.LiveDown, Silent: silent, BootID: l.Has.Nodes[name].BootID}
}

// supply gives the UPSes of some nodes a state that they have had for some time.
func (l *leader) supply(state plan.Supply, age time.Duration, nodes ...core.NodeName) {
	for _, name := range nodes {
		source := plan.Source{State: state, Since: l.At.Add(-age)}
		l.reports[name] = battery(80)
		if state == plan.Low {
			source.Low = source.Since
			l.reports[name] = lowBattery(10)
		}
		l.row.UPSes = with(l.row.UPSes, plan.UPSName(upsOf(name)), source)
	}
}

// maintain begins a period of maintenance mode.
func (l *leader) maintain(by string, left time.Duration) {
	l.Has.Maintenance = core.Maintenance{On: true, Reason: by + " on a", End: l.At.Add(left)}
}

// doing returns the step of the shutdown and what it waits for, or "" if there is none.
func (l *leader) doing() string {
	if l.row.Order == nil {
		return ""
	}
	return describe(l.row.Order.Step, l.row.Order.Waits)
}

func describe(name plan.Step, waits string) string {
	return strings.TrimSuffix(string(name)+": "+waits, ": ")
}

// want fails the test unless a text is as expected. An expectation that ends with "…" is a prefix.
func (l *leader) want(what, got, want string) {
	l.t.Helper()
	prefix, isPrefix := strings.CutSuffix(want, "…")
	if got != want && (!isPrefix || !strings.HasPrefix(got, prefix)) {
		l.t.Errorf("%s: %q, want %q", what, got, want)
	}
}

func TestWhatBeginsAndEndsAShutdown(t *testing.T) {
	const low, takenBack = core.BatteryIsLow + "…", core.PowerIsBack + "…"
	all := []core.NodeName{"a", "b", "c"}
	for name, c := range map[string]struct {
		order        *plan.Shutdown
		low, lost    []core.NodeName
		doing, event string
	}{
		"all have mains":               {},
		"all are low":                  {low: all, doing: "hold", event: low},
		"the quorum is low":            {low: []core.NodeName{"a", "c"}, doing: "hold", event: low},
		"one that can be spared":       {low: []core.NodeName{"c"}, event: "c goes to sleep…"},
		"only a lost node is low":      {low: []core.NodeName{"c"}, lost: []core.NodeName{"c"}},
		"low during a drill":           {order: &plan.Shutdown{By: "root", Drill: true, Step: plan.StepHold}, low: all, doing: "hold", event: low},
		"low during the start":         {order: &plan.Shutdown{Step: plan.StepCeph}, low: all, doing: "hold", event: low},
		"low during the shutdown":      {order: &plan.Shutdown{Step: plan.StepFlag}, low: all, doing: "noout"},
		"mains during the shutdown":    {order: &plan.Shutdown{Step: plan.StepFlag}, doing: "charge", event: takenBack},
		"mains during an operator's":   {order: &plan.Shutdown{By: "root", Step: plan.StepFlag}, doing: "noout"},
		"mains while the nodes go off": {order: &plan.Shutdown{Step: plan.StepOff}, doing: "off"},
		"a step of a later version":    {order: &plan.Shutdown{Step: "firmware"}, doing: "firmware: this leader runs an older version…"},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeader(t)
			l.row.Order = c.order
			l.supply(plan.Low, time.Second, c.low...)
			for _, node := range c.lost {
				l.lose(node, time.Minute)
			}
			l.round()
			l.want("the shutdown", l.doing(), c.doing)
			l.want("the event", l.event.Reason, c.event)
			if c.event == low && (l.row.Order.Drill || l.row.Order.By != "") {
				t.Errorf("the shutdown for a low battery is still an operator's: %+v", l.row.Order)
			}
		})
	}
}

// The start after the second shutdown has to undo what the first one has changed.
func TestLowBatteryDuringTheStartKeepsItsLists(t *testing.T) {
	l := newLeader(t)
	l.row.Order = &plan.Shutdown{Step: plan.StepCeph, Services: []core.ServiceName{"one"}, NoOut: []string{"a"}, Force: true}
	l.supply(plan.Low, time.Second, "a", "b", "c")
	l.round()
	if o := l.row.Order; !slices.Equal(o.NoOut, []string{"a"}) || len(o.Services) != 1 || o.Force {
		t.Errorf("the shutdown is %+v", o)
	}
}

func TestOnlyAnInformedLeaderDecides(t *testing.T) {
	for name, c := range map[string]struct {
		leads, settled, hasRead, want bool
	}{
		"the leader":            {true, true, true, true},
		"a follower":            {false, true, true, false},
		"its view is too young": {true, false, true, false},
		"it has not read a UPS": {true, true, false, false},
	} {
		l := newLeader(t)
		l.controller.Leads = func() bool { return c.leads }
		l.ChangeFacts = func(f *api.Facts) { f.View.Settled = c.settled }
		for _, ups := range l.Has.Spec.Power.UPSes {
			l.controller.readings = append(l.controller.readings, reading{spec: ups}.next(l.Has.Spec.Power, battery(80), nil, time.Now()))
		}
		if !c.hasRead {
			l.controller.readings = l.controller.readings[:2]
		}
		l.controller.lead(t.Context(), &l.Has)
		if hasDecided := len(l.Events) > 0; hasDecided != c.want {
			t.Errorf("%s: the events are %q", name, l.Events)
		}
	}
}
