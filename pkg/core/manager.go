package core

import (
	"cmp"
	"fmt"
	"time"
)

// Under a cluster manager such as Pacemaker, the manager decides where services run. A holder
// starts only what the manager claims there. keepone does not restart or move services, but it
// still decides which node gets the grant.

// demoteDelay is how long a holder may have a volume without a container. After that, a start on
// another node makes the leader order its release. It races the two reports, 2 s each, that follow
// the manager's own stop and demotion.
const demoteDelay = 5 * time.Second

// Promoted reports that the volume is mapped on the holder and the container does not run. Either
// nothing more was claimed, or the cluster manager has stopped the container.
type Promoted struct {
	Service ServiceName
	Epoch   Epoch
	BootID  BootID
	Run     int
	Storage time.Duration // from grant to mapped volume
}

// Kind implements Command.
func (Promoted) Kind() string { return "Promoted" }

func (c Promoted) apply(n *nextState) error {
	svc, err := n.serviceHeldBy(c.Service, c.Epoch, c.BootID)
	if err != nil {
		return err
	}
	g := svc.Grant
	switch {
	case g.Run != c.Run || !g.Staged:
		return fmt.Errorf("run %d is %s: %w", g.Run, g.Phase, ErrStale)
	case g.Phase != PhaseStarting && g.Phase != PhaseRunning && g.Phase != PhaseFailed:
		return fmt.Errorf("the grant is %s: %w", g.Phase, ErrStale)
	}
	event := Event{
		Kind: EventPromoted, Service: c.Service, Node: g.Node, Epoch: c.Epoch,
		Reason: "the container has stopped; the volume stays mapped",
	}
	switch {
	case g.Phase == PhaseStarting && g.Stage == StagePromoted:
		event.Reason = fmt.Sprintf("volume mapped on %s", g.Node)
		event.Phases = &Phases{Storage: c.Storage}
		g.Times.Promoted = n.Now
	case g.Phase == PhaseStarting:
		event.Reason = "the start of the container was cancelled; the volume stays mapped"
	}
	g.Stage = StagePromoted
	g.Phase = PhasePromoted
	g.Since = n.Now
	svc.Rollback = svc.Rollback.completed()
	n.putService(svc)
	n.addEvent(event)
	return nil
}

// StartContainer orders a holder with a mapped volume to start the container as the next run.
type StartContainer struct {
	Service ServiceName
	Epoch   Epoch
	Run     int // number of the previous run
}

// Kind implements Command.
func (StartContainer) Kind() string { return "StartContainer" }

func (c StartContainer) apply(n *nextState) error {
	svc, err := n.grantedService(c.Service, c.Epoch)
	if err != nil {
		return err
	}
	g := svc.Grant
	if g.Run != c.Run || !g.awaitsContainerStart() {
		return fmt.Errorf("run %d is %s: %w", g.Run, g.Phase, ErrStale)
	}
	g.Run++
	g.Stage = StageRunning
	g.Phase = PhaseStarting
	g.Since = n.Now
	if !g.Answered {
		g.Times.ContainerOrdered = n.Now
	}
	n.putService(svc)
	return nil
}

// awaitsContainerStart reports whether the cluster manager starts the container separately, and it does not run now.
func (g *Grant) awaitsContainerStart() bool {
	return g.Staged && (g.Phase == PhasePromoted || g.Phase == PhaseFailed)
}

// Eligibility says whether a node may run a service.
type Eligibility struct {
	OK       bool   // it has the grant, or could get it
	Reason   string // why not
	Score    int    // higher is better; 0 if not OK
	Excluded bool   // by the cluster document, so that waiting does not help
}

// Scores for the cluster manager. The holder's score is above that of any other node.
const (
	scoreHolder = 1000
	scoreBest   = 100
	scoreStep   = 10 // between candidates, best first
	scoreLeast  = 1
)

