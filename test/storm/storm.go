package storm

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// storm injects faults into a cluster whose front-end is in use.
type storm struct {
	subject
	orders chaosOrders
	site   *site
	tell   harness.Narrator
	work   string // folder for the evidence of a storm that found something

	plan   *planner
	users  *lab.Users
	tenant *tenant // nil with the stand-in
	began  time.Time
	epoch  uint64 // at the start
	faults int
	kinds  map[string]bool
	paused map[*lab.Node]bool
	hurt   []*lab.Node // nodes with a fault, which are not queried
	undo   [][]string  // operator's commands after the repair
	events map[uint64]harness.Event
	gaps   []time.Duration // outages seen by users, one for each fault with a failover
	wrong  []string        // guarantees that were broken

	predictions predictions
	unexplained []string // errors in the history
	explained   []explanation

	vmsAtRepair map[int]vmProgress // by virtual machine

	diskHangs map[*lab.Node]bool
	full      bool // the pool refuses writes
	clocksSet bool // since the last fault
	// repaired has, by node, the boot in which its programs were repaired since the last fault.
	repaired [lab.MaxNodes + 1]int
}

func newStorm(o chaosOrders, formed subject, tell harness.Narrator, work string) *storm {
	return &storm{
		subject: formed, orders: o, site: o.site(), tell: tell, work: work, plan: newPlanner(o.Seed, o.Manager, o.site()),
		kinds: map[string]bool{}, paused: map[*lab.Node]bool{}, diskHangs: map[*lab.Node]bool{}, events: map[uint64]harness.Event{},
	}
}

// rage injects faults until the time is over or the cluster does not recover, and then judges. It
// returns an error only if the lab fails.
func (s *storm) rage(ctx context.Context) (verdict, error) {
	s.users = s.Users(ctx, s.Address, s.site.users)
	defer s.users.Stop()
	if s.HasRealFrontend() {
		s.tenant = s.startTenant(ctx)
		defer s.tenant.stop()
	}
	s.began = time.Now()
	holder, epoch, err := s.Holder(ctx, s.AnyUp())
	if err != nil {
		return verdict{}, err
	}
	s.epoch = epoch
	s.tell.Say("the front-end answers on %s (epoch %d); %d users outside append and read records", holder.Name, epoch, s.site.users)
	if err := s.remember(ctx); err != nil {
		return verdict{}, err
	}
	for round := 0; len(s.wrong) == 0 && time.Since(s.began) < s.orders.Duration && (s.orders.Faults == 0 || s.faults < s.orders.Faults); round++ {
		f, isPredicted := s.predictedFault(round)
		if !isPredicted {
			f = s.plan.next()
		}
		if err := s.endure(ctx, f); err != nil {
			return verdict{}, err
		}
	}
	return s.judge(ctx)
}

// endure injects one fault and the one beside it, repairs them, and waits until the cluster has
// recovered.
func (s *storm) endure(ctx context.Context, f fault) error {
	first, words := s.target(ctx, f.on)
	var said *forecast
	if f.isPredicted {
		var err error
		if said, err = s.forecastLoss(ctx, f, first); err != nil {
			return err
		}
	}
	began := time.Now()
	if err := s.strike(ctx, f, first, words); err != nil {
		return err
	}
	if said != nil {
		s.compare(ctx, said, began)
	}
	if f.beside != nil {
		if err := errors.Join(harness.Pass(ctx, f.hold/2), s.strikeBeside(ctx, f, first)); err != nil {
			return err
		}
	}
	if err := harness.Pass(ctx, f.hold-time.Since(began)); err != nil {
		return err
	}
	repaired := time.Now()
	reason := s.awaitWell(ctx, repaired)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if reason != nil {
		s.wrong = append(s.wrong, fmt.Sprintf("after fault %d (%v) the cluster was not whole again within %v: %v", s.faults, f, s.site.well, reason))
		s.tell.Say("        not whole again: %v", reason)
		return nil
	}
	s.wholeAgain()
	known := len(s.events)
	if err := s.remember(ctx); err != nil {
		return err
	}
	s.after(began, repaired, known, said)
	return nil
}

// strikeBeside injects the second fault of f, unless the first one on the same node prevents that.
func (s *storm) strikeBeside(ctx context.Context, f fault, first *lab.Node) error {
	n, words := s.target(ctx, f.beside.on)
	if n == first && f.kind.obstructs(f.beside.kind, s.site.machines) {
		s.tell.Say("        %s is left out: it can't be injected into %s during %s", f.beside.kind.name, words, f.kind.name)
		return nil
	}
	return s.strike(ctx, *f.beside, n, words)
}

