package scheduler

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/corosync"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/pacemaker/cibxml"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

const restoreVotes = "`systemctl start corosync pacemaker` on the missing nodes. `corosync-quorumtool -s` shows the votes"

// Cluster is a CIB with the cluster document that it serves.
type Cluster struct {
	Scheduler
	spec core.Spec
	cib  *cibxml.Element
}

// Open reads a CIB.
func (s Scheduler) Open(cib []byte, spec core.Spec) (Cluster, error) {
	tree, err := cibxml.Parse(cib)
	if err != nil {
		return Cluster{}, err
	}
	c := Cluster{Scheduler: s, spec: spec, cib: tree}
	tree.AddPromotionScores(c.services())
	return c, nil
}

// DependsOnTime reports whether a forecast can become wrong without a change of the CIB.
func (c Cluster) DependsOnTime() bool { return c.cib.HasDates() }

// sparesVMs reports whether keepone's fence device gives a silent node time to return.
func (c Cluster) sparesVMs() bool {
	for device := range c.cib.Section("resources").All("primitive") {
		if value := device.Parameter("spare_vms"); device.Value("type") == core.FenceAgent && value != "" {
			return !isFalse(value)
		}
	}
	return false
}

func (c Cluster) services() []core.ServiceName {
	var names []core.ServiceName
	for _, service := range c.spec.Services {
		names = append(names, service.Name)
	}
	return names
}

// nodesFor returns the nodes on which the cluster document allows a service, except one.
func (c Cluster) nodesFor(service core.ServiceName, except core.NodeName) []core.NodeName {
	var names []core.NodeName
	for _, node := range c.spec.Nodes {
		if node.Name != except && c.spec.MayHold(node.Name, service) {
			names = append(names, node.Name)
		}
	}
	return names
}

// Forecast returns what Pacemaker does now, and what it would do after the loss of each node. While it is moving a service
// the losses are left out, so that they take no processor time from a failover.
func (c Cluster) Forecast(ctx context.Context, votes corosync.Quorum) (whatif.ManagerForecast, error) {
	now, err := c.settle(ctx, c.cib, crm.Events{NoQuorum: !votes.Quorate})
	if err != nil {
		return whatif.ManagerForecast{}, err
	}
	f := whatif.ManagerForecast{Now: whatif.Placements{}, SparesVMs: c.sparesVMs()}
	for _, service := range c.services() {
		if f.Now[service], err = c.placeNow(ctx, now, service, votes); err != nil {
			return whatif.ManagerForecast{}, err
		}
		if now.nodeOf(service) != now.formerNodeOf(service) {
			f.Unknown, f.IsPending = fmt.Sprintf("it is starting, stopping or moving %s", service), true
		}
	}
	if f.IsPending {
		return f, nil
	}
	f.Losses = map[core.NodeName]whatif.ManagerLoss{}
	for _, node := range c.spec.Nodes {
		if f.Losses[node.Name], err = c.lose(ctx, now, node.Name, votes); err != nil {
			return whatif.ManagerForecast{}, err
		}
	}
	return f, nil
}

func (c Cluster) placeNow(ctx context.Context, now outcome, service core.ServiceName, votes corosync.Quorum) (whatif.Placement, error) {
	switch node := now.nodeOf(service); {
	case node != "":
		return whatif.Placement{Nodes: []core.NodeName{node}}, nil
	case c.cib.ResourceOf(cibxml.ContainerAgent, service) == "":
		return whatif.Placement{Cause: "Pacemaker has no resource for it", Remedy: "`keepone pacemaker setup` prints the commands that add one"}, nil
	case now.isDisabled(service):
		return whatif.Placement{Cause: "it is disabled"}, nil
	case !votes.Quorate:
		return whatif.Placement{Cause: fmt.Sprintf("corosync has no quorum, with %d of %d votes", votes.Total, votes.Expected), Remedy: restoreVotes}, nil
	}
	runs := func(o outcome) bool { return o.nodeOf(service) != "" }
	return c.explain(ctx, question{cib: c.cib, isMet: runs, nodes: c.nodesFor(service, "")}, now)
}

