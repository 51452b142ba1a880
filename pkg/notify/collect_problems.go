package notify

import (
	"cmp"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/status"
)

// problemKey identifies something that goes wrong with one event and is resolved with another.
type problemKey struct {
	service core.ServiceName
	node    core.NodeName
	kind    core.EventKind
	network bool
	alert   string // its kind
}

// problem is what the history says about one problemKey.
type problem struct {
	first, newest history.Record
	nodeWasDown   bool // the problem is with the BMC of a node that was down already
	wasReported   bool // the target knows that VMs are down
}

func keyOfProblem(r history.Record) problemKey {
	return problemKey{service: r.Service, node: r.Node, kind: core.EventProblem, network: r.IsAboutNetwork()}
}

func (c *collector) addProblem(r history.Record) {
	if isSideEffectOfShutdown(&c.write.State, c.outages, r) {
		return
	}
	nodeWasDown := r.Service == "" && c.outages.WasAbsent(r.Node, r.ID)
	c.problems[keyOfProblem(r)] = problem{newest: r, nodeWasDown: nodeWasDown}
	c.add(r, func() note { return c.write.problem(r, nodeWasDown) })
}

// addResolved ends a problem. A target that has not received its beginning gets only the end.
func (c *collector) addResolved(r history.Record) {
	key := keyOfProblem(r)
	p, isOpen := c.problems[key]
	if !isOpen {
		return // it had no note, or the move of its service has ended it
	}
	delete(c.problems, key)
	c.withdraw(p.newest.ID)
	c.add(r, func() note { return c.write.resolved(r, p, c.hasReceived(p.newest)) })
}

// addVMs handles news about the VMs of a lost host. A target gets only the newest numbers.
func (c *collector) addVMs(r history.Record) {
	key := problemKey{service: r.Service, node: r.Node, kind: r.Kind}
	before := c.problems[key]
	c.withdraw(before.newest.ID)
	wasReported := before.wasReported || (before.newest.What == history.VMsStillDown && c.hasReceived(before.newest))
	isOver := r.What == history.VMsRunAgain || r.What == history.VMsUntouched
	c.problems[key] = problem{newest: r, wasReported: wasReported && !isOver}
	c.add(r, func() note { return c.write.vms(r, wasReported, leaderlessBeforeVMs(c.outages, r)) })
}

// reportsVMsDown reports whether a note says that VMs of a node are down. That note also explains the loss of the node.
func (c *collector) reportsVMsDown(node core.NodeName) bool {
	for key, p := range c.problems {
		isAboutItsVMs := key.kind == core.EventVMs && key.node == node
		if isAboutItsVMs && p.newest.What == history.VMsStillDown && !c.hasReceived(p.newest) {
			_, hasCard := c.write.card(status.CardID(status.KindVMs, node))
			return hasCard
		}
	}
	return false
}

func keyOfAlert(r history.Record, alert history.Alert) problemKey {
	return problemKey{service: r.Service, node: r.Node, alert: alert.Kind}
}

// addAlert handles an event that begins, changes or ends an alert. A target gets only the newest one.
func (c *collector) addAlert(r history.Record, alert history.Alert) {
	key := keyOfAlert(r, alert)
	p := c.problems[key]
	c.withdraw(p.newest.ID)
	if alert.IsOver {
		delete(c.problems, key)
		c.add(r, func() note { return c.write.endOfAlert(r, alert, p.first, c.hasReceived(p.first)) })
		return
	}
	c.problems[key] = problem{first: cmp.Or(p.first, r), newest: r}
	c.add(r, func() note { return c.write.alert(r, alert) })
}
