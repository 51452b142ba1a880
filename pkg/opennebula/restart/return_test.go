package restart

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

// These tests are about single steps in the return of a host. hosts_test.go has whole returns.

// bootedN1 returns an inventory, and the loss of n1, which booted two minutes ago and runs no VM.
func (w *world) bootedN1(r *Restarter, step opennebula.ReturnStep) (*decide.Inventory, *loss) {
	s := w.inventory(r)
	h := s.Hosts[n1]
	h.Domains = libvirt.Domains{}
	return s, &loss{Loss: opennebula.Loss{Open: true, Down: s.At.Add(-2 * time.Minute), Return: step}, machine: h.Machine, host: h}
}

func TestStepsInTheReturnOfAHost(t *testing.T) {
	const due, enabled, done = opennebula.ReturnAgentDue, opennebula.ReturnEnabled, opennebula.ReturnDone
	for name, c := range map[string]struct {
		from          opennebula.ReturnStep
		state         oned.HostState
		marked, heard bool // as lost by keepone; by OpenNebula since the boot
		broken        string

		to   opennebula.ReturnStep
		next pace
		sent string
	}{
		"it has no agent":              {state: oned.HostMonitored, to: due, next: paceBusy},
		"its agent runs":               {state: oned.HostMonitored, heard: true, to: done},
		"its agent has failed since":   {state: oned.HostError, heard: true, to: due, next: paceBusy},
		"its agent is being started":   {state: oned.HostInit, heard: true, to: due, next: paceBusy},
		"it only has to be enabled":    {state: oned.HostDisabled, marked: true, heard: true, to: enabled, next: paceBusy, sent: "enable n1"},
		"that fails":                   {state: oned.HostDisabled, marked: true, heard: true, broken: "enable", next: paceWatch, sent: "failed: enable n1"},
		"its mark can't be removed":    {state: oned.HostDisabled, marked: true, heard: true, broken: "MarkLost", next: paceWatch, sent: "enable n1"},
		"an offline host has the mark": {state: oned.HostOffline, marked: true, broken: "MarkLost", next: paceWatch},
		"its agent is due":             {from: due, state: oned.HostDisabled, marked: true, to: due, next: paceBusy, sent: "offline n1"},
		"it can't be set offline":      {from: due, state: oned.HostMonitored, broken: "offline", to: due, next: paceWatch, sent: "failed: offline n1"},
		"an operator has disabled it":  {from: due, state: oned.HostDisabled, to: done},
		"its first report is awaited":  {from: enabled, state: oned.HostInit, to: enabled, next: paceWatch},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.hosts[n1].State, w.hosts[n1].Lost = c.state, c.marked
				if c.heard {
					w.hosts[n1].Heard = time.Now()
				}
				w.broken[c.broken] = true
				r := w.idleRestarter()
				s, l := w.bootedN1(r, c.from)
				r.hosts.loginChecks[l.host.ID] = &loginCheck{down: l.Down, isDone: true}
				next := r.hosts.returnHost(w.t.Context(), &w.state, s, l)
				w.wantSent(c.sent)
				if l.Return != c.to || next != c.next || (l.Obstacle != "") != (c.broken != "") {
					t.Errorf("step %q, pace %d, obstacle %q", l.Return, next, l.Obstacle)
				}
			})
		})
	}
}

func TestHostThatCannotBeEnabledKeepsItsStep(t *testing.T) {
	inWorld(t, func(w *world) {
		r := w.idleRestarter()
		w.broken["enable"] = true
		for range 2 {
			s, l := w.bootedN1(r, opennebula.ReturnAgentDue)
			l.Down = 1
			r.hosts.returnHost(w.t.Context(), &w.state, s, l)
			if l.Return != opennebula.ReturnAgentDue {
				t.Errorf("the step is %q", l.Return)
			}
			time.Sleep(offlinePause)
		}
		w.wantSent("offline n1; failed: enable n1")
	})
}

// A mark stays until the change that it stands for is made, so that a later pass repeats the change.
func TestMarkOfAnEarlierVolumeOutlastsAFailure(t *testing.T) {
	for broken, isDrained := range map[string]bool{"enable": false, "MarkDrained": true} {
		inWorld(t, func(w *world) {
			w.hosts[n1].State, w.hosts[n1].Lost = oned.HostDisabled, true
			w.state.Nodes["n1"] = core.Node{Name: "n1", State: core.NodeOnline, BootID: "n1", Standby: isDrained}
			w.broken[broken] = true
			r := w.idleRestarter()
			if _, err := r.pass(w.t.Context()); !errors.Is(err, errBroken) || !w.hosts[n1].Lost {
				t.Errorf("%s fails: %v, marked: %t", broken, err, w.hosts[n1].Lost)
			}
			clear(w.broken)
			w.onePass(r)
			if w.hosts[n1].Lost || w.hosts[n1].drained != isDrained {
				t.Errorf("%s works again: %+v", broken, w.hosts[n1])
			}
		})
	}
}

// The agent has stopped with the host, and the rollback has interrupted the undrain that would have started it again.
func TestHostThatHasBootedBeforeARollbackGetsItsAgent(t *testing.T) {
	for hasAgent, want := range map[bool]string{false: "offline n1; enable n1", true: "enable n1"} {
		inWorld(t, func(w *world) {
			w.pass(time.Minute)
			w.hosts[n1].State = oned.HostDisabled // by a drain, so the loss leaves the agent to the undrain
			w.boot(n1)
			w.onePass(w.idleRestarter())
			w.pass(time.Minute)
			w.turnBack()
			w.hosts[n1].Lost = true
			if hasAgent {
				w.hosts[n1].Heard = time.Now()
			}
			w.onePass(w.idleRestarter())
			w.wantSent(want)
			if h := w.hosts[n1]; h.Lost || h.RestartsAgent {
				t.Errorf("it is still marked: %+v", h)
			}
		})
	}
}

