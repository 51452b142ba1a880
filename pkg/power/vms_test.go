package power

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// vmRig is the leader of a cluster with the front-end "one", and with a stand-in for package opennebula.
type vmRig struct {
	*Controller
	t        *testing.T
	cluster  *requeststest.OneMember
	log      bytes.Buffer
	follows  bool
	shutdown plan.Shutdown

	rounds []opennebula.StopVMs
	found  opennebula.Stopping
	err    error
}

const vmsNow = core.Time(time.Hour)

func newVMRig(t *testing.T) *vmRig {
	frontEnd := core.ServiceSpec{Name: "one", Probes: []core.ProbeSpec{{Kind: "opennebula"}}}
	g := &vmRig{t: t, cluster: &requeststest.OneMember{At: vmsNow, Has: core.State{
		Level: core.Level, NextID: 1,
		Spec:  core.Spec{Nodes: []core.NodeSpec{{Name: "n1"}, {Name: "n2"}}, Services: []core.ServiceSpec{{Name: "dns"}, frontEnd}},
		Nodes: map[core.NodeName]core.Node{"n1": {Name: "n1"}, "n2": {Name: "n2"}},
		Services: map[core.ServiceName]core.Service{
			"dns": {Name: "dns"}, "one": {Name: "one", Grant: &core.Grant{Node: "n2", Phase: core.PhaseRunning}},
		},
	}}}
	server := &requests.Server{Node: "n1", Cluster: g.cluster, Log: slog.New(slog.NewTextHandler(&g.log, nil))}
	requests.Handle(server, opennebula.MethodStopVMs, rpc.AccessChange,
		func(_ context.Context, _ requests.Caller, ask opennebula.StopVMs, _ func(any) error) (opennebula.Stopping, error) {
			g.rounds = append(g.rounds, ask)
			return g.found, g.err
		})
	g.Controller = &Controller{Daemon: &step.Daemon{Server: server, Leads: func() bool { return !g.follows }}}
	return g
}

func (g *vmRig) state() *core.State { return new(g.cluster.State()) }

func (g *vmRig) poll(name plan.Step, elapsed time.Duration) poll {
	g.shutdown.Step = name
	return poll{state: g.state(), row: &plan.Power{}, shutdown: &g.shutdown, elapsed: elapsed}
}

func (g *vmRig) stop(elapsed time.Duration) step.Result {
	return g.stopVMs(g.t.Context(), g.poll(plan.StepStopVMs, elapsed))
}

func (g *vmRig) start(elapsed time.Duration) step.Result {
	return g.startVMs(g.t.Context(), g.poll(plan.StepStartVMs, elapsed))
}

func (g *vmRig) commit(command core.SetRow, err error) {
	g.t.Helper()
	if err == nil {
		err = g.Commit(g.t.Context(), command)
	}
	if err != nil {
		g.t.Fatal(err)
	}
}

func (g *vmRig) putStopped(row opennebula.Stopped) {
	g.commit(opennebula.StoppedVMs.Put(g.state(), "one", row))
}

func (g *vmRig) stopped() opennebula.Stopped { return opennebula.StoppedOf(g.state(), "one") }

func (g *vmRig) changeFrontEnd(change func(*core.Service)) {
	service := g.cluster.Has.Services["one"]
	change(&service)
	g.cluster.Has.Services["one"] = service
}

// want checks a result, and the notes. An empty reason means that the step has finished.
func (g *vmRig) want(result step.Result, reason, notes string) {
	g.t.Helper()
	if result.IsDone() != (reason == "") || !strings.Contains(result.Reason, reason) {
		g.t.Errorf("the result is %+v, want %q", result, reason)
	}
	if got := strings.Join(g.shutdown.Notes, ". "); (got == "") != (notes == "") || !strings.HasSuffix(got, notes) {
		g.t.Errorf("the notes are %q, want %q", got, notes)
	}
}

func TestStopVMsWaitsOrLeavesANote(t *testing.T) {
	one := []core.ServiceName{"one"}
	for name, c := range map[string]struct {
		found         opennebula.Stopping
		err           error
		reason, notes string
	}{
		"all are off":             {},
		"the round fails":         {err: errors.New("no leader"), reason: "no leader"},
		"some run":                {found: opennebula.Stopping{Running: []int{4, 7}, AbsentFrontEnds: one}, reason: "2 are left, such as VM 4"},
		"the front-end starts":    {found: opennebula.Stopping{AwaitedFrontEnds: one}, reason: "until one responds"},
		"a host is slow":          {found: opennebula.Stopping{AwaitedHosts: []string{"kvm1"}}, reason: "libvirt on kvm1"},
		"the front-end is absent": {found: opennebula.Stopping{AbsentFrontEnds: one}, notes: "only the VMs on the nodes were shut down"},
		"hosts are silent":        {found: opennebula.Stopping{SilentHosts: []string{"a", "b"}}, notes: "a and b were not shut down, because libvirt did not respond there"},
		"a TPM":                   {found: opennebula.Stopping{WithTPM: []int{1, 2, 3, 4, 5}}, notes: "TPM: VM 1, 2, 3, 4, 5"},
		"some were powered off":   {found: opennebula.Stopping{PoweredOff: []int{1, 2, 3, 4, 5, 6}}, notes: "guests_limit: VM 1, 2, 3, 4, 5 and 1 more"},
	} {
		t.Run(name, func(t *testing.T) {
			g := newVMRig(t)
			g.found, g.err = c.found, c.err
			g.stop(0)
			g.want(g.stop(time.Second), c.reason, c.notes)
			if len(g.shutdown.Notes) > 1 || len(g.shutdown.Guests) > 0 {
				t.Errorf("after two polls: %+v", g.shutdown)
			}
		})
	}
}

