package cases

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	addBothStyles("cold-start", managedKind{row: true}, managedColdStart)
	addBothStyles("power-cut", managedKind{row: true}, managedPowerCut)
	addManaged("dc-lost", managedKind{style: styleOne, row: true}, dcLost)
	addManaged("leader-lost", managedKind{style: stylePromotable, row: true}, leaderLost)
	addBothStyles("all-lost", managedKind{row: true}, allLost)
	addManaged("others-lost", managedKind{style: styleOne, row: true}, othersLost)
	addManaged("five-nodes", managedKind{style: stylePromotable, nodes: 5}, managedPowerCut)
	addBothStyles("unplugged", managedKind{clients: true}, managerMoves)
}

// managedBound is for a failover with Pacemaker and the recommended totem settings, on a machine
// where two other clusters form at the same time.
const managedBound = 80 * time.Second

// managedColdStart: the cluster has formed by itself. It loses its power, and forms again.
func managedColdStart(ctx context.Context, m *managed) error {
	_, epoch, err := m.holder(ctx, m.anyUp())
	if err != nil {
		return err
	}
	client := m.Client(ctx, m.address)
	defer client.Stop()
	if _, err := client.AwaitAck(ctx, time.Now(), 5*time.Second); err != nil {
		return err
	}
	for _, n := range m.Nodes() {
		if err := n.PowerCut(ctx); err != nil {
			return err
		}
	}
	client.Stop()
	for _, n := range m.Nodes() {
		if err := errors.Join(n.PowerOn(ctx), n.StartPacemaker(ctx)); err != nil {
			return err
		}
	}
	if err := m.awaitManaged(ctx, time.Minute); err != nil {
		return err
	}
	_, now, err := m.holder(ctx, m.anyUp())
	if err != nil || now <= epoch {
		return errors.Join(err, fmt.Errorf("epoch %d after %d", now, epoch))
	}
	v, err := client.Verify(ctx)
	return errors.Join(err, nothingLost(v))
}

// managedPowerCut: the holder loses its power, and is not the leader. The service moves to one node
// and stays there.
func managedPowerCut(ctx context.Context, m *managed) error {
	if err := m.awaitSettled(ctx); err != nil {
		return err
	}
	before, after, err := m.loses(ctx, powerCut)
	if err == nil && after.epoch != before.epoch+1 {
		err = fmt.Errorf("epoch %d became %d: it went to more than one node", before.epoch, after.epoch)
	}
	if err != nil {
		return err
	}
	e, err := m.lastEvent(ctx, after.node, "failover")
	for _, phase := range []string{"detect", "storage", "start", "probe"} {
		if err == nil && e.Phases[phase] <= 0 {
			err = fmt.Errorf("the history says nothing of the time of %s: %v", phase, e.Phases)
		}
	}
	return err
}

// dcLost: the holder is Pacemaker's DC too.
func dcLost(ctx context.Context, m *managed) error {
	dc, err := m.dc(ctx)
	if err == nil {
		err = m.bring(ctx, dc)
	}
	if err != nil {
		return err
	}
	_, _, err = m.loses(ctx, powerCut)
	return err
}

// leaderLost: the holder is keepone's leader too.
func leaderLost(ctx context.Context, m *managed) error {
	_, _, err := m.loses(ctx, m.cutLeading)
	return err
}

// allLost: one node is holder, leader and DC.
func allLost(ctx context.Context, m *managed) error {
	dc, err := m.dc(ctx)
	if err == nil {
		err = m.bring(ctx, dc)
	}
	if err != nil {
		return err
	}
	before, _, err := m.loses(ctx, m.cutLeading)
	if err == nil && before.node != dc {
		err = fmt.Errorf("%s was cut, the DC is %s", before.node.Name, dc.Name)
	}
	return err
}

// othersLost: the DC loses its power, and after its return keepone's leader does. The holder is the
// third node, and its service stays.
func othersLost(ctx context.Context, m *managed) error {
	for _, office := range []string{"DC", "leader"} {
		dc, leader, err := m.spread(ctx)
		if err != nil {
			return err
		}
		lost := map[string]*lab.Node{"DC": dc, "leader": leader}[office]
		if err := m.rests(ctx, 3*time.Second, func(ctx context.Context, _ *lab.Node) error {
			return errors.Join(lost.PowerCut(ctx), m.fenced(ctx, lost))
		}); err != nil {
			return fmt.Errorf("power cut of the %s: %w", office, err)
		}
		if err := errors.Join(lost.PowerOn(ctx), lost.StartPacemaker(ctx), m.AwaitPacemaker(ctx, formLimit), m.awaitOnline(ctx, formLimit)); err != nil {
			return err
		}
	}
	return nil
}

// fenced waits until Pacemaker and keepone both know that a lost node is fenced.
func (m *managed) fenced(ctx context.Context, lost *lab.Node) error {
	if err := m.AwaitCRM(ctx, managedBound, lost.Name+" fenced", func(v lab.CRMView) error {
		for _, n := range v.Nodes {
			if n.Name == lost.Name && !n.Online && !n.Unclean {
				return nil
			}
		}
		return fmt.Errorf("nodes in Pacemaker: %+v", v.Nodes)
	}); err != nil {
		return err
	}
	return await(ctx, managedBound, lost.Name+" fenced", func() error { // Pacemaker powers it on at once: it may be online already
		events, err := m.history(ctx, m.anyUp(lost))
		if err != nil {
			return err
		}
		events = slices.DeleteFunc(events, func(e event) bool { return e.Kind != "node" || e.Node != lost.Name })
		if !slices.ContainsFunc(events[max(0, len(events)-2):], func(e event) bool { return strings.HasPrefix(e.Reason, "fenced") }) {
			return errors.New("keepone's history does not say so")
		}
		return nil
	})
}

