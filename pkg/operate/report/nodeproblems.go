package report

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
)

func (b builder) nodeProblems(node Node, s Status, list *Problems) {
	at, about := RankNodeLost, "node "+node.Name
	if state := core.NodeState(node.State); state == core.NodeOnline || state == core.NodeNew {
		at = RankMinor
	}
	add := func(kind, text, next string) { list.Add(at, NewProblem(kind, about, text, next)) }
	switch core.NodeState(node.State) {
	case core.NodeNew:
		add("new", "it has joined, but no heartbeat has arrived from it yet", "start keepone on it: "+startUnits)
	case core.NodeSuspect, core.NodeDown:
		text, next := b.silentNode(node)
		add(KindLost, text, next)
	case core.NodeFenced:
		next := "repair it, then power it on. It joins again without a command"
		if b.wasShutDown(core.NodeName(node.Name)) {
			next = "power it on. It joins again without a command"
		}
		add(KindLost, "it is fenced and runs no service. Reason: "+node.Reason, next)
	case core.NodeOnline:
		list.Add(at, b.onlineProblems(node, s)...)
		list.Add(at, b.leftoverProblems(core.NodeName(node.Name))...)
		list.Add(RankAtRisk, b.fencingProblems(node)...)
		list.Add(at, b.identityProblems(node)...)
		list.Add(at, b.uplinkProblems(node, s)...)
		list.Add(at, b.certificateProblems(node)...)
	}
	if why := b.state.NeedsHuman(core.NodeName(node.Name)); why != "" {
		next := "add a BMC. Or set client_scope = true under [pacemaker] if the node runs only keepone's resources"
		if core.NodeState(node.State) != core.NodeOnline {
			next = fmt.Sprintf("make sure that it is off. Only then: `keepone fence confirm %[1]s`, and `stonith_admin --confirm %[1]s`", node.Name)
		}
		add(kindFencing, why, next)
	}
	if node.BMC != "ready" && node.BMC != "none" && node.BMC != notTried {
		next := "repair the BMC or its settings"
		if strings.Contains(node.BMC, "password") {
			next = "set the right password: `keepone secret set " + node.Name + "`"
		}
		add(KindBMC, "its BMC can't be used to fence it: "+node.BMC, next+". Until then, a failover from "+node.Name+" may take longer or need you")
	}
}

// silentNode returns the problem and the advice for a node without heartbeats.
func (b builder) silentNode(node Node) (text, next string) {
	name := core.NodeName(node.Name)
	text, next = "no heartbeat for "+terminal.Duration(node.Silent), "check its power, its links and its console"
	if signs := b.state.SignsOfLife(b.facts.View, name); signs != "" {
		text += ". Other signs: " + signs
	}
	if b.facts.View.Nodes[name].OnlyReports {
		text += ". The reports of its keeponed still arrive"
		next = "let its heartbeats through (UDP port 7481 by default). Check the guard on it: `systemctl status keepone-guard`"
	}
	if b.onlyStorageCutOff(node) {
		text += ". Its storage is cut off, but it may still have power, and may answer at the addresses of services that have moved"
		next += ". If it hangs: `keepone fence " + node.Name + "`"
	}
	return text, next
}

// fencingProblems reports services for which the node could not be fenced if it were lost.
func (b builder) fencingProblems(node Node) []Problem {
	var list []Problem
	for _, f := range node.Fencing {
		if f.Possible || !f.Tried {
			continue
		}
		next := fmt.Sprintf("fix the cause. If %[1]s is lost before that, %[2]s starts on another node only after `keepone fence confirm %[1]s`", node.Name, f.Service)
		if b.state.Spec.PolicyOf(core.ServiceName(f.Service)).FenceableOnly {
			next = "fix the cause. Until then it is not a candidate for " + f.Service
		}
		list = append(list, NewProblem(kindFencing, "node "+node.Name, "keepone could not fence it if it ran "+f.Service+": "+f.Reason, next))
	}
	return list
}

// identityProblems reports a BMC that may belong to another node, and one that only some nodes can
// use.
func (b builder) identityProblems(node Node) []Problem {
	if node.BMC != "ready" {
		return nil
	}
	list := b.deviceProblems("node", core.NodeName(node.Name))
	if identity, guid := b.identity(core.NodeName(node.Name)); identity == identityNotChecked && b.tellsIdentity(core.NodeName(node.Name)) {
		list = append(list, NewProblem("identity", "node "+node.Name, identityNotCheckedText, identityAdvice("node", guid, b.nodesWithGUID(guid))))
	}
	for _, by := range b.state.NodeNames() {
		if r := b.facts.View.Nodes[by].Report; r != nil && by != core.NodeName(node.Name) && r.BMCs[core.NodeName(node.Name)] != "" {
			list = append(list, b.partialBMCProblem(core.NodeName(node.Name), by, r.BMCs[core.NodeName(node.Name)]))
		}
	}
	return list
}

