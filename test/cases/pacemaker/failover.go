package pacemaker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// managedColdStart: the cluster has formed by itself. It loses its power, and forms again.
func managedColdStart(ctx context.Context, m *pcmk.Managed) error {
	_, epoch, err := m.Holder(ctx, m.AnyUp())
	if err != nil {
		return err
	}
	client := m.Client(ctx, m.Address)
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
	if err := m.AwaitManaged(ctx, time.Minute); err != nil {
		return err
	}
	_, now, err := m.Holder(ctx, m.AnyUp())
	if err != nil || now <= epoch {
		return errors.Join(err, fmt.Errorf("epoch %d after %d", now, epoch))
	}
	v, err := client.Verify(ctx)
	return errors.Join(err, harness.NothingLost(v))
}

// managedPowerCut: the holder loses its power, and is not the leader. The service moves to one node
// and stays there.
func managedPowerCut(ctx context.Context, m *pcmk.Managed) error {
	if err := m.AwaitSettled(ctx); err != nil {
		return err
	}
	before, after, err := m.Loses(ctx, harness.PowerCut)
	if err == nil && after.Epoch != before.Epoch+1 {
		err = fmt.Errorf("epoch %d became %d: it went to more than one node", before.Epoch, after.Epoch)
	}
	if err != nil {
		return err
	}
	e, err := m.LastEvent(ctx, after.Node, "failover")
	for _, phase := range []string{"detect", "storage", "start", "probe"} {
		if err == nil && e.Phases[phase] <= 0 {
			err = fmt.Errorf("the history says nothing of the time of %s: %v", phase, e.Phases)
		}
	}
	return err
}

// dcLost: the holder is Pacemaker's DC too.
func dcLost(ctx context.Context, m *pcmk.Managed) error {
	dc, err := currentDC(ctx, m)
	if err == nil {
		err = bring(ctx, m, dc)
	}
	if err != nil {
		return err
	}
	_, _, err = m.Loses(ctx, harness.PowerCut)
	return err
}

// leaderLost: the holder is keepone's leader too.
func leaderLost(ctx context.Context, m *pcmk.Managed) error {
	_, _, err := m.Loses(ctx, func(ctx context.Context, holder *lab.Node) error { return cutLeading(ctx, m, holder) })
	return err
}

// allLost: one node is holder, leader and DC.
func allLost(ctx context.Context, m *pcmk.Managed) error {
	dc, err := currentDC(ctx, m)
	if err == nil {
		err = bring(ctx, m, dc)
	}
	if err != nil {
		return err
	}
	before, _, err := m.Loses(ctx, func(ctx context.Context, holder *lab.Node) error { return cutLeading(ctx, m, holder) })
	if err == nil && before.Node != dc {
		err = fmt.Errorf("%s was cut, the DC is %s", before.Node.Name, dc.Name)
	}
	return err
}

// othersLost: the DC loses its power, and after its return keepone's leader does. The holder is the
// third node, and its service stays.
func othersLost(ctx context.Context, m *pcmk.Managed) error {
	for _, office := range []string{"DC", "leader"} {
		dc, leader, err := spread(ctx, m)
		if err != nil {
			return err
		}
		lost := map[string]*lab.Node{"DC": dc, "leader": leader}[office]
		if err := m.Rests(ctx, 3*time.Second, func(ctx context.Context, _ *lab.Node) error {
			return errors.Join(lost.PowerCut(ctx), fenced(ctx, m, lost))
		}); err != nil {
			return fmt.Errorf("power cut of the %s: %w", office, err)
		}
		if err := errors.Join(lost.PowerOn(ctx), lost.StartPacemaker(ctx), m.AwaitPacemaker(ctx, harness.FormLimit), m.AwaitOnline(ctx, harness.FormLimit)); err != nil {
			return err
		}
	}
	return nil
}

// fenced waits until Pacemaker and keepone both know that a lost node is fenced.
func fenced(ctx context.Context, m *pcmk.Managed, lost *lab.Node) error {
	if err := m.AwaitCRM(ctx, pcmk.Bound, lost.Name+" fenced", func(v lab.CRMView) error {
		for _, n := range v.Nodes {
			if n.Name == lost.Name && !n.Online && !n.Unclean {
				return nil
			}
		}
		return fmt.Errorf("nodes in Pacemaker: %+v", v.Nodes)
	}); err != nil {
		return err
	}
	return harness.Await(ctx, pcmk.Bound, lost.Name+" fenced", func() error { // Pacemaker powers it on at once: it may be online already
		events, err := m.History(ctx, m.AnyUp(lost))
		if err != nil {
			return err
		}
		events = slices.DeleteFunc(events, func(e harness.Event) bool { return e.Kind != "node" || e.Node != lost.Name })
		if !slices.ContainsFunc(events[max(0, len(events)-2):], func(e harness.Event) bool { return strings.HasPrefix(e.Reason, "fenced") }) {
			return errors.New("keepone's history does not say so")
		}
		return nil
	})
}

