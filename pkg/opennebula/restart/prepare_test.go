package restart

import (
	"context"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// CutOffMachine finds the clients of the VMs that OpenNebula lists on n1.
func (w *world) CutOffMachine(ctx context.Context, pools []string, at []netip.Addr) (map[string][]string, error) {
	w.mu.Lock()
	lag := w.cutLag
	w.mu.Unlock()
	select {
	case <-time.After(lag):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	found := map[string][]string{}
	err := w.send(ctx, nil, "cut "+strings.Join(pools, ",")+" at "+at[0].String(), func() {
		for _, vm := range w.vms {
			if vm.Last().HostID == n1 && !vm.hasNoLock {
				found[vm.name] = []string{"client of " + vm.name}
			}
		}
	})
	return found, err
}

// prepare gives the nodes addresses and the front-end a pool, and starts a Preparer that the next Restarter uses.
func (w *world) prepare() {
	w.change(0, func() {
		for i := range w.state.Spec.Nodes {
			node := &w.state.Spec.Nodes[i]
			node.Links = append(node.Links, netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)}))
		}
		w.state.Tables[opennebula.Setups.Name]["one"] = core.Row{Version: 1, Value: `{"Pools":["one"]}`}
	})
	w.preparer = &Preparer{Node: "n2", Service: "one", Cluster: w, Machines: w, Locks: w, Log: slog.New(slog.DiscardHandler)}
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.preparer.Run(w.t.Context())
	}()
	w.t.Cleanup(func() { <-done })
}

// setPhase changes the phase of the front-end. The caller holds the mutex.
func (w *world) setPhase(phase core.Phase) {
	svc := w.state.Services["one"]
	grant := *svc.Grant
	grant.Phase = phase
	svc.Grant = &grant
	w.state.Services["one"] = svc
}

// loseHolder cuts the power of n1, while the front-end starts on n2.
func (w *world) loseHolder() {
	w.setPhase(core.PhaseStarting)
	w.cutPower(n1)
}

func (w *world) frontEndResponds() {
	w.change(0, func() { w.setPhase(core.PhaseRunning) })
	w.start()
}

func TestRestartIsPreparedWhileTheFrontEndStarts(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("RUNNING", n1)
		w.hosts[n3].libvirtLag = time.Second
		w.prepare()
		w.change(4*time.Second, w.loseHolder)
		w.wantSent("cut one at 10.0.0.1")
		w.frontEndResponds()
		w.pass(100 * time.Millisecond)
		w.wantSent("disable n1; lose n1; migrate vm0 to n2")
		if h := w.hosts[n3]; h.queries != 1 || h.logins != 1 {
			t.Errorf("n3 got %d queries and %d logins", h.queries, h.logins)
		}
	})
}

func TestFewProcessorsAreLeftToTheStartOfTheFrontEnd(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("RUNNING", n1)
		w.prepare()
		w.preparer.HasFewProcessors = true
		w.change(3*time.Second, w.loseHolder)
		if h := w.hosts[n3]; h.queries != 0 || h.logins != 0 {
			t.Errorf("n3 got %d queries and %d logins during a usual start", h.queries, h.logins)
		}
		w.pass(2 * time.Second)
		if h := w.hosts[n3]; h.queries != 1 || h.logins != 1 {
			t.Errorf("n3 got %d queries and %d logins during a slow start", h.queries, h.logins)
		}
	})
}

func TestLoginThatFailsDuringTheStartIsRepeated(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("RUNNING", n1)
		w.hosts[n2].sshDown = true // the container is not ready
		w.prepare()
		w.change(4*time.Second, w.loseHolder)
		w.change(0, func() { w.hosts[n2].sshDown = false })
		w.frontEndResponds()
		w.pass(time.Second)
		w.wantSent("cut one at 10.0.0.1; disable n1; lose n1; migrate vm0 to n2")
	})
}

func TestClientsAreCutOffEarlyOnlyIfTheirVMsWillBeRestarted(t *testing.T) {
	for name, given := range map[string]func(*world){
		"maintenance mode": func(w *world) { w.state.Maintenance.On = true },
		"restart_by hook": func(w *world) {
			w.state.Spec.Services = []core.ServiceSpec{{Name: "one", Guests: core.GuestsSpec{ByHook: true}}}
		},
		"the node is heard":     func(w *world) { w.hosts[n1].live = core.LiveOnline },
		"another node hears it": func(w *world) { w.n3HearsN1 = true },
		"no leader":             func(w *world) { w.broken["LeaderView"] = true },
		"its address is that of another node too": func(w *world) {
			w.state.Spec.Nodes = []core.NodeSpec{w.state.Spec.Nodes[n1], w.state.Spec.Nodes[n2], {Name: "n3", Links: w.state.Spec.Nodes[n1].Links}}
		},
		"Ceph responds after the node may have booted": func(w *world) { w.cutLag = 16 * time.Second },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.addVM("RUNNING", n1)
				w.prepare()
				w.change(time.Minute, func() {
					w.loseHolder()
					given(w)
				})
				w.wantSent("")
			})
		})
	}
}

func TestRestartCutsOffWhatThePreparationHasNot(t *testing.T) {
	const restart = "disable n1; lose n1; block client of vm0; migrate vm0 to n2"
	for name, c := range map[string]struct {
		given func(*world)
		want  string
	}{
		"it has failed":             {func(w *world) { w.broken["cut"] = true }, "failed: cut one at 10.0.0.1; " + restart},
		"it has not found the lock": {func(w *world) { w.vms[0].hasNoLock = true }, "cut one at 10.0.0.1; " + restart},
		"it has found only another VM's lock": {
			func(w *world) {
				w.vms[0].hasNoLock = true
				w.addVM("RUNNING", n1)
			},
			"cut one at 10.0.0.1; " + restart + "; migrate vm1 to n3",
		},
		"it takes too long": {func(w *world) { w.cutLag = time.Hour }, restart},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.addVM("RUNNING", n1)
				c.given(w)
				w.prepare()
				w.change(time.Second, w.loseHolder)
				w.frontEndResponds()
				w.pass(earlyCutWait + time.Second)
				w.wantSent(c.want)
			})
		})
	}
}

func TestEarlyCutOffIsNotUsedForALaterLoss(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("RUNNING", n1)
		w.prepare()
		w.change(time.Second, w.loseHolder)
		w.change(time.Minute, func() {
			w.boot(n1)
			w.state.Maintenance.On = true
		})
		w.change(time.Second, func() { w.cutPower(n1) })
		w.change(0, func() { w.state.Maintenance.On = false })
		w.forgetSent()
		w.frontEndResponds()
		w.pass(time.Second)
		w.wantSent("disable n1; lose n1; block client of vm0; migrate vm0 to n2")
	})
}