// Eligibilities returns the eligibility of each node for each service. The cluster manager chooses
// by it.
func Eligibilities(s State, v View, now Time) map[ServiceName]map[NodeName]Eligibility {
	d := &decider{s: s, v: v, now: max(now, s.Now)}
	all := map[ServiceName]map[NodeName]Eligibility{}
	for _, spec := range s.Spec.Services {
		all[spec.Name] = d.eligibilities(s.Services[spec.Name])
	}
	return all
}

func (d *decider) eligibilities(svc Service) map[NodeName]Eligibility {
	able := map[NodeName]Eligibility{}
	withheld := d.withheldReason(svc)
	for _, node := range d.s.Spec.Nodes {
		able[node.Name] = Eligibility{
			Reason:   cmp.Or(withheld, d.ineligibleReason(svc, node.Name)),
			Excluded: node.Witness || !d.s.Spec.MayHold(node.Name, svc.Name),
		}
	}
	var holder Eligibility
	if g := svc.Grant; g != nil && d.s.Nodes[g.Node].BootID == g.BootID {
		holder = d.s.HolderEligibility(svc.Name)
	}
	if withheld == "" {
		found, _ := d.candidates(svc, "")
		score := scoreBest
		if holder.Score == score {
			score -= scoreStep // the new holder keeps the score that it was chosen for
		}
		for _, name := range found {
			if holder.OK && name == svc.Grant.Node {
				continue
			}
			able[name] = Eligibility{OK: true, Score: score}
			score = max(score-scoreStep, scoreLeast)
		}
	}
	if holder != (Eligibility{}) {
		able[svc.Grant.Node] = holder
	}
	d.excludeUnconnected(svc, able)
	return able
}

// withheldReason returns why no node can get the service now, or "".
func (d *decider) withheldReason(svc Service) string {
	switch {
	case svc.Stopped:
		return stoppedByOperator(svc.Name)
	case d.s.Maintenance.On:
		return "maintenance mode: no service is started or moved until it ends"
	}
	return ""
}

func stoppedByOperator(name ServiceName) string {
	return fmt.Sprintf("an operator stopped it; `keepone service start %s` starts it", name)
}

// HolderEligibility returns the eligibility of the service's holder. It does not need a leader: a
// holder without contact to the leader keeps its grant.
func (s *State) HolderEligibility(name ServiceName) Eligibility {
	g := s.Services[name].Grant
	switch {
	case g == nil:
		return Eligibility{Reason: "it is not assigned to any node"}
	case s.isFenceTarget(g.BootID, Target{Service: name, Epoch: g.Epoch}):
		return Eligibility{Reason: "being fenced"}
	case g.isEnding():
		return Eligibility{Reason: "its grant is " + string(g.Phase)}
	case s.Nodes[g.Node].Standby:
		// it may keep the service until another node can take it
		return Eligibility{OK: true, Score: scoreLeast}
	case g.isStartingUp():
		return Eligibility{OK: true, Score: scoreBest}
	}
	return Eligibility{OK: true, Score: scoreHolder}
}

// isStartingUp reports whether the service has not passed its probes yet under the grant. The holder's score does not
// change until then, because Pacemaker aborts its transition whenever an attribute changes, even in the middle of
// a takeover.
func (g *Grant) isStartingUp() bool {
	return !g.Answered && (g.Phase == PhaseStarting || g.Phase == PhasePromoted)
}

// managed reports whether a cluster manager starts and stops the services.
func (s *State) managed() bool { return s.Spec.Manager == ManagerPacemaker }

// claim returns how far the cluster manager wants the service started on the node, as the node's
// daemon reports it.
func (d *decider) claim(node NodeName, name ServiceName) (Stage, bool) {
	r := d.v.Nodes[node].Report
	if r == nil {
		return "", false
	}
	stage, ok := r.Claims[name]
	return stage, ok
}

