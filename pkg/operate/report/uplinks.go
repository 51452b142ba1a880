package report

import (
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Uplink is a node's connection to the network of a service.
type Uplink struct {
	Service   string  `json:"service"`
	Connected bool    `json:"connected"`
	Reason    string  `json:"reason"`     // why not
	For       float64 `json:"forSeconds"` // how long it has been so
}

// uplinks returns the node's connections. Only the leader has the reports of other nodes.
func (b builder) uplinks(node core.NodeName) []Uplink {
	list := []Uplink{}
	for _, name := range b.state.ServiceNames() {
		if u := b.facts.View.UplinkOf(node, name); u.For > 0 && b.eligible(node, name) {
			list = append(list, Uplink{Service: string(name), Connected: u.Problem == "", Reason: u.Problem, For: Seconds(u.For)})
		}
	}
	return list
}

// checkPort is the advice for a node that is connected to a network, but perhaps not to the right one.
const checkPort = "check its bridge, and the VLANs and allowed MAC addresses of its switch port"

// networkProblems reports a running service that clients can't reach.
func (b builder) networkProblems(svc Service, nodes []Node, list *Problems) {
	if svc.State != StateRunning {
		return
	}
	about, holder, name := "service "+svc.Name, core.NodeName(svc.Holder), core.ServiceName(svc.Name)
	lost := b.facts.View.UplinkOf(holder, name)
	switch {
	case lost.Problem != "":
		list.Add(RankServiceDown, NewProblem(
			KindNetwork, about, fmt.Sprintf("its network is lost on %s for %s: %s", holder, terminal.Duration(lost.For.Seconds()), lost.Problem), b.networkAdvice(svc, nodes)))
	case b.facts.View.MissesGateway(holder, name):
		list.Add(RankServiceDown, NewProblem(
			KindNetwork, about, fmt.Sprintf("its gateway has never answered %s, but answers other nodes", holder),
			fmt.Sprintf("%s. To move the service: `keepone switchover %s`", checkPort, name)))
	case core.Unreached(b.state, b.facts.View, b.facts.Now, name):
		list.Add(RankServiceDown, NewProblem(
			KindNetwork, about, fmt.Sprintf("no other node reaches its address %s, although %s has its network", strings.Join(svc.Addresses, ", "), holder),
			fmt.Sprintf("%s. To move the service: `keepone switchover %s`", checkPort, name)))
	}
}

// networkAdvice says whether the service will move, and what to do.
func (b builder) networkAdvice(svc Service, nodes []Node) string {
	to, in := core.NetworkMove(b.state, b.facts.View, b.facts.Now, core.ServiceName(svc.Name))
	move := fmt.Sprintf("To move it now: `keepone switchover %s`", svc.Name)
	switch {
	case to == "" && allLost(nodes, svc.Name):
		return "repair the router or the switch. No node has the connection, so the service is neither moved nor restarted"
	case to == "":
		return "repair the connection of " + svc.Holder + ". No other node that could take the service has it"
	case b.state.Maintenance.On:
		return fmt.Sprintf("repair the connection. %s has it, but nothing moves in maintenance mode", to)
	}
	return fmt.Sprintf("repair the connection of %s. Otherwise the service moves to %s in %s. %s", svc.Holder, to, terminal.Duration(in.Seconds()), move)
}

// allLost reports whether each node that reports a connection to the service's network has lost it.
func allLost(nodes []Node, service string) bool {
	return !slices.ContainsFunc(nodes, func(n Node) bool {
		return slices.ContainsFunc(n.Uplinks, func(u Uplink) bool { return u.Service == service && u.Connected })
	})
}

// uplinkProblems reports services that clients could not reach on the node, if they can elsewhere.
func (b builder) uplinkProblems(node Node, s Status) []Problem {
	var list []Problem
	add := func(text, check, service string) {
		next := check + ". Until then " + service + " starts there only if no other node can take it"
		list = append(list, NewProblem(KindNetwork, "node "+node.Name, text, next))
	}
	for _, u := range node.Uplinks {
		switch {
		case isHolder(s, node.Name, u.Service): // a problem of the service
		case !u.Connected && !allLost(s.Nodes, u.Service):
			add("it has lost the network of "+u.Service+": "+u.Reason, "check the cable, the switch and the bridge", u.Service)
		case u.Connected && b.facts.View.MissesGateway(core.NodeName(node.Name), core.ServiceName(u.Service)):
			add("the gateway of "+u.Service+" has never answered it, but answers other nodes", checkPort, u.Service)
		}
	}
	return list
}
