package status

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

const (
	// stuckAfter is how long a fence may keep failing before the card asks an operator to help. A working fence
	// takes seconds.
	stuckAfter = 15 * time.Second
	// slowFence is the same for a fence that has not reported an error.
	slowFence = time.Minute
)

func confirmCommand(node string) string { return "`keepone fence confirm " + node + "`" }

// openFence returns the open fence of a node, or nil.
func (b builder) openFence(node core.NodeName) *core.Fence {
	for i, f := range b.state.Fences {
		if f.Open() && f.Node == node {
			return &b.state.Fences[i]
		}
	}
	return nil
}

// orderOf returns a person's open request that fences the node. Its By field is empty if there is none.
func (b builder) orderOf(node core.NodeName) core.Request {
	for _, r := range b.state.Requests {
		move := b.state.Services[r.Service].Move
		fencesNode := r.Kind == core.RequestFence && r.Node == node
		leavesNode := move != nil && move.Request == r.ID && move.From == node
		concernsNode := fencesNode || (r.Kind == core.RequestFailover && leavesNode)
		if r.State == core.RequestOpen && concernsNode && history.IsPerson(r.By) {
			return r
		}
	}
	return core.Request{}
}

// isStuck reports whether the fence of a node has taken so long that an operator has to help.
func (b builder) isStuck(node core.NodeName) bool {
	age, failed := time.Duration(0), false
	if f := b.openFence(node); f != nil {
		age, failed = b.facts.Now.Sub(f.Ordered), f.Note != ""
	}
	for name, svc := range b.state.Services {
		if !b.holds(node, name) {
			continue
		}
		failed = failed || svc.Blocked != ""
		if b.isLost(node) { // the fence of any other node begins only after a wait, which does not count
			age = max(age, b.facts.View.Nodes[node].Silent)
		}
	}
	for _, gap := range b.facts.View.Gaps {
		if gap.Machine == node && !b.isLost(node) { // the attempts during a loss of the network say nothing
			age = min(age, gap.EndedAgo)
		}
	}
	if failed {
		return age >= stuckAfter
	}
	return age >= slowFence
}

// IsGivenTime reports whether keepone still waits for a silent machine before an intervention, or has only just stopped waiting.
func IsGivenTime(snapshot api.Snapshot, i core.Intervention) bool {
	state, facts := &snapshot.State, snapshot.Facts
	if core.Patience(state, facts.View, facts.Now, i).Waits() {
		return true
	}
	if i.Kind == core.PowerOffForVMs { // the checks before a fence for VMs take some seconds
		wait := core.LastWait(state, facts.View, facts.Now, i)
		silent := max(facts.View.Nodes[i.Machine].Silent, facts.View.Hosts[i.Machine].Silent)
		return silent < patience+stuckAfter || facts.Now < wait.Until.Add(stuckAfter)
	}
	first := slices.IndexFunc(state.PowerOffs, func(off core.PowerOff) bool { return off.BootID == state.Nodes[i.Machine].BootID })
	return first >= 0 && facts.Now.Sub(state.PowerOffs[first].At) < stuckAfter
}

// lossOf returns what is known about a lost node.
func (b builder) lossOf(node core.NodeName) history.Loss {
	loss, boot := history.Loss{Node: node}, b.state.Nodes[node].BootID
	loss.ShutDown = b.wasShutDown(node)
	if proof, off := b.state.NodeProof(boot); off {
		loss.Proof = proof.Kind
	}
	for _, f := range b.state.Fences {
		if f.BootID != boot || f.Open() {
			continue
		}
		for _, e := range b.state.History {
			kind, by, asked := history.Requested(e)
			asksForFence := asked && (kind == core.RequestFence || kind == core.RequestFailover)
			ordered := asksForFence && e.Request == f.Request && history.IsPerson(by)
			// A node that was silent before the request has failed on its own.
			if silent := b.state.Nodes[node].LastHeartbeat; ordered && (silent == 0 || e.At.Sub(silent) < b.state.Spec.Timing.Down) {
				loss.OrderedBy = by
			}
			loss.PoweredOff = loss.PoweredOff || e.Fence == f.ID && history.OrdersPowerOff(e)
		}
	}
	return loss
}