// placeForManager grants a service without a grant to the node where the cluster manager starts it,
// if that node may have it.
func (d *decider) placeForManager(svc Service) {
	why := map[string][]string{}
	for _, node := range d.s.NodeNames() {
		stage, ok := d.claim(node, svc.Name)
		if !ok {
			continue
		}
		d.raiseEpoch(svc)
		svc = d.s.Services[svc.Name]
		reason := d.ineligibleReason(svc, node)
		if svc.Stopped {
			reason = stoppedByOperator(svc.Name)
		}
		if reason == "" {
			d.grantTo(svc, node, stage)
			return
		}
		why[reason] = append(why[reason], string(node))
	}
	d.setBlocked(svc.Name, joinReasons(why))
}

// followManager orders the holder to start what the cluster manager claims there. If the manager starts the service
// on another node and the holder can't report that it has stopped, followManager ends the grant.
func (d *decider) followManager(svc Service) {
	g := *svc.Grant
	stage, claimed := d.claim(g.Node, svc.Name)
	switch {
	case svc.Stopped && g.Phase != PhaseReleasing:
		d.propose(Release{
			Service: svc.Name, Epoch: g.Epoch, Cause: CauseStart, Reason: "stopped by an operator",
			Facts: &EventFacts{What: WhatReleasedByOperator, RequestKind: RequestStop},
		})
	case d.s.clientsCutOff(svc):
		// no run of this grant can write; the cluster manager starts the service again under
		// another grant
		if g.Phase != PhaseReleasing {
			d.propose(Release{
				Service: svc.Name, Epoch: g.Epoch, Cause: CauseRelocate, Reason: "its storage clients were cut off",
				Facts: &EventFacts{What: WhatReleasedForFailure},
			})
		}
	case claimed && stage == StageRunning && g.awaitsContainerStart():
		d.propose(StartContainer{Service: svc.Name, Epoch: g.Epoch, Run: g.Run})
	case d.stoppedByManager(svc):
		d.orderFence(svc, "started on another node, and the old holder's daemon does not report that it has stopped", false)
	case !claimed && d.forgottenByManager(svc):
		d.propose(Release{
			Service: svc.Name, Epoch: g.Epoch, Cause: CauseRelocate,
			Reason: fmt.Sprintf("the cluster manager starts it on another node, and no container runs on %s", g.Node),
			Facts:  &EventFacts{What: WhatReleasedForManager},
		})
	}
}

// forgottenByManager reports whether the cluster manager starts the service on another node while
// the holder has the volume mapped, no container, and a daemon that responds.
//
// The manager stops a holder that it knows of first. It loses track of one whose resources are
// refreshed while its node leaves the cluster: Pacemaker 2.1.5 lets the node leave without waiting
// for the probes. The start on the other node would wait for the grant until its timeout, again and
// again.
func (d *decider) forgottenByManager(svc Service) bool {
	g := svc.Grant
	containerIsDown := g.Phase == PhasePromoted || g.Phase == PhaseFailed
	if !containerIsDown || d.now.Sub(g.Since) <= demoteDelay {
		return false
	}
	return d.v.Nodes[g.Node].Report != nil && d.claimedElsewhere(svc)
}

// stoppedByManager reports whether the cluster manager starts the service on another node while the
// holder's daemon is not there to report that it has stopped. The manager starts it elsewhere only
// after it has stopped it on the holder, or had the node fenced.
func (d *decider) stoppedByManager(svc Service) bool {
	v := d.v.Nodes[svc.Grant.Node]
	onlyDaemonIsDown := v.isOnlineWith(svc.Grant.BootID) && !v.Daemon
	return d.s.managed() && onlyDaemonIsDown && d.claimedElsewhere(svc)
}

// claimedElsewhere reports whether the cluster manager starts the service on an eligible node other than the holder.
func (d *decider) claimedElsewhere(svc Service) bool {
	for _, node := range d.s.NodeNames() {
		if _, ok := d.claim(node, svc.Name); ok && node != svc.Grant.Node && d.ineligibleReason(svc, node) == "" {
			return true
		}
	}
	return false
}