func TestVMsArePoweredOffOnlyAfterTheirTime(t *testing.T) {
	for limit, power := range map[time.Duration]*core.PowerSpec{2 * time.Minute: nil, time.Minute: {GuestsLimit: time.Minute}} {
		g := newVMRig(t)
		g.cluster.Has.Spec.Power = power
		g.stop(limit)
		g.stop(limit + time.Second)
		if g.rounds[0].Hard || !g.rounds[1].Hard || stopVMsTimeout(g.state()) <= limit+10*time.Second {
			t.Errorf("with %s: %+v", limit, g.rounds)
		}
	}
}

func TestClusterWithoutAFrontEndHasNoVMsToStop(t *testing.T) {
	g := newVMRig(t)
	g.cluster.Has.Spec.Services = g.cluster.Has.Spec.Services[:1]
	g.err = errors.New("it was called")
	g.want(g.stop(0), "", "")
}

func TestReportCountsTheVMsOfARepeatedShutdown(t *testing.T) {
	g := newVMRig(t)
	g.putStopped(opennebula.Stopped{VMs: []int{1, 2}})
	g.stop(0)
	g.putStopped(opennebula.Stopped{VMs: []int{2}, OnNodes: map[core.NodeName][]int{"n1": {3}}})
	g.stop(0)
	if got := fmt.Sprint(g.shutdown.Guests); got != "map[one:[1 2 3]]" || len(g.rounds) != 2 {
		t.Errorf("%s after %d rounds", got, len(g.rounds))
	}
}

func TestStartVMsMakesThemDueOnce(t *testing.T) {
	g := newVMRig(t)
	g.putStopped(opennebula.Stopped{VMs: []int{4}})
	outdated := g.poll(plan.StepStartVMs, 0)
	g.putStopped(opennebula.Stopped{VMs: []int{4, 7}})
	g.want(g.startVMs(t.Context(), outdated), "request the start of the VMs of one", "")
	g.want(g.start(0), "has been requested", "")
	g.cluster.At += core.Time(time.Second)
	g.want(g.start(time.Second), "2 are left", "")
	if err := g.releaseVMs(t.Context(), g.state()); err != nil {
		t.Error(err)
	}
	rows := g.state().Rows(opennebula.StoppedVMs.Name)
	if row := g.stopped(); row.Due != vmsNow || row.Until != vmsNow.Add(defaultVMsTimeout) || len(rows) != 1 {
		t.Errorf("the rows are %+v", rows)
	}
	g.putStopped(opennebula.Stopped{})
	g.want(g.start(2*time.Second), "", "")
}

func TestStartVMsDoesNotWaitForThoseThatCannotStart(t *testing.T) {
	waits := []opennebula.Wait{{Reason: "n3 is off", VMs: []int{7}, Names: []string{"db"}}}
	turnBack := func(s *core.Service) { s.TurnedBack = core.TurnedBack{Cause: core.TurnRollback, At: 1} }
	for name, c := range map[string]struct {
		vms           []int
		elapsed       time.Duration
		change        func(*core.Service)
		maintenance   bool
		reason, notes string
	}{
		"another one starts":       {vms: []int{4, 7}, elapsed: time.Minute, reason: "1 is left, VM 4"},
		"its host may boot":        {vms: []int{7}, reason: "VM db: n3 is off"},
		"its host stays off":       {vms: []int{7}, elapsed: time.Minute, notes: "VM 7. `keepone status` shows why"},
		"the front-end is stopped": {vms: []int{4, 7}, change: func(s *core.Service) { s.Stopped = true }, notes: "`keepone service start one`"},
		"maintenance mode":         {vms: []int{4, 7}, maintenance: true, notes: "maintenance mode ends"},
		"a rollback":               {vms: []int{4, 7}, change: turnBack, reason: "agrees with the hosts"},
		"a rollback, and all wait": {vms: []int{7}, change: turnBack, elapsed: time.Minute, notes: "shows why"},
	} {
		t.Run(name, func(t *testing.T) {
			g := newVMRig(t)
			g.putStopped(opennebula.Stopped{VMs: c.vms, Due: 1, Waits: waits})
			g.cluster.Has.Maintenance.On = c.maintenance
			if c.change != nil {
				g.changeFrontEnd(c.change)
			}
			g.want(g.start(c.elapsed), c.reason, c.notes)
		})
	}
}