// spread puts Pacemaker's DC, keepone's leader and the holder on three nodes.
func spread(ctx context.Context, m *pcmk.Managed) (dc, leader *lab.Node, err error) {
	for range 5 {
		if err := m.AwaitSettled(ctx); err != nil {
			return nil, nil, err
		}
		s, err := m.Status(ctx, m.AnyUp())
		if err != nil {
			return nil, nil, err
		}
		if dc, err = currentDC(ctx, m); err != nil {
			return nil, nil, err
		}
		leader = m.Named(s.Leader)
		holder, _, err := m.Holder(ctx, m.AnyUp())
		switch {
		case err != nil:
			return nil, nil, err
		case dc == leader: // a DC whose Pacemaker restarts loses that role
			err = errors.Join(dc.Stop(ctx, lab.Pacemakerd), dc.Start(ctx, lab.Pacemakerd), m.AwaitPacemaker(ctx, harness.FormLimit))
		case dc == holder:
			for _, n := range m.Nodes() {
				if n != dc && n != leader {
					err = bring(ctx, m, n)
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
func cutLeading(ctx context.Context, m *pcmk.Managed, holder *lab.Node) error {
	var killed time.Time
	return harness.Await(ctx, pcmk.Bound, "leadership with the holder", func() error {
		s, err := m.Status(ctx, holder)
		switch {
		case err != nil:
			return err
		case s.Leader == holder.Name:
			return holder.PowerCut(ctx)
		case s.Leader == "" || time.Since(killed) < 2*time.Second: // a killed daemon may be back already, and vote
			return fmt.Errorf("leader %q", s.Leader)
		}
		killed = time.Now()
		return errors.Join(m.Named(s.Leader).Kill(ctx, lab.Daemon), fmt.Errorf("%s led", s.Leader))
	})
}

// currentDC returns Pacemaker's DC.
func currentDC(ctx context.Context, m *pcmk.Managed) (*lab.Node, error) {
	v, err := m.AnyUp().CRM(ctx)
	if err != nil {
		return nil, err
	}
	if n := m.Named(v.DC); n != nil {
		return n, nil
	}
	return nil, fmt.Errorf("no node is the DC %q", v.DC)
}

// bring has Pacemaker move the service to a node, as an operator does, and removes the constraint.
func bring(ctx context.Context, m *pcmk.Managed, to *lab.Node) error {
	holder, _, err := m.Holder(ctx, m.AnyUp())
	if err != nil || holder == to {
		return err
	}
	if err := crmMove(ctx, m, to); err != nil {
		return err
	}
	if _, err := m.AwaitHolder(ctx, pcmk.Bound, holder); err != nil {
		return err
	}
	return crmClear(ctx, m, to)
}

// movable returns the resource that an operator moves: the whole service, or its promoted volume,
// which the rest follows.
func movable(m *pcmk.Managed) []string {
	if m.Style == pcmk.StyleOne {
		return []string{"--resource", m.Resource()}
	}
	return []string{"--resource", "rbd-" + harness.Service + "-clone", "--promoted"}
}

func crmMove(ctx context.Context, m *pcmk.Managed, to *lab.Node) error {
	return m.CRM(ctx, to, append([]string{"crm_resource", "--move", "--node", to.Name}, movable(m)...)...)
}

func crmClear(ctx context.Context, m *pcmk.Managed, ask *lab.Node) error {
	return m.CRM(ctx, ask, append([]string{"crm_resource", "--clear"}, movable(m)...)...)
}

// managerMoves unplugs the holder's cable to the clients' network. Pacemaker moves the service once.
func managerMoves(ctx context.Context, m *pcmk.Managed) error {
	holder, epoch, err := m.Holder(ctx, m.AnyUp())
	if err != nil {
		return err
	}
	if err := holder.PlugClients(false); err != nil {
		return err
	}
	if _, err := m.AwaitHolder(ctx, harness.MoveAfter+pcmk.Bound, holder); err != nil {
		return err
	}
	if _, err := lab.AwaitAnswer(ctx, m.Address, harness.Session, pcmk.Bound); err != nil {
		return err
	}
	now, after, err := m.Holder(ctx, m.AnyUp())
	if err == nil && (now == holder || after != epoch+1) {
		err = fmt.Errorf("on %s at epoch %d after %s at epoch %d: more than one move", now.Name, after, holder.Name, epoch)
	}
	return err
}