// heldBy returns the services on a node that wait for its fence, and those that may still run.
func heldBy(s Status, node string) (down, running []Service) {
	for _, svc := range s.Services {
		switch {
		case svc.Holder != node:
		case svc.isDown():
			down = append(down, svc)
		default:
			running = append(running, svc)
		}
	}
	return down, running
}

// downText returns a text such as "Front-end is down" or "3 services are paused".
func downText(down []Service) string {
	if len(down) == 1 {
		return fmt.Sprintf("%s is %s", down[0].Subject, downOrPaused(down))
	}
	return fmt.Sprintf("%d services are %s", len(down), downOrPaused(down))
}

// wordLoss fills in the card of a node that has stopped responding.
func (b builder) wordLoss(c *Card, s Status) {
	name := core.NodeName(c.name)
	down, running := heldBy(s, c.name)
	switch {
	case len(down) > 0 || b.openFence(name) != nil:
		b.wordFence(c, s)
		return
	case b.state.Nodes[name].State == core.NodeSuspect:
		c.Title, c.Wait = "Checking whether "+c.name+" has failed", len(running) > 0
		c.variant = string(core.NodeSuspect)
		return
	}
	loss := b.lossOf(name)
	c.Title, c.Text = loss.String(), s.Risk()
	c.variant = lossVariant(loss)
	switch {
	case b.wasShutDown(name):
		c.Steps = []string{b.powerOnStep(name, "When your work on "+c.name+" is done, power it on") + "."}
	case b.state.Nodes[name].State == core.NodeFenced:
		c.Steps = []string{b.powerOnStep(name, "Repair "+c.name+", and power it on") + "."}
	default:
		at := slices.IndexFunc(s.Nodes, func(n Node) bool { return n.Name == c.name })
		c.Steps = b.steps(b.silentNode(s.Nodes[at]))
		if b.facts.BMC[name] != "" {
			c.Text = strings.TrimSpace("keepone can't use its BMC either, and so can't power it off. " + c.Text)
		}
	}
	if slices.ContainsFunc(c.Details, func(p Problem) bool { return p.NeedsConfirmation }) {
		c.Text = strings.TrimSpace(b.vmsText(*c) + " keepone can't prove that " + c.name + " is off. " + c.Text)
		c.Steps = b.confirmSteps(name)
		c.MayPass = !slices.ContainsFunc(c.Details, func(p Problem) bool { return p.NeedsConfirmation && !p.Wait })
	}
}

// lossVariant returns a key that is equal for nodes that were lost in the same way.
func lossVariant(loss history.Loss) string {
	loss.Node = ""
	return loss.String()
}

// vmsText returns what features report about the virtual machines of a lost node, or "".
func (b builder) vmsText(c Card) string {
	for _, p := range c.Details {
		if f := p.Finding; f.Subject.Kind == SubjectHost {
			return b.sentence(f.Title.clause())
		}
	}
	return ""
}