// shedRig has a UPS for n1 and one for n2. Only the first one is on battery.
func shedRig(t *testing.T, onBatteryFor time.Duration) *vmRig {
	g := newVMRig(t)
	upses := []core.UPSSpec{{Name: "a", Nodes: []core.NodeName{"n1"}}, {Name: "b", Nodes: []core.NodeName{"n2"}}}
	g.cluster.Has.Spec.Power = &core.PowerSpec{UPSes: upses, ShedAfter: time.Minute, ShedGuestsBelow: new(5)}
	source := plan.Source{State: plan.Battery, Since: vmsNow.Add(-onBatteryFor)}
	g.putPower(plan.Power{UPSes: map[string]plan.Source{plan.UPSName(upses[0]): source}})
	return g
}

func (g *vmRig) putPower(p plan.Power) {
	g.commit(plan.PowerTable.Put(g.state(), plan.Key, p))
}

// shed makes one poll of the loop, if it has work.
func (g *vmRig) shed() {
	if hasVMsToShed(g.state()) {
		g.shedVMs(g.t.Context(), g.state())
	}
}

func TestVMsAreShedOnBattery(t *testing.T) {
	const due = 90 * time.Second
	for name, c := range map[string]struct {
		onBatteryFor time.Duration
		change       func(*vmRig)
		want         string
	}{
		"after shed_after":  {due, func(*vmRig) {}, "{5 [n1] false}"},
		"before shed_after": {59 * time.Second, func(*vmRig) {}, ""},
		"long after that":   {4 * time.Minute, func(*vmRig) {}, ""},
		"on a follower":     {due, func(g *vmRig) { g.follows = true }, ""},
		"shed_after is longer than the uptime": {due, func(g *vmRig) {
			g.cluster.Has.Spec.Power.ShedAfter = time.Duration(vmsNow) // a UPS with mains has the time 0
		}, ""},
		"without the key": {due, func(g *vmRig) {
			g.cluster.Has.Spec.Power.ShedGuestsBelow = nil
			g.putStopped(opennebula.Stopped{VMs: []int{1}})
		}, ""},
		"without [power]": {due, func(g *vmRig) {
			g.cluster.Has.Spec.Power = nil
			g.putStopped(opennebula.Stopped{VMs: []int{1}})
		}, ""},
		"one UPS for all": {due, func(g *vmRig) { g.cluster.Has.Spec.Power.UPSes[0].Nodes = nil }, "{5 [n1] true}"},
		"a UPS for the standalone hosts": {due, func(g *vmRig) {
			upses := g.cluster.Has.Spec.Power.UPSes
			upses[0].Nodes, upses[1].Nodes = nil, []core.NodeName{"n1", "n2"}
		}, "{5 [] true}"},
		"during a shutdown": {due, func(g *vmRig) {
			p := plan.CurrentPower(g.state())
			p.Order = &plan.Shutdown{}
			g.putPower(p)
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := shedRig(t, c.onBatteryFor)
				c.change(g)
				g.shed()
				got := ""
				for _, round := range g.rounds {
					got += fmt.Sprint(*round.Shed)
				}
				if got != c.want || g.stopped().Due != 0 || g.log.Len() > 0 {
					t.Errorf("rounds %q, want %q. Row %+v, log %s", got, c.want, g.stopped(), &g.log)
				}
			})
		})
	}
}

func TestFailedShedIsLoggedUnlessTheDaemonExits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := shedRig(t, time.Minute)
		g.err = errors.New("no leader")
		ctx, cancel := context.WithCancel(t.Context())
		g.shedVMs(ctx, g.state())
		cancel()
		g.shedVMs(ctx, g.state())
		if strings.Count(g.log.String(), "WARN") != 1 {
			t.Errorf("log: %s", &g.log)
		}
	})
}

func TestShedLoopRestsWithoutWork(t *testing.T) {
	onMains, withoutKey := shedRig(t, 0), shedRig(t, 0)
	onMains.putPower(plan.Power{})
	withoutKey.cluster.Has.Spec.Power.ShedGuestsBelow = nil
	for _, g := range []*vmRig{onMains, withoutKey, newVMRig(t)} {
		if hasVMsToShed(g.state()) {
			t.Errorf("it has work with %+v", g.state().Spec.Power)
		}
	}
}