// strike injects a fault into a node, which words describes. It returns an error only if ctx has ended.
func (s *storm) strike(ctx context.Context, f fault, n *lab.Node, words string) error {
	s.faults++
	s.kinds[f.kind.name] = true
	said := fmt.Sprintf(f.kind.says, words)
	s.tell.Say("fault %d: %s (%s)", s.faults, said, f.kind.name)
	s.Logf("fault %d: %s", s.faults, said)
	if f.kind.manager == "" || !f.kind.beside {
		s.hurt = append(s.hurt, n)
	}
	s.explain(f.kind, n)
	s.repaired, s.clocksSet = [lab.MaxNodes + 1]int{}, false
	bounded, cancel := context.WithTimeout(ctx, s.site.strike)
	defer cancel()
	if err := f.kind.strike(bounded, s, n); err != nil {
		// Another fault may have broken the same thing already. That is only logged, and so is a
		// timeout: the storm must reach its verdict.
		s.tell.Say("        %s: %.120s", f.kind.name, firstLine(err.Error()))
	}
	return context.Cause(ctx)
}

// target returns the node that has the role now, and its description.
func (s *storm) target(ctx context.Context, on role) (*lab.Node, string) {
	ctx, cancel := context.WithTimeout(ctx, s.site.ask)
	defer cancel()
	now, _ := s.Status(ctx, s.ask(nil)) // unknown without an answer: then any node will do
	var holder, leader *lab.Node
	leader = s.Named(now.Leader)
	for _, svc := range now.Services {
		holder = s.Named(svc.Holder)
	}
	var target *lab.Node
	switch on {
	case theHolder:
		target = holder
	case theLeader:
		target = leader
	case another:
		for _, n := range s.Nodes() {
			if n != holder && n != leader && n.IsUp() {
				target = n
			}
		}
	}
	if target == nil {
		target = s.Last(nil)
	}
	if target == nil {
		target = s.Node(1)
	}
	var roles []string
	if target == holder {
		roles = append(roles, "holder")
	}
	if target == leader {
		roles = append(roles, "leader")
	}
	if len(roles) == 0 {
		return target, target.Name
	}
	return target, target.Name + " (" + strings.Join(roles, ", ") + ")"
}

// ask returns a node that can be queried, preferably one without a fault.
func (s *storm) ask(not *lab.Node) *lab.Node { return s.AnyUp(append(slices.Clone(s.hurt), not)...) }

// later adds an operator's command for the time after the repair.
func (s *storm) later(args ...string) { s.undo = append(s.undo, args) }

// awaitWell repairs everything repeatedly until the cluster has recovered. It returns what is still
// wrong at the end.
func (s *storm) awaitWell(ctx context.Context, repaired time.Time) error {
	helped := false
	s.vmsAtRepair = map[int]vmProgress{}
	for {
		began := time.Now()
		s.repair(ctx)
		reason := s.unhealthy(ctx, repaired)
		if reason == nil {
			s.hurt, s.undo = nil, nil
			return nil
		}
		if ctx.Err() != nil || time.Since(repaired) > s.site.well {
			return reason
		}
		if time.Since(repaired) > s.site.help && !helped {
			helped = true
			s.help(ctx, reason)
		}
		rest := 300 * time.Millisecond
		if s.site.machines {
			rest = min(2*time.Second, lab.PollInterval(time.Since(began))) // a query to a dead node takes its whole timeout
		}
		_ = harness.Pass(ctx, rest) // the next check of ctx ends it
	}
}

// repair repairs what faults have broken. What can't be repaired now is tried again.
func (s *storm) repair(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, s.site.strike)
	defer cancel()
	err := errors.Join(s.ContinueCeph(), s.repairMachines(ctx))
	for _, n := range s.Nodes() {
		if n.IsUp() && s.paused[n] {
			err = errors.Join(err, n.Continue(ctx))
		}
		if err == nil {
			delete(s.paused, n)
		}
	}
	err = errors.Join(err, harness.Each(s.Nodes(), func(n *lab.Node) error { return s.repairNode(ctx, n) }))
	if s.site.machines && err == nil && !s.clocksSet {
		err = machines.SetClocks(ctx, s.subject.Cluster)
		s.clocksSet = err == nil
	}
	if err != nil {
		s.Logf("repair: %v", err)
		return
	}
	s.runUndoCommands(ctx)
}

// runUndoCommands tries each command of later, and keeps those that fail. One may need a later one: a service can't be
// started before maintenance mode is off.
func (s *storm) runUndoCommands(ctx context.Context) {
	var left [][]string
	for _, args := range s.undo {
		if _, err := s.Keepone(ctx, s.AnyUp(), args...); err != nil {
			s.Logf("not yet: %v", err)
			left = append(left, args)
		}
	}
	s.undo = left
}

func (s *storm) repairNode(ctx context.Context, n *lab.Node) error {
	if !s.site.machines {
		return harness.RepairNode(ctx, n, s.managed != nil)
	}
	return errors.Join(n.Heal(ctx), n.BMC().Heal(ctx), n.PowerOn(ctx), s.repairPrograms(ctx, n))
}

