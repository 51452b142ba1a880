package sim

import (
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/doctor"
	pkgceph "github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// This file gives the operator and the checks what the commands of keepone would show.

var statusFeatures = []status.Feature{opennebula.Status, opennebula.ProtectionStatus, plan.Status}

// status returns what `keepone status` shows. The cluster has a leader.
func (w *World) status() status.Status { return status.NewStatus(w.snapshot(), statusFeatures) }

// snapshot returns what the leader gives to the command line.
func (w *World) snapshot() api.Snapshot {
	leader := w.raft.leader
	state := *leader.daemon.state()
	facts := api.Facts{
		Self: leader.name, Leader: leader.name, Quorum: true, Now: leader.daemon.clusterNow(), At: w.wall(),
		View: leader.daemon.observer.View(state, leader.read(), w.raft.voterNames()), Own: map[core.NodeName]api.Own{},
		Links: leader.daemon.linkAges(), BMC: map[core.NodeName]string{}, Forecast: leader.forecast(),
	}
	facts.View.CorosyncQuorate = leader.daemon.corosyncQuorate()
	outlook := doctor.NewCephOutlook(state.Spec, w.surveyCeph(), facts.Now)
	for _, n := range w.nodes {
		if n.daemon != nil {
			own := api.Own{Ceph: outlook}
			opennebula.OwnRepairs.Set(&own.Extra, n.daemon.frontEnd.Repairs.RepairsLeft())
			facts.Own[n.name] = own
		}
	}
	for _, machine := range state.Spec.Machines() {
		facts.BMC[machine.Name], _ = state.BMCProblem(facts.View, machine.Name)
	}
	return api.Snapshot{State: state, Facts: facts}
}

// surveyCeph returns the layout of the simulated Ceph.
func (w *World) surveyCeph() api.Ceph {
	if !w.ceph.answers() {
		return api.Ceph{Problem: "Ceph does not answer"}
	}
	survey := pkgceph.Survey{Access: pkgceph.Access{MarksDown: true}}
	if !w.shape.Converged {
		return api.Ceph{Survey: survey}
	}
	survey.Layout.Pools = w.ceph.pools()
	for i, n := range w.nodes {
		name := string(n.name)
		if i < w.ceph.monitors() {
			survey.Layout.Monitors = append(survey.Layout.Monitors, pkgceph.Monitor{Name: name, Host: name, InQuorum: n.alive()})
		}
		survey.Layout.OSDs = append(survey.Layout.OSDs, pkgceph.OSD{ID: i, Host: name, Up: n.alive()})
	}
	return api.Ceph{Survey: survey}
}

// isAdvised reports whether a card of the status prints a command, and does not say to wait.
func (w *World) isAdvised(format string, args ...any) bool {
	return w.hasAdvice("", "`"+fmt.Sprintf(format, args...)+"`")
}

// hasAdvice reports whether a card that does not say to wait has some words in its steps, or in those of its problems. If a
// machine is given, only its problems count.
func (w *World) hasAdvice(machine core.NodeName, words string) bool {
	if !w.hasLeader() {
		return false
	}
	advises := func(p status.Problem) bool {
		isAbout := machine == "" || p.Subject.Name == string(machine)
		return isAbout && strings.Contains(p.Next, words)
	}
	return slices.ContainsFunc(w.status().Cards, func(c status.Card) bool {
		hasStep := machine == "" && strings.Contains(strings.Join(c.Steps, " "), words)
		return !c.Wait && (hasStep || slices.ContainsFunc(c.Details, advises))
	})
}

// isStoppedByOperator reports whether a service is stopped, and not by a plan. A plan has to undo its own requests.
func isStoppedByOperator(s *core.State, name core.ServiceName) bool {
	if !s.Services[name].Stopped {
		return false
	}
	for _, r := range slices.Backward(s.Requests) {
		if r.Kind == core.RequestStop && r.Service == name {
			return history.PlanOf(r.By) == history.NoPlan
		}
	}
	return true
}

func isOperatorsMaintenance(s *core.State) bool {
	return s.Maintenance.On && history.PlanOf(s.Maintenance.Reason) == history.NoPlan
}

// bootUnlessFenced repairs a machine that has lost its power. One that keepone has powered off needs the advice of the status.
func (w *World) bootUnlessFenced(n *node) {
	switch {
	case !n.isFencedOff || n.isPlugPulled:
		n.boot()
	case !w.hasLeader():
		w.excused.use(excuseNoQuorum)
		n.boot()
	case w.isAdvised("keepone power on %s", n.name):
		w.use(api.MethodPowerOn, api.PowerOn{Machine: n.name}, nothing)
	case w.hasAdvice(n.name, "check its power"), w.hasAdvice(n.name, "power it on"), w.hasAdvice(n.name, "power "+string(n.name)+" on"):
		n.boot() // with its power button, because keepone can't use its device
	}
}

// traceStatus adds what the operator was told to the trace.
func (w *World) traceStatus() {
	if !w.hasLeader() {
		return
	}
	for _, c := range w.status().Cards {
		w.say("the status says: %s; wait=%t %q", c.Title, c.Wait, c.Steps)
	}
}
