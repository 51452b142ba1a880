package scheduler

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/pacemaker/cibxml"
)

// Check returns what keeps a configuration from starting, monitoring and recovering the services. It ignores the present
// state, and assumes that every node is online and could run them.
func (c Cluster) Check(ctx context.Context) ([]string, error) {
	c.cib = c.healthy()
	started, err := c.settle(ctx, c.cib, crm.Events{})
	if err != nil {
		return nil, err
	}
	running, err := cibxml.Parse(started.settled)
	if err != nil {
		return nil, err
	}
	var found []string
	for _, service := range c.services() {
		if c.cib.ResourceOf(cibxml.ContainerAgent, service) == "" {
			continue // the comparison with the setup names that
		}
		faults, err := c.checkService(ctx, started, running, service)
		if err != nil {
			return nil, err
		}
		found = append(found, faults...)
	}
	return found, nil
}

func (c Cluster) checkService(ctx context.Context, started outcome, running *cibxml.Element, service core.ServiceName) ([]string, error) {
	holder := started.nodeOf(service)
	if holder == "" {
		runs := func(o outcome) bool { return o.nodeOf(service) != "" }
		why, err := c.explain(ctx, question{cib: c.cib, isMet: runs}, started)
		return []string{fmt.Sprintf("service %s would not start: %s", service, why.Text())}, err
	}
	found, err := c.checkMonitors(ctx, started, running, service)
	if err != nil || len(c.nodesFor(service, holder)) == 0 {
		return found, err
	}
	events := crm.Events{Fails: c.hostOf(holder)}
	q := question{cib: running, events: events, isMet: survives(service, holder, events.Fails)}
	after, err := c.settle(ctx, running, events)
	if err != nil {
		return nil, err
	}
	if !q.isMet(after) {
		why, err := c.explainLoss(ctx, q, after)
		return append(found, fmt.Sprintf("service %s would stay down after the loss of %s: %s", service, holder, why.Text())), err
	}
	for _, node := range c.nodesFor(service, holder) {
		if host := c.hostOf(node); !started.canFence(host) {
			found = append(found, fmt.Sprintf("service %s would stay down after a loss of %s while it runs there: Pacemaker has no usable fence device for it", service, node))
		}
	}
	return found, nil
}

// checkMonitors checks that Pacemaker runs each monitor of the service's container and volume, and recovers from its failure.
func (c Cluster) checkMonitors(ctx context.Context, started outcome, running *cibxml.Element, service core.ServiceName) ([]string, error) {
	var found []string
	host := c.hostOf(started.nodeOf(service))
	for _, agent := range []string{cibxml.ContainerAgent, cibxml.VolumeAgent} {
		resource := c.cib.ResourceOf(agent, service)
		if resource == "" {
			continue
		}
		monitors := monitorsOf(running, resource, host)
		if len(monitors) < wantedMonitors(c.cib, resource) {
			found = append(found, fmt.Sprintf("resource %s: Pacemaker would not run all of its monitors. If they are disabled: `%s`",
				resource, command("pcs", "resource", "manage", resource, "--monitor")))
		}
		for _, interval := range monitors {
			const ocfFailed = 1
			after, err := c.settle(ctx, running, crm.Events{Result: fmt.Sprintf("%s_monitor_%s@%s=%d", resource, interval, host, ocfFailed)})
			if err != nil {
				return nil, err
			}
			isRestart := func(a crm.Action) bool { return a.Resource == resource && (a.Task == "start" || a.Task == "promote") }
			if after.nodeOf(service) == "" || !slices.ContainsFunc(after.actions, isRestart) {
				found = append(found, fmt.Sprintf("resource %s: Pacemaker would not recover it after a failed monitor: remove on-fail from its monitors and from the operation defaults", resource))
				break
			}
		}
	}
	return found, nil
}

// monitorsOf returns the interval in milliseconds of each monitor that runs for a resource on a node.
func monitorsOf(cib *cibxml.Element, resource, host string) []string {
	var intervals []string
	for node := range cib.Section("status").All("node_state") {
		history := node.ByID("lrm_resource", resource)
		if node.Value("uname") != host || history == nil {
			continue
		}
		for op := range history.All("lrm_rsc_op") {
			if op.Value("operation") == "monitor" && op.Value("interval") != "0" {
				intervals = append(intervals, op.Value("interval"))
			}
		}
	}
	return intervals
}

// wantedMonitors returns the number of monitors that are defined for the node that runs the service.
func wantedMonitors(cib *cibxml.Element, resource string) int {
	count := 0
	for op := range cib.Section("resources").ByID("primitive", resource).All("op") {
		isForOtherNodes := op.Value("role") == "Unpromoted" || op.Value("role") == "Slave" || op.Value("role") == "Stopped"
		if op.Value("name") == "monitor" && !isForOtherNodes {
			count++
		}
	}
	return count
}

// healthy returns the configuration with all nodes of the cluster document online and eligible, and with nothing running.
func (c Cluster) healthy() *cibxml.Element {
	var passing []*cibxml.Element
	for pair := range c.cib.Section("nodes").All("nvpair") {
		if pair.Value("name") == "standby" { // a drain
			passing = append(passing, pair)
		}
	}
	cib := c.cib.Without(append(passing, c.cib.Section("status")))
	cib.Set("have-quorum", "1")
	nodes, status := cib.Section("nodes"), cibxml.New("status")
	cib.Add(status)
	for i, node := range c.spec.Nodes {
		host := c.hostOf(node.Name)
		at := slices.IndexFunc(nodes.Children(), func(n *cibxml.Element) bool { return n.Value("uname") == host })
		if at < 0 {
			const unusedID = 1_000_000
			at = len(nodes.Children())
			nodes.Add(cibxml.New("node", "id", strconv.Itoa(unusedID+i), "uname", host))
		}
		id := nodes.Children()[at].Value("id")
		status.Add(c.onlineNode(node.Name, id, host))
		cib.Set("dc-uuid", id)
	}
	cib.AddPromotionScores(c.services())
	return cib
}

func (c Cluster) onlineNode(node core.NodeName, id, host string) *cibxml.Element {
	attributes := cibxml.New("instance_attributes", "id", "status-"+id)
	for _, service := range c.services() {
		if name := core.ElectionAttribute(service); c.spec.MayHold(node, service) {
			attributes.Add(cibxml.New("nvpair", "id", "status-"+id+"-"+name, "name", name, "value", "100"))
		}
	}
	transient := cibxml.New("transient_attributes", "id", id).Add(attributes)
	state := cibxml.New("node_state", "id", id, "uname", host, "in_ccm", "true", "crmd", "online", "join", "member", "expected", "member")
	return state.Add(transient)
}