// help does what an operator would do on request: clear failures in keepone and Pacemaker.
func (s *storm) help(ctx context.Context, reason error) {
	s.tell.Say("        not whole yet (%.150v): an operator has failures forgotten", reason)
	ctx, cancel := context.WithTimeout(ctx, s.site.strike)
	defer cancel()
	if _, err := s.Keepone(ctx, s.AnyUp(), "service", "start", harness.Service, "--no-wait"); err != nil {
		s.Logf("%v", err)
	}
	if s.managed == nil {
		return
	}
	if err := s.managed.CRM(ctx, s.AnyUp(), "crm_resource", "--cleanup"); err != nil {
		s.Logf("%v", err)
	}
}

// unhealthy returns what is missing for a healthy cluster: every node takes part and could take over,
// the service answers its users, and no request is open.
func (s *storm) unhealthy(ctx context.Context, repaired time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, s.site.ask)
	defer cancel()
	now, err := s.Status(ctx, s.AnyUp())
	switch {
	case err != nil:
		return err
	case len(s.undo) > 0:
		return fmt.Errorf("keepone %v was not done yet", s.undo[0])
	case !now.Quorum || now.Leader == "":
		return errors.New("no leader with a quorum")
	case len(now.Services) == 0:
		return errors.New("no service in the status yet")
	case len(now.Requests) > 0:
		return fmt.Errorf("%s is in progress: %s", now.Requests[0].What, now.Requests[0].Now)
	}
	for _, n := range now.Nodes {
		if n.State != "online" || !n.Voter {
			return fmt.Errorf("%s is %s, voter %v: %s", n.Name, n.State, n.Voter, n.Reason)
		}
	}
	for _, svc := range now.Services {
		if svc.State != "running" || len(svc.Next) < len(s.Nodes())-1 {
			return fmt.Errorf("%s is %s on %s, %v could take it: %s", svc.Name, svc.State, svc.Holder, svc.Next, svc.Reason)
		}
	}
	if !s.users.AckedAfter(repaired) {
		return errors.New("no user's record was acknowledged yet")
	}
	if s.site.cloud {
		return s.cloudUnhealthy(ctx)
	}
	if s.managed != nil {
		return ofOneMind(ctx, s.managed, now.Services[0].Holder)
	}
	return nil
}

// ofOneMind returns an error unless every node takes part in Pacemaker, and Pacemaker has the
// container where the grant is.
func ofOneMind(ctx context.Context, m *pcmk.Managed, holder string) error {
	v, err := m.AnyUp().CRM(ctx)
	if err != nil {
		return err
	}
	for _, n := range m.Nodes() {
		if !v.IsOnline(n.Name) {
			return fmt.Errorf("%s is not online in Pacemaker", n.Name)
		}
	}
	if at := v.Holder(m.Resource()); at != holder {
		return fmt.Errorf("keepone's grant is on %s, Pacemaker has %s on %q", holder, m.Resource(), at)
	}
	return nil
}

// remember keeps the history. The cluster itself drops the oldest events.
func (s *storm) remember(ctx context.Context) error {
	events, err := s.History(ctx, s.AnyUp())
	for _, e := range events {
		s.events[e.ID] = e
	}
	return err
}

// past returns the remembered history, oldest first.
func (s *storm) past() []harness.Event {
	all := make([]harness.Event, 0, len(s.events))
	for _, e := range s.events {
		all = append(all, e)
	}
	slices.SortFunc(all, func(a, b harness.Event) int { return int(a.ID) - int(b.ID) })
	return all
}

// after logs the effect of a fault: the events in the history, and what users noticed.
func (s *storm) after(struck, repaired time.Time, known int, said *forecast) {
	past := s.past()
	gap := s.users.LongestGap(struck).Length()
	failovers := 0
	for _, e := range past[min(known, len(past)):] {
		switch e.Kind {
		case "failover":
			failovers++
			if told := e.Phases["total"]; told > gap.Seconds()+s.site.phasesSlack.Seconds() {
				s.unexplained = append(s.unexplained, fmt.Sprintf("the history says that the failover to epoch %d took %.1f s, its users waited for %.1f s", e.Epoch, told, gap.Seconds()))
			}
			if told := e.Phases["total"]; said != nil && math.Abs(told-said.downtime(gap)) > s.site.accuracy.Seconds() {
				s.unexplained = append(s.unexplained, fmt.Sprintf("the downtime before epoch %d is recorded as %.1f s, but was %.1f s", e.Epoch, told, said.downtime(gap)))
			}
			s.tell.Say("        failover %s → %s by the proof of %s, epoch %d, %.1f s", e.From, e.To, e.Proof, e.Epoch, e.Phases["total"])
		case "switchover":
			s.tell.Say("        switchover %s → %s, epoch %d", e.From, e.To, e.Epoch)
		}
	}
	if failovers > 0 {
		s.gaps = append(s.gaps, gap)
	}
	s.tell.Say("        recovered %.1f s after the repair; the longest wait of a user was %.1f s", time.Since(repaired).Seconds(), gap.Seconds())
}

func firstLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	return line
}
