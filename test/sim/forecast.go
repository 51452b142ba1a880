package sim

import (
	"maps"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

// This file stands in for crm_simulate. It runs the model of the scheduler on a copy of what the DC knows, and lets every
// action succeed. So the seeds check what keepone concludes from a forecast, and the cases pcmk/what-if-* the forecast itself.

// forecast returns what a node's keeponed would get from its Pacemaker.
func (n *node) forecast() *whatif.ManagerForecast {
	w := n.w
	switch {
	case !w.managed() || w.shape.Scripted || w.raft.newest().Maintenance.On:
		return nil
	case n.pcmk == nil || n.pcmk.dc == nil || n.pcmk.dc.pcmk == nil:
		return &whatif.ManagerForecast{Unknown: "it has no DC"}
	}
	dc := n.pcmk.dc.pcmk
	f := &whatif.ManagerForecast{SparesVMs: w.shape.SpareVMs, Losses: map[core.NodeName]whatif.ManagerLoss{}}
	now := dc.copyWithout(nil)
	before := now.holders()
	if !slices.Equal(now.settle(), before) {
		f.Unknown, f.IsPending = "it is moving a service", true
		return f
	}
	for _, lost := range w.nodes {
		f.Losses[lost.name] = dc.forecastLoss(lost, before)
	}
	return f
}

func (c *pacemakerd) forecastLoss(lost *node, holders []*node) whatif.ManagerLoss {
	s := c.copyWithout(lost)
	loss := whatif.ManagerLoss{Services: whatif.Placements{}}
	if !s.quorate {
		loss.NoQuorum = "corosync would lose its quorum"
	}
	for i, next := range s.settle() {
		switch {
		case holders[i] == nil:
		case holders[i] == lost && slices.ContainsFunc(c.n.w.nodes, c.isUnclean):
			loss.Services[service(i)] = whatif.Placement{Cause: "Pacemaker waits for another fence"}
		case next == nil:
			loss.Services[service(i)] = whatif.Placement{Cause: "Pacemaker's scheduler finds no node for it"}
		default:
			loss.Services[service(i)] = whatif.Placement{Nodes: []core.NodeName{next.name}}
		}
	}
	return loss
}

// copyWithout returns a scheduler with its own copy of the members. lost may be nil.
func (c *pacemakerd) copyWithout(lost *node) *scheduler {
	isLost := func(n *node) bool { return n == lost }
	votes := len(slices.DeleteFunc(slices.Clone(c.n.view), isLost))
	s := &scheduler{
		w: c.n.w, conf: c.n.cib, here: slices.DeleteFunc(c.n.partners(), isLost), quorate: votes > len(c.n.w.nodes)/2,
		members: map[core.NodeName]*member{}, attrs: c.attributeValues(),
	}
	for name, m := range c.members {
		s.members[name] = &member{expected: m.expected, dirty: m.dirty, at: map[string]place{}}
		maps.Copy(s.members[name].at, m.at)
	}
	return s
}

// settle returns the holders after all actions.
func (s *scheduler) settle() []*node {
	const mostRounds = 20
	for range mostRounds {
		s.out, s.fencing, s.blind = nil, false, false
		actions := s.next()
		if len(actions) == 0 {
			break
		}
		for _, a := range actions {
			s.succeed(a)
		}
	}
	return s.holders()
}

func (s *scheduler) succeed(a action) {
	at := s.members[a.node.name].at
	switch a.verb {
	case "":
		s.members[a.node.name] = &member{at: map[string]place{}}
		s.here = slices.DeleteFunc(s.here, func(n *node) bool { return n == a.node })
	case ocf.Monitor:
		at[a.resource] = place{role: stopped}
	default:
		at[a.resource] = at[a.resource].learn(a.verb, false, ocf.Success, s.w.now)
	}
}

// holders returns the node of each service's container, or nil.
func (s *scheduler) holders() []*node {
	holders := make([]*node, s.w.shape.Services)
	for i := range holders {
		for _, n := range s.here {
			if at := s.at(n, containerOf(service(i))); at.role == started && !at.failed {
				holders[i] = n
			}
		}
	}
	return holders
}