func TestMarkOfAHostThatKeeponeDoesNotWatchIsIgnored(t *testing.T) {
	inWorld(t, func(w *world) {
		w.hosts = append(w.hosts, &worldHost{Offer: oned.Offer{Host: oned.Host{ID: 3, Name: "other", State: oned.HostDisabled}, Lost: true}})
		r := w.idleRestarter()
		w.onePass(r)
		w.onePass(r)
		w.wantSent("")
		if w.passes != 1 {
			t.Errorf("OpenNebula was read %d times", w.passes)
		}
	})
}

func TestMarkIsRemovedWhileAnotherHostIsLost(t *testing.T) {
	inWorld(t, func(w *world) {
		w.hosts[n3].State, w.hosts[n3].Lost = oned.HostDisabled, true
		w.cutPower(n1)
		w.onePass(w.idleRestarter())
		w.wantSent("disable n1; enable n3")
	})
}

func TestOnlyASecondCopyKeepsALostHostOutOfUse(t *testing.T) {
	for name, c := range map[string]struct {
		state        string
		listedOn     int
		marked, runs bool
		want         bool
	}{
		"its VM was restarted elsewhere": {"RUNNING", n3, true, true, true},
		"it does not run that VM":        {"RUNNING", n3, true, false, false},
		"the VM is its own":              {"RUNNING", n2, true, true, false},
		"the VM is migrating from it":    {"MIGRATE", n3, true, true, false},
		"it has only rebooted":           {"RUNNING", n3, false, true, false},
	} {
		s := newSurvey()
		vm, h := add(s, c.state, c.listedOn), s.Hosts[n2]
		h.Lost = c.marked
		if c.runs {
			h.Domains[vm] = false
		}
		if obstacle, advice := whyUnfit(s, h); (obstacle != "") != c.want || strings.Contains(advice, "virsh destroy one-0") != c.want {
			t.Errorf("%s: %q, %q", name, obstacle, advice)
		}
	}
}

func TestHostIsAboutToReturnOnlyWhileItsAgentStarts(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*decide.Inventory, *loss)
		want   bool
	}{
		"its agent is due":      {func(*decide.Inventory, *loss) {}, true},
		"it was enabled":        {func(_ *decide.Inventory, l *loss) { l.Return = opennebula.ReturnEnabled }, true},
		"it is not fit for use": {func(_ *decide.Inventory, l *loss) { l.Return = "" }, false},
		"it is silent again":    {func(_ *decide.Inventory, l *loss) { l.host.Machine.State = hoststate.Silent }, false},
		"it was deleted":        {func(_ *decide.Inventory, l *loss) { l.host = nil }, false},
		"its agent is overdue":  {func(s *decide.Inventory, _ *loss) { s.Now = s.Now.Add(agentTime) }, false},
		"it has booted again": {func(s *decide.Inventory, l *loss) {
			s.Now = s.Now.Add(agentTime)
			l.Down++
		}, true},
	} {
		s, r := newSurvey(), New(Parts{})
		l := &loss{Loss: opennebula.Loss{Open: true, Down: 1, Return: opennebula.ReturnAgentDue}, host: s.Hosts[n2]}
		r.hosts.agentStartOf(s, l)
		c.change(s, l)
		if got := r.hosts.isAboutToReturn(s, l); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

// The front-end stops for a rollback before it has started the agent. Enabling the host would not start one.
func TestAgentIsStartedAgainAfterARollback(t *testing.T) {
	inWorld(t, func(w *world) {
		w.hosts[n1].agentFails = true
		w.loseN1(time.Second)
		w.forgetSent()
		w.change(10*time.Second, func() { w.boot(n1) })
		w.wantSent("offline n1; enable n1")
		w.change(0, func() {
			host := w.hosts[n1]
			host.State, host.Lost, host.agentFails = oned.HostDisabled, true, false
		})
		w.start()
		w.pass(10 * time.Second)
		w.wantSent("offline n1; enable n1")
	})
}

func TestHostOfARemovedNodeIsNotLeftOffline(t *testing.T) {
	inWorld(t, func(w *world) {
		w.start()
		w.change(0, func() { w.boot(n1) })
		for range 1000 {
			if w.hosts[n1].State == oned.HostOffline {
				break
			}
			w.pass(100 * time.Millisecond)
		}
		w.wantSent("offline n1")
		w.change(time.Minute, func() {
			w.state.Spec.Nodes = w.state.Spec.Nodes[1:]
			delete(w.state.Nodes, "n1")
		})
		w.wantSent("enable n1")
		if row := w.row(); row.IsUnfinished() {
			t.Errorf("%+v", row)
		}
	})
}

func TestHostThatIsOfflineForItsAgentIsEnabledAfterARollback(t *testing.T) {
	inWorld(t, func(w *world) {
		for _, h := range w.hosts {
			h.State = oned.HostOffline
		}
		w.hosts[n1].RestartsAgent = true
		w.hosts[n2].RestartsAgent = true
		drained := w.state.Nodes["n2"]
		drained.Standby = true
		w.state.Nodes["n2"] = drained
		w.start()
		w.pass(5 * time.Second)
		w.wantSent("enable n1")
		if w.hosts[n1].RestartsAgent || w.hosts[n2].RestartsAgent || !w.hosts[n2].drained {
			t.Errorf("n1 is %+v, and n2 is %+v", w.hosts[n1], w.hosts[n2])
		}
	})
}
