package scheduler

import (
	"context"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/pacemaker/cibxml"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

// Request is what an operator wants Pacemaker to do with a service.
type Request struct {
	Kind     core.RequestKind // switchover, drain, start or stop
	Service  core.ServiceName
	Resource crm.Role      // to move, start or stop
	Node     core.NodeName // to move to, or to drain
}

// Obstacle returns why Pacemaker would not carry out a request. The cause is empty if it would.
func (c Cluster) Obstacle(ctx context.Context, r Request) (whatif.Placement, error) {
	if isFalse(c.cib.Value("have-quorum")) && r.Kind != core.RequestStop {
		return whatif.Placement{Cause: "corosync has no quorum", Remedy: restoreVotes}, nil
	}
	q := question{original: c.cib}
	switch r.Kind {
	case core.RequestSwitchover:
		q.nodes = []core.NodeName{r.Node}
		q.isMet = func(o outcome) bool { return o.nodeOf(r.Service) == r.Node }
	case core.RequestDrain:
		q.nodes = c.nodesFor(r.Service, r.Node)
		q.isMet = func(o outcome) bool { return o.nodeOf(r.Service) != "" && o.nodeOf(r.Service) != r.Node }
	case core.RequestStart:
		q.nodes = c.nodesFor(r.Service, "")
		q.isMet = func(o outcome) bool { return o.nodeOf(r.Service) != "" }
	case core.RequestStop:
		q.unexplained = "its scheduler plans no stop: `crm_mon -1` shows the state of the resources"
		q.isMet = func(o outcome) bool { return o.nodeOf(r.Service) == "" && !o.isPromoted(r.Resource, r.Service) }
	default:
		return whatif.Placement{}, fmt.Errorf("ask Pacemaker's scheduler: unknown request %q", r.Kind)
	}
	var err error
	if q.cib, err = c.withRequest(ctx, r); err != nil {
		return whatif.Placement{}, err
	}
	o, err := c.settle(ctx, q.cib, crm.Events{})
	if err != nil || q.isMet(o) {
		return whatif.Placement{}, err
	}
	return c.explain(ctx, q, o)
}

// isPromoted reports whether the volume of a service stays mapped, although its promotable resource is to stop.
func (o outcome) isPromoted(stopped crm.Role, service core.ServiceName) bool {
	volume := o.cib.ResourceOf(cibxml.VolumeAgent, service)
	for _, r := range o.after.Resources {
		if stopped.Promoted && r.ID == volume && r.Role == "Promoted" {
			return true
		}
	}
	return false
}

// withRequest returns the CIB after the command that would make the request.
func (c Cluster) withRequest(ctx context.Context, r Request) (*cibxml.Element, error) {
	file, err := c.copyOf(c.cib)
	if err != nil {
		return nil, err
	}
	defer file.Remove()
	switch r.Kind {
	case core.RequestSwitchover:
		err = file.Move(ctx, r.Resource, c.hostOf(r.Node))
	case core.RequestDrain:
		err = file.Standby(ctx, c.hostOf(r.Node))
	case core.RequestStart:
		err = file.Start(ctx, r.Resource.Resource)
	default:
		err = file.Stop(ctx, r.Resource.Resource)
	}
	if err != nil {
		return nil, err
	}
	text, err := file.Read()
	if err != nil {
		return nil, err
	}
	return cibxml.Parse(text)
}

// hostOf returns Pacemaker's name of a node.
func (c Cluster) hostOf(node core.NodeName) string {
	for _, n := range c.cib.Section("nodes").Children() {
		if host := n.Value("uname"); core.NodeFromHostName(host) == node {
			return host
		}
	}
	return string(node)
}