// bmcRound is longer than the time between two tests of a BMC by one node, see package readiness.
const bmcRound = time.Minute

// partialBMCProblem reports a BMC that one node can't use, and that worked in the newest test of another one.
// That test may be older than the failure.
func (b builder) partialBMCProblem(node, by core.NodeName, reason string) Problem {
	about := "node " + string(node)
	if lasts, known := b.facts.Own[by].BMCFailing[node]; known && lasts < bmcRound {
		return NewProblem(KindBMC, about, fmt.Sprintf("%s can't use its BMC: %s. Not tried yet by the others", by, reason), "`keepone fence check` has all nodes try it now")
	}
	return NewProblem(KindBMC, about, fmt.Sprintf("%s can't use its BMC, but other nodes can: %s", by, reason),
		fmt.Sprintf("repair the connection from %s to the BMC. If only %[1]s is left, it can't power off %s", by, node))
}

// onlyStorageCutOff reports whether the node's storage is cut off, but nothing proves that the node
// itself is off.
func (b builder) onlyStorageCutOff(node Node) bool {
	boot := b.state.Nodes[core.NodeName(node.Name)].BootID
	if _, off := b.state.NodeProof(boot); off {
		return false
	}
	return slices.ContainsFunc(b.state.Fences, func(f core.Fence) bool {
		return f.BootID == boot && slices.ContainsFunc(f.Proofs, func(p core.Proof) bool { return p.Kind == core.ProofStorage })
	})
}

// onlineProblems reports what is wrong with a node that sends heartbeats.
func (b builder) onlineProblems(node Node, s Status) []Problem {
	about := "node " + node.Name
	var list []Problem
	add := func(kind, text, next string) { list = append(list, NewProblem(kind, about, text, next)) }
	if s.Seen.FromLeader && node.Heard && !node.Daemon {
		add(kindDaemon, "keeponed is down, keepone-guard is up. Running services continue, none can be started on this node",
			"on "+node.Name+": `systemctl status keeponed`, `journalctl -u keeponed`")
	}
	list = append(list, b.linkAddressProblems(node)...)
	for i, link := range node.Links {
		if node.Heard && !link.Up && link.Silent >= 0 && !b.linkDiffers(core.NodeName(node.Name), i) {
			add("link", fmt.Sprintf("no heartbeat on its link %s for %s. Another link still works", link.Address, terminal.Duration(link.Silent)),
				"check the cable, the switch and the address of this link")
		}
	}
	for _, storage := range node.Storage {
		switch {
		case storage.Ready || storage.Reason == "":
		case storage.Reason == b.sharedStorageReason(storage.Service): // a problem of the service
		case isHolder(s, node.Name, storage.Service):
			add(KindStorage, fmt.Sprintf("it runs %[1]s, but could not start it again: %[2]s", storage.Service, storage.Reason),
				"fix the cause. "+storage.Service+" continues, but may not come back after a restart")
		default:
			add(KindStorage, fmt.Sprintf("it can't take %s: %s", storage.Service, storage.Reason), "fix the cause. Until then it is not a candidate")
		}
	}
	report := b.facts.View.Nodes[core.NodeName(node.Name)].Report
	switch {
	case report == nil && s.Seen.FromLeader && node.Heard && node.Daemon:
		add(kindDaemon, "its keeponed runs, but sends the leader no report, so it can't take a service",
			"on "+node.Name+": `journalctl -u keeponed`. If it lasts: `systemctl restart keeponed`")
	case report != nil && !b.state.UsesDocument(report, b.facts.Now):
		add(kindDaemon, "it uses another version of the cluster document, so it can't take a service",
			"wait a few seconds. If it lasts, run on "+node.Name+": `systemctl restart keeponed`")
	}
	return list
}

// isHolder reports whether a node is the holder of a service.
func isHolder(s Status, node, service string) bool {
	return slices.ContainsFunc(s.Services, func(svc Service) bool { return svc.Name == service && svc.Holder == node })
}