func TestShedVMsStartWhenTheMainsAreBack(t *testing.T) {
	for name, c := range map[string]struct {
		spec  *core.PowerSpec
		power plan.Power
		isDue bool
	}{
		"nothing is in the way":   {spec: &core.PowerSpec{}, isDue: true},
		"[power] was removed":     {isDue: true},
		"a node sleeps":           {spec: &core.PowerSpec{}, power: plan.Power{Asleep: []plan.Evacuation{{Node: "n2"}}}},
		"the charge is not known": {spec: &core.PowerSpec{UPSes: []core.UPSSpec{{Name: "a"}}, StartAbove: 50}},
	} {
		g := newVMRig(t)
		g.cluster.Has.Spec.Power = c.spec
		g.putPower(c.power)
		g.putStopped(opennebula.Stopped{VMs: []int{1}})
		g.shed()
		if g.stopped().IsDue() != c.isDue {
			t.Errorf("%s: %+v", name, g.stopped())
		}
	}
}

// ownVMs is the libvirt of a node with VM 1, which needs 5 s to shut down, and with one more VM.
type ownVMs struct {
	other    string // "paused", or the outcome of each request for it
	requests []string
	askedAt  time.Time
}

func (o *ownVMs) run(_ context.Context, argv ...string) ([]byte, error) {
	script := argv[len(argv)-1]
	if argv[0] == "sh" {
		_, names, _ := strings.Cut(script, "for name in ")
		names, _, _ = strings.Cut(names, ";")
		o.requests = append(o.requests, names)
		if o.askedAt.IsZero() {
			o.askedAt = time.Now()
		}
		return []byte("one-1 accepted\none-2 " + o.other), nil
	}
	list := "keepone-paused\none-2\n"
	if o.other == "paused" {
		list = "one-2\n" + list
	}
	if o.askedAt.IsZero() || time.Since(o.askedAt) < 5*time.Second {
		list += "one-1\n"
	}
	return []byte(list), nil
}

func TestVMsCountAsStoppedIfTheResponseIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, own := newVMRig(t), &ownVMs{other: "paused"}
		g.Hypervisor = func(ctx context.Context, argv ...string) ([]byte, error) {
			out, err := own.run(ctx, argv...)
			if len(own.requests) > 0 {
				return nil, context.DeadlineExceeded
			}
			return out, err
		}
		if got := g.stopOwnVMs(t.Context()); !slices.Equal(got, []int{1}) {
			t.Errorf("the node remembers the VMs %v, want only 1", got)
		}
	})
}

func TestNodeAsksItsOwnVMsBeforeItGoesOff(t *testing.T) {
	for other, c := range map[string]struct {
		requests string // the first two
		takes    time.Duration
	}{
		"paused":   {"[one-1]", 5 * time.Second},
		"tpm":      {"[one-1 one-2]", 5 * time.Second},
		"accepted": {"[one-1 one-2]", lastVMsTimeout},
		"failed":   {"[one-1 one-2 one-2]", lastVMsTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			g, own, began := newVMRig(t), &ownVMs{other: other}, time.Now()
			g.Hypervisor = own.run
			g.stopOwnVMs(t.Context())
			requests, warns := fmt.Sprint(own.requests[:min(2, len(own.requests))]), strings.Contains(g.log.String(), "WARN")
			if requests != c.requests || time.Since(began) != c.takes || warns != (c.takes == lastVMsTimeout) {
				t.Errorf("%s: %s in %s, log %s", other, requests, time.Since(began), &g.log)
			}
		})
	}
}

func TestNodeWithoutLibvirtGoesOffAtOnce(t *testing.T) {
	for err, warns := range map[error]bool{exec.ErrNotFound: false, errors.New("libvirtd does not run"): true} {
		synctest.Test(t, func(t *testing.T) {
			g, began := newVMRig(t), time.Now()
			g.Hypervisor = func(context.Context, ...string) ([]byte, error) { return nil, err }
			g.stopOwnVMs(t.Context())
			if time.Since(began) > 0 || strings.Contains(g.log.String(), "WARN") != warns {
				t.Errorf("%v: %s, log %s", err, time.Since(began), &g.log)
			}
		})
	}
}

// The nodes were upgraded during a shutdown that has begun at level 15.
func TestVMsOfAnOldShutdownAreStarted(t *testing.T) {
	g := newVMRig(t)
	g.shutdown.Guests = map[core.ServiceName][]int{"one": {4, 7}}
	if result := g.start(0); result != step.Record() || !g.shutdown.GuestsInTable {
		t.Errorf("the first poll: %+v", result)
	}
	g.want(g.start(0), "has been requested", "")
	if row := g.stopped(); !row.IsDue() || !slices.Equal(row.VMs, []int{4, 7}) || !slices.Equal(row.ByOpenNebula, row.VMs) {
		t.Errorf("the row is %+v", row)
	}
}