// spread puts Pacemaker's DC, keepone's leader and the holder on three nodes.
func (m *managed) spread(ctx context.Context) (dc, leader *lab.Node, err error) {
	for range 5 {
		if err := m.awaitSettled(ctx); err != nil {
			return nil, nil, err
		}
		s, err := m.status(ctx, m.anyUp())
		if err != nil {
			return nil, nil, err
		}
		if dc, err = m.dc(ctx); err != nil {
			return nil, nil, err
		}
		leader = m.named(s.Leader)
		holder, _, err := m.holder(ctx, m.anyUp())
		switch {
		case err != nil:
			return nil, nil, err
		case dc == leader: // a DC whose Pacemaker restarts loses that role
			err = errors.Join(dc.Stop(ctx, lab.Pacemakerd), dc.Start(ctx, lab.Pacemakerd), m.AwaitPacemaker(ctx, formLimit))
		case dc == holder:
			for _, n := range m.Nodes() {
				if n != dc && n != leader {
					err = m.bring(ctx, n)
				}
			}
		case leader != nil && leader != holder:
			return dc, leader, nil
		}
		if err != nil {
			return nil, nil, err
		}
	}
	return nil, nil, errors.New("DC, leader and holder were never on three nodes")
}

// cutLeading kills the leader's keeponed until the holder leads, while the service continues, and
// cuts the holder's power at once: a holder gives up the leadership after three seconds.
func (m *managed) cutLeading(ctx context.Context, holder *lab.Node) error {
	var killed time.Time
	return await(ctx, managedBound, "leadership with the holder", func() error {
		s, err := m.status(ctx, holder)
		switch {
		case err != nil:
			return err
		case s.Leader == holder.Name:
			return holder.PowerCut(ctx)
		case s.Leader == "" || time.Since(killed) < 2*time.Second: // a killed daemon may be back already, and vote
			return fmt.Errorf("leader %q", s.Leader)
		}
		killed = time.Now()
		return errors.Join(m.named(s.Leader).Kill(ctx, lab.Daemon), fmt.Errorf("%s led", s.Leader))
	})
}

// dc returns Pacemaker's DC.
func (m *managed) dc(ctx context.Context) (*lab.Node, error) {
	v, err := m.anyUp().CRM(ctx)
	if err != nil {
		return nil, err
	}
	if n := m.named(v.DC); n != nil {
		return n, nil
	}
	return nil, fmt.Errorf("no node is the DC %q", v.DC)
}

// bring has Pacemaker move the service to a node, as an operator does, and removes the constraint.
func (m *managed) bring(ctx context.Context, to *lab.Node) error {
	holder, _, err := m.holder(ctx, m.anyUp())
	if err != nil || holder == to {
		return err
	}
	if err := m.crmMove(ctx, to); err != nil {
		return err
	}
	if _, err := m.awaitHolder(ctx, managedBound, holder); err != nil {
		return err
	}
	return m.crmClear(ctx, to)
}

// movable returns the resource that an operator moves: the whole service, or its promoted volume,
// which the rest follows.
func (m *managed) movable() []string {
	if m.style == styleOne {
		return []string{"--resource", m.resource()}
	}
	return []string{"--resource", "rbd-" + service + "-clone", "--promoted"}
}

func (m *managed) crmMove(ctx context.Context, to *lab.Node) error {
	return m.crm(ctx, to, append([]string{"crm_resource", "--move", "--node", to.Name}, m.movable()...)...)
}

func (m *managed) crmClear(ctx context.Context, ask *lab.Node) error {
	return m.crm(ctx, ask, append([]string{"crm_resource", "--clear"}, m.movable()...)...)
}

// crm runs one of Pacemaker's own tools.
func (m *managed) crm(ctx context.Context, n *lab.Node, argv ...string) error {
	ctx, cancel := context.WithTimeout(ctx, managedBound) // pcs waits for the result
	defer cancel()
	out, err := n.Exec(ctx, argv...)
	m.Logf("%s: %s → %s", n.Name, strings.Join(argv, " "), strings.TrimSpace(out))
	return err
}

// managerMoves unplugs the holder's cable to the clients' network. Pacemaker moves the service once.
func managerMoves(ctx context.Context, m *managed) error {
	holder, epoch, err := m.holder(ctx, m.anyUp())
	if err != nil {
		return err
	}
	if err := holder.PlugClients(false); err != nil {
		return err
	}
	if _, err := m.awaitHolder(ctx, moveAfter+managedBound, holder); err != nil {
		return err
	}
	if _, err := lab.AwaitAnswer(ctx, m.address, session, managedBound); err != nil {
		return err
	}
	now, after, err := m.holder(ctx, m.anyUp())
	if err == nil && (now == holder || after != epoch+1) {
		err = fmt.Errorf("on %s at epoch %d after %s at epoch %d: more than one move", now.Name, after, holder.Name, epoch)
	}
	return err
}