// wordFence fills in the card of a node whose fence is still pending.
func (b builder) wordFence(c *Card, s Status) {
	name, order := core.NodeName(c.name), b.orderOf(core.NodeName(c.name))
	down, _ := heldBy(s, c.name)
	loss := b.lossOf(name)
	c.Title, c.variant = loss.String(), lossVariant(loss)
	if order.By != "" {
		c.Title, c.variant = orderText(order), string(order.Kind)+order.By
	}
	if len(down) > 0 && (order.By == "" || b.isStuck(name)) {
		c.Title = downText(down) + ": " + c.Title
		c.ServiceDown = true
	}
	switch {
	case b.state.Maintenance.On && len(down) > 0:
		c.Text, c.Steps = "Nothing starts during maintenance mode.", []string{"When your work allows it: `keepone maintenance off`."}
	case slices.ContainsFunc(down, b.waitsForPowerOff):
		c.Text = "keepone has powered off too many nodes in the last hour, and is waiting for you."
		c.Steps = []string{
			"Find out what " + terminal.Names(slices.Compact(slices.Sorted(slices.Values(append(b.state.RecentlyPoweredOff(b.facts.Now), c.name)))), "and") + " have in common: network, storage or power.",
			fmt.Sprintf("To power %[1]s off anyway: `keepone fence %[1]s`.", name),
		}
	case b.isStuck(name):
		c.Text, c.Steps = strings.TrimSpace(b.vmsText(*c)+" keepone can't prove that "+c.name+" is off, and needs you."), b.confirmSteps(name)
		if b.mayStillBeCutOff(name, down) || b.awaitsSlowDevice(name) || (order.By == "" && b.awaitsPowerOff(name)) {
			c.Text, c.MayPass = strings.TrimSpace(b.vmsText(*c)+" keepone can't prove yet that "+c.name+" is off, or is cut off from the storage."), true
		}
	case len(down) == 0:
		c.Wait, c.Text = true, strings.TrimSpace(b.vmsText(*c)+" keepone is making sure that "+c.name+" is off.")
	default:
		c.Wait, c.Text = true, fmt.Sprintf("keepone is making sure that %s can't write any more. %s", name, b.thenText(down))
	}
}

// awaitsSlowDevice reports whether the fence device of a machine may only be too slow for the first attempt.
func (b builder) awaitsSlowDevice(machine core.NodeName) bool {
	f, power := b.openFence(machine), b.facts.View.Nodes[machine].SignsOfLife.Power
	hasFailed := !slices.Contains([]string{"", "on", "off", core.PowerPending}, power)
	return f != nil && f.AwaitsSlowDevice() && !hasFailed
}

// awaitsPowerOff reports whether a holder's BMC responds, and keepone only gives the node time before it powers it off.
func (b builder) awaitsPowerOff(node core.NodeName) bool {
	power := b.facts.View.Nodes[node].SignsOfLife.Power
	hasDevice := power == "on" || power == core.PowerPending
	return hasDevice && IsGivenTime(b.snapshot(), core.Intervention{Kind: core.PowerOffForFailover, Machine: node})
}

// mayStillBeCutOff reports whether a node has been silent for less time than a switch needs to reboot, and its services could start
// as soon as the storage responds.
func (b builder) mayStillBeCutOff(node core.NodeName, down []Service) bool {
	needsOtherProof := func(svc Service) bool {
		return b.state.PolicyNeedsPowerOff(node) || !slices.Contains(b.state.Spec.PolicyOf(core.ServiceName(svc.Name)).Proofs, core.ProofStorage)
	}
	isBrief := b.isLost(node) && b.facts.View.Nodes[node].Silent < patience
	return isBrief && len(down) > 0 && !slices.ContainsFunc(down, needsOtherProof)
}

// orderText returns a title such as "Failover requested by root".
func orderText(r core.Request) string {
	what := "Failover"
	switch {
	case history.IsDrill(r.By):
		what = "Drill"
	case r.Kind == core.RequestFence:
		what = "Fence of " + string(r.Node)
	}
	return what + " requested by " + history.Person(r.By)
}

// thenText returns a sentence about where services start after the fence.
func (b builder) thenText(down []Service) string {
	switch {
	case len(down) > 1 || b.facts.FromFollower:
		return "Other nodes then take over."
	case len(down[0].Next) == 0:
		return "No other node can take over now."
	}
	return down[0].Next[0] + " then takes over."
}

// confirmSteps returns the steps by which an operator replaces the proof that a node is off.
func (b builder) confirmSteps(node core.NodeName) []string {
	steps := []string{"Go to " + string(node) + ".", "Pull its power cord, or both if it has two.", "Only then, on another node: " + confirmCommand(string(node)) + "."}
	if b.state.NeedsHuman(node) != "" {
		steps = append(steps, "`stonith_admin --confirm "+string(node)+"`.")
	}
	return steps
}
