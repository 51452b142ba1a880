package status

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
	Reason    string  `json:"reason"`     // why the node is not connected
	For       float64 `json:"forSeconds"` // how long the node has been in this state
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

// networkProblems adds a problem for a running service that clients can't reach.
func (b builder) networkProblems(svc Service, nodes []Node, list *Problems) {
	if svc.State != StateRunning {
		return
	}
	holder, name := core.NodeName(svc.Holder), core.ServiceName(svc.Name)
	f := Finding{
		Kind: KindNetwork, Subject: AboutService(name),
		Steps: []string{checkPort, "To move the service: `keepone switchover " + svc.Name + "`"},
	}
	lost := b.facts.View.UplinkOf(holder, name)
	switch {
	case lost.Inferred == core.NobodyReachesIt:
		f.Title = Fact("no other node reaches its address %s, although %s has its network", strings.Join(svc.Addresses, ", "), holder)
		if to, _ := core.NetworkMove(b.state, b.facts.View, b.facts.Now, name); to != "" {
			f.Steps = b.networkAdvice(svc, nodes)
		}
	case lost.Problem != "":
		f.Title = Its("network is lost on %s", holder).For(lost.For.Seconds())
		f.Cause = lost.Problem
		f.Steps = b.networkAdvice(svc, nodes)
	case b.facts.View.MissesGateway(holder, name):
		f.Title = Its("gateway has never responded to %s, but responds to other nodes", holder)
	default:
		return
	}
	to, _ := core.NetworkMove(b.state, b.facts.View, b.facts.Now, name)
	f.MayPass = lost.Problem != "" && (lost.For < patience || (to != "" && !b.state.Maintenance.On))
	list.AddAs(RankServiceDown, f)
}

// networkAdvice returns the steps for a lost network, which also say whether the service will move.
func (b builder) networkAdvice(svc Service, nodes []Node) []string {
	to, in := core.NetworkMove(b.state, b.facts.View, b.facts.Now, core.ServiceName(svc.Name))
	avoided := b.connectedButAvoided(svc)
	switch {
	case to == "" && avoided != "":
		return []string{
			fmt.Sprintf("repair the connection of %s. %s has it, but the service has failed there recently, so it does not move there yet", svc.Holder, avoided),
			fmt.Sprintf("To move it now: `keepone switchover %s --to %s`", svc.Name, avoided),
		}
	case to == "" && allLost(nodes, svc.Name):
		return []string{"repair the router or the switch. No node has the connection, so the service is neither moved nor restarted"}
	case to == "":
		return []string{"repair the connection of " + svc.Holder + ". No other node that could run the service has it"}
	case b.state.Maintenance.On:
		return []string{fmt.Sprintf("repair the connection. %s has it, but nothing moves in maintenance mode", to)}
	}
	return []string{
		fmt.Sprintf("repair the connection of %s. Otherwise the service moves to %s in %s", svc.Holder, to, terminal.Duration(in.Seconds())),
		fmt.Sprintf("To move it now: `keepone switchover %s`", svc.Name),
	}
}

// connectedButAvoided returns a candidate that has the service's network, but is avoided after a failure. It returns ""
// if there is none.
func (b builder) connectedButAvoided(svc Service) core.NodeName {
	name := core.ServiceName(svc.Name)
	for _, next := range svc.Next {
		node := core.NodeName(next)
		uplink := b.facts.View.UplinkOf(node, name)
		isConnected := uplink.For > 0 && uplink.Problem == ""
		if isConnected && b.state.Services[name].AvoidUntil[node] > b.facts.Now {
			return node
		}
	}
	return ""
}

// allLost reports whether each node that reports a connection to the service's network has lost it.
func allLost(nodes []Node, service string) bool {
	return !slices.ContainsFunc(nodes, func(n Node) bool {
		return slices.ContainsFunc(n.Uplinks, func(u Uplink) bool { return u.Service == service && u.Connected })
	})
}

// uplinkProblems returns findings for services that clients could not reach on this node, but could on another one.
func (b builder) uplinkProblems(node Node, s Status) []Finding {
	var list []Finding
	for _, u := range node.Uplinks {
		name, service := core.NodeName(node.Name), core.ServiceName(u.Service)
		switch {
		case isHolder(s, node.Name, u.Service): // reported as a problem of the service
		case !u.Connected && !allLost(s.Nodes, u.Service):
			list = append(list, LostNetwork(name, service, b.facts.View.UplinkOf(name, service)))
		case u.Connected && b.facts.View.MissesGateway(name, service):
			list = append(list, Finding{
				Kind: KindNetwork, Subject: AboutNode(name),
				Title: Fact("the gateway of %s has never responded to it, but responds to other nodes", service),
				Steps: []string{checkPort + avoidedUntilThen(service)},
			})
		}
	}
	return list
}
