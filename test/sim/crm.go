package sim

import (
	"context"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/corosync"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
)

// tools are the programs of Pacemaker and corosync on a node: they implement manager.Tools,
// manager.Mode and manager.Orders.
type tools struct{ n *node }

func (t tools) ReadQuorum(context.Context) (corosync.Quorum, error) {
	if t.n.view == nil {
		return corosync.Quorum{}, corosync.ErrNotRunning
	}
	q := corosync.Quorum{Quorate: t.n.quorate(), Expected: len(t.n.w.nodes), Total: len(t.n.view), Needed: len(t.n.w.nodes)/2 + 1}
	for _, m := range t.n.view {
		q.Members = append(q.Members, corosync.Member{Name: string(m.name), Votes: 1})
	}
	return q, nil
}

// ReadStatus lists the resources without their roles.
func (t tools) ReadStatus(context.Context) (crm.Status, error) {
	if t.n.pcmk == nil {
		return crm.Status{}, crm.ErrNotRunning
	}
	s := crm.Status{Quorate: t.n.quorate(), Options: crm.Options{StonithEnabled: true, MaintenanceMode: t.n.cib.maintenance}}
	if dc := t.n.pcmk.dc; dc != nil {
		s.DC = string(dc.name)
	}
	for _, m := range t.n.w.nodes {
		s.Nodes = append(s.Nodes, crm.Node{
			Name: string(m.name), Host: string(m.name), Standby: t.n.cib.standby[m.name],
			Online: slices.Contains(t.n.partners(), m), Unclean: t.n.pcmk.isUnclean(m),
		})
		if t.n.w.ring.demanded[m] > 0 {
			s.Fencing = append(s.Fencing, crm.FenceEvent{Target: string(m.name), Status: "pending", Client: "stonith_admin.1"})
		}
	}
	s.Attributes = map[string]map[string]string{}
	for name, values := range t.n.pcmk.attributeValues() {
		s.Attributes[string(name)] = values
	}
	for _, id := range t.n.w.resources() {
		t.addResource(&s, id)
	}
	return s, nil
}

func (t tools) addResource(s *crm.Status, id string) {
	r := crm.Resource{ID: id, Agent: "ocf:keepone:" + id, Managed: !t.n.cib.unmanaged[t.n.w.serviceOf(id)]}
	if t.n.cib.stopped[id] {
		r.TargetRole = "Stopped"
	}
	if t.n.cib.isStoppedProvisionally(id) {
		r.TargetRole = t.n.cib.provisional[id]
	}
	for _, m := range t.n.view {
		if m.pcmk == nil {
			continue
		}
		at := m.pcmk.history[id]
		r.Failed = r.Failed || at.failed
		if m.pcmk.pending[id] {
			r.Pending = "Starting"
		}
		if at.fails > 0 && t.n.w.now-at.last < failureTimeout {
			s.Failures = append(s.Failures, crm.Failure{Operation: id + "_start_0", Node: string(m.name)})
		}
	}
	s.Resources = append(s.Resources, r)
}

// Cleanup has the resource probed again where it has failed.
func (t tools) Cleanup(_ context.Context, resource string) error {
	for _, m := range t.n.peers() {
		if m.pcmk.history[resource].fails > 0 {
			delete(m.pcmk.history, resource)
			m.membership()
		}
	}
	return nil
}

// change is a change of the CIB by a command line tool.
func (t tools) change(ctx context.Context, f func(*conf)) error {
	if err := clock.Pause(ctx, 50*time.Millisecond); err != nil {
		return err
	}
	switch {
	case t.n.pcmk == nil:
		return crm.ErrNotRunning
	case !t.n.quorate():
		return crm.ErrNoQuorum
	}
	t.n.configure(f)
	return nil
}

func (t tools) Move(ctx context.Context, r crm.Role, node core.NodeName, ends time.Duration) error {
	service, _ := t.n.w.ordered(r.Resource)
	t.n.w.at(ends, func() {
		if t.n.cib.moves[service] == node {
			t.n.configure(func(c *conf) { delete(c.moves, service) })
		}
	})
	return t.change(ctx, func(c *conf) { c.moves[service] = node })
}

func (t tools) Clear(ctx context.Context, r crm.Role, node core.NodeName) error {
	service, _ := t.n.w.ordered(r.Resource)
	return t.change(ctx, func(c *conf) {
		if c.moves[service] == node {
			delete(c.moves, service)
		}
	})
}

func (t tools) Enable(ctx context.Context, resource string, on bool) error {
	_, id := t.n.w.ordered(resource)
	return t.change(ctx, func(c *conf) {
		if delete(c.stopped, id); !on {
			c.disable(id)
		}
	})
}

func (t tools) StopProvisionally(ctx context.Context, resource, role string) error {
	_, id := t.n.w.ordered(resource)
	return t.change(ctx, func(c *conf) {
		c.stopped[id] = true
		c.provisional[id] = role
	})
}

func (t tools) WithdrawStop(ctx context.Context, resource string) error {
	_, id := t.n.w.ordered(resource)
	return t.change(ctx, func(c *conf) {
		if c.isStoppedProvisionally(id) {
			delete(c.stopped, id)
		}
	})
}

func (t tools) ConfirmStop(ctx context.Context, resource string) error {
	_, id := t.n.w.ordered(resource)
	return t.change(ctx, func(c *conf) { delete(c.provisional, id) })
}

func (t tools) Standby(ctx context.Context, node core.NodeName, on bool) error {
	return t.change(ctx, func(c *conf) {
		if delete(c.standby, node); on {
			c.standby[node] = true
		}
	})
}

// Settle waits until the DC has nothing to do.
func (t tools) Settle(ctx context.Context) error {
	const limit = 20 * time.Second
	ctx, cancel := clock.WithTimeout(ctx, limit)
	defer cancel()
	for {
		if t.n.pcmk == nil {
			return crm.ErrNotRunning
		}
		if dc := t.n.pcmk.dc; dc != nil && dc.pcmk != nil && dc.pcmk.joined && !dc.pcmk.poked && dc.pcmk.busy == 0 {
			return nil
		}
		if err := clock.Pause(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

func (t tools) Set(ctx context.Context, on bool) error {
	return t.change(ctx, func(c *conf) { c.maintenance = on })
}