var errTie = errors.New("corosync's auto_tie_breaker would decide about the quorum")

// lose returns the forecast for the loss of a node, which may still have a vote although Pacemaker is stopped there.
func (c Cluster) lose(ctx context.Context, now outcome, node core.NodeName, votes corosync.Quorum) (whatif.ManagerLoss, error) {
	loss := whatif.ManagerLoss{Services: whatif.Placements{}}
	left := votes.VotesWithout(string(node))
	if left < votes.Needed && votes.IsTie(left) {
		return loss, errTie
	}
	events := crm.Events{NoQuorum: left < votes.Needed}
	if events.NoQuorum {
		loss.NoQuorum = fmt.Sprintf("corosync would lose its quorum, with %d of %d votes", left, votes.Expected)
	}
	if n := now.before.Node(string(node)); n != nil && n.Online {
		events.Fails = n.Host
	}
	after, err := c.settle(ctx, c.cib, events)
	if err != nil {
		return loss, err
	}
	unfenced := slices.IndexFunc(now.before.Nodes, func(n crm.Node) bool { return n.Unclean }) // the scheduler would take its fence for a success
	for _, service := range c.services() {
		holder := now.nodeOf(service)
		if holder == "" {
			continue
		}
		q := question{cib: c.cib, events: events, nodes: c.nodesFor(service, node), isMet: survives(service, holder, events.Fails)}
		placement := whatif.Placement{Nodes: []core.NodeName{after.nodeOf(service)}}
		// keepone powers no node off without corosync's quorum, whatever no-quorum-policy says.
		isStranded := events.NoQuorum && (holder == node || !q.isMet(after))
		switch {
		case isStranded:
			placement = whatif.Placement{Cause: loss.NoQuorum, Remedy: restoreVotes}
		case holder == node && unfenced >= 0:
			host := now.before.Nodes[unfenced].Host
			placement = whatif.Placement{Cause: "Pacemaker starts nothing until " + host + " is fenced", Remedy: "bring it back, or run `keepone fence " + now.before.Nodes[unfenced].Name + "`"}
		case !q.isMet(after):
			placement, err = c.explainLoss(ctx, q, after)
		case holder == node:
			placement.Nodes, err = c.successors(ctx, after, service, events)
		}
		if err != nil {
			return loss, err
		}
		loss.Services[service] = placement
	}
	return loss, nil
}

// survives returns the goal that a service runs after the loss of a node. Pacemaker starts nothing before it has fenced that node.
func survives(service core.ServiceName, holder core.NodeName, lostHost string) func(outcome) bool {
	return func(o outcome) bool {
		node := o.nodeOf(service)
		return node == holder || (node != "" && o.canFence(lostHost))
	}
}

func (c Cluster) explainLoss(ctx context.Context, q question, after outcome) (whatif.Placement, error) {
	placement, err := c.explain(ctx, q, after)
	if placement.Remedy == "" && !after.canFence(q.events.Fails) {
		placement = whatif.Placement{
			Cause:  "Pacemaker has no usable fence device for " + q.events.Fails,
			Remedy: "`keepone pacemaker setup` prints the commands that add one",
		}
	}
	return placement, err
}

// successors returns the nodes on which Pacemaker would start the service of a lost holder, in its order of preference.
func (c Cluster) successors(ctx context.Context, after outcome, service core.ServiceName, events crm.Events) ([]core.NodeName, error) {
	var nodes []core.NodeName
	for {
		node := after.nodeOf(service)
		if node == "" || slices.Contains(nodes, node) {
			return nodes, nil
		}
		nodes = append(nodes, node)
		if len(nodes) >= len(c.spec.Nodes)-1 {
			return nodes, nil
		}
		events.Leave = append(events.Leave, after.before.Node(string(node)).Host)
		var err error
		if after, err = c.settle(ctx, c.cib, events); err != nil {
			return nil, err
		}
	}
}
