package status

import (
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
)

// nodeProblems adds everything that is wrong with a node.
func (b builder) nodeProblems(node Node, s Status, list *Problems) {
	name, state := core.NodeName(node.Name), core.NodeState(node.State)
	switch state {
	case core.NodeNew:
		list.Add(Finding{
			Kind: kindNew, Subject: AboutNode(name),
			Title: It("has joined, but no heartbeat has arrived from it yet"),
			Steps: []string{"start keepone on it: " + StartUnits},
		})
	case core.NodeSuspect, core.NodeDown:
		list.Add(b.silentNode(node))
	case core.NodeFenced:
		list.Add(b.fencedNode(node))
	case core.NodeOnline:
		list.Add(b.onlineProblems(node, s)...)
		list.Add(b.leftoverProblems(name)...)
		list.Add(b.fencingProblems(node)...)
		list.Add(b.identityProblems(node)...)
		list.Add(b.uplinkProblems(node, s)...)
		list.Add(b.certificateProblems(node)...)
		list.Add(b.clockProblems(core.NodeName(node.Name))...)
	}
	at := RankNodeLost
	if state == core.NodeOnline || state == core.NodeNew {
		at = RankMinor
	}
	if b.state.NeedsHuman(name) != "" {
		list.AddAs(at, NoBMC(&b.state, name))
	}
	if node.BMC != "ready" && node.BMC != "none" && node.BMC != NotTried {
		list.AddAs(at, b.unusableBMC(name, node.BMC))
	}
}

func (b builder) unusableBMC(node core.NodeName, reason string) Finding {
	return bmcProblem(AboutNode(node), reason, b.bmcRepair(node), "a failover from "+string(node)+" may take longer or need you")
}

// bmcProblem returns the finding for a BMC that no node can use. risk describes the consequence until the repair.
// repair may be empty.
func bmcProblem(machine Subject, reason, repair, risk string) Finding {
	if repair == "" {
		repair = "repair the BMC or its settings"
	}
	return Finding{
		Kind: KindBMC, Subject: machine,
		Title: Its("BMC can't be used to fence it"),
		Cause: reason,
		Steps: []string{repair + ". Until then, " + risk},
	}
}

func (b builder) fencedNode(node Node) Finding {
	step := "repair it, then power it on"
	if b.wasShutDown(core.NodeName(node.Name)) {
		step = "power it on"
	}
	return Finding{
		Kind: KindLost, Subject: AboutNode(node.Name),
		Title:  It("is fenced and runs no service"),
		Effect: "Reason: " + node.Reason,
		Steps:  []string{b.powerOnStep(core.NodeName(node.Name), step)},
	}
}

// silentNode returns the finding for a node that sends no heartbeats.
func (b builder) silentNode(node Node) Finding {
	name := core.NodeName(node.Name)
	f := NoHeartbeat(name, b.facts.View.Nodes[name])
	if signs := b.state.SignsOfLife(b.facts.View, name); signs != "" {
		f.Effect = Sentences("Other signs: "+signs, f.Effect)
	}
	if b.onlyStorageCutOff(node) {
		f.Effect = Sentences(f.Effect, "Its storage is cut off, but it may still have power, and may respond at the addresses of services that have moved")
		if node.Spared == nil || node.Spared.Wait == 0 {
			f.Steps = append(f.Steps, b.powerOffStep(name))
		}
	}
	return f.WithVerdict(api.Snapshot{State: b.state, Facts: b.facts}, node.Spared)
}

// powerOffStep returns how an operator powers off a node that hangs.
func (b builder) powerOffStep(node core.NodeName) string {
	if spec := b.state.Spec.Node(node); spec == nil || spec.BMC == nil || b.facts.BMC[node] != "" {
		return "If it hangs, power it off by hand"
	}
	return "If it hangs: `keepone fence " + string(node) + "`"
}

// fencingProblems returns a finding for each service for which the node could not be fenced if it were lost.
func (b builder) fencingProblems(node Node) []Finding {
	var list []Finding
	for _, fencing := range node.Fencing {
		if fencing.Tried && !fencing.Possible {
			list = append(list, CannotFence(&b.state, core.NodeName(node.Name), core.ServiceName(fencing.Service), fencing.Reason))
		}
	}
	return list
}

// identityProblems returns problems for a BMC that may belong to another node, or that only some nodes can use.
func (b builder) identityProblems(node Node) []Finding {
	if node.BMC != "ready" {
		return nil
	}
	name := core.NodeName(node.Name)
	list := b.deviceProblems(AboutNode(name))
	if identity, guid := b.identity(name); identity == identityNotChecked && b.tellsIdentity(name) {
		list = append(list, uncheckedIdentityProblem(AboutNode(name), guid, b.nodesWithGUID(guid)))
	}
	for _, by := range b.state.NodeNames() {
		if r := b.facts.View.Nodes[by].Report; r != nil && by != name && r.BMCs[name] != "" {
			list = append(list, b.partialBMCProblem(name, by, r.BMCs[name]))
		}
	}
	return list
}

// bmcRound is longer than the time between two tests of a BMC by one node, see package doctor.
const bmcRound = time.Minute

// partialBMCProblem returns the finding for a BMC that one node can't use, but that passed another node's newest
// test. That test may be older than the failure.
func (b builder) partialBMCProblem(node, by core.NodeName, reason string) Finding {
	f := Finding{Kind: KindBMC, Subject: AboutNode(node), Cause: reason}
	if lasts, known := b.facts.Own[by].BMCFailing[node]; known && lasts < bmcRound {
		f.Title = Fact("%s can't use its BMC", by)
		f.Effect = "Not tried yet by the others"
		f.Steps = []string{"`keepone fence check` has all nodes try it now"}
		f.Variant = "first-failure"
		return f
	}
	f.Title = Fact("%s can't use its BMC, but other nodes can", by)
	f.Steps = []string{fmt.Sprintf("repair the connection from %s to the BMC. If only %[1]s is left, it can't power off %s", by, node)}
	if b.hasRefusedCertificate(by, node) {
		f.Steps = []string{acceptCertificateStep}
	}
	f.Variant = "partial"
	return f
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

// onlineProblems returns what is wrong with a node that sends heartbeats.
func (b builder) onlineProblems(node Node, s Status) []Finding {
	var list []Finding
	name := core.NodeName(node.Name)
	isHeardByLeader := s.Seen.FromLeader && node.Heard
	if isHeardByLeader && !node.Daemon {
		list = append(list, DaemonDown(name))
	}
	list = append(list, b.linkAddressProblems(node)...)
	list = append(list, b.silentLinkProblems(node)...)
	list = append(list, b.storageProblems(node)...)
	report := b.facts.View.Nodes[name].Report
	switch {
	case report == nil && isHeardByLeader && node.Daemon:
		list = append(list, NoReport(name))
	case report != nil && !b.state.UsesDocument(report, b.facts.Now):
		list = append(list, OtherDocument(name))
	}
	return list
}

// storageProblems returns findings for the services whose storage the node can't use.
func (b builder) storageProblems(node Node) []Finding {
	var list []Finding
	for _, storage := range node.Storage {
		if storage.Ready || storage.Reason == "" {
			continue
		}
		if storage.Reason == b.sharedStorageReason(storage.Service) { // reported as a problem of the service
			continue
		}
		list = append(list, CannotStart(&b.state, core.NodeName(node.Name), core.ServiceName(storage.Service), storage.Reason))
	}
	return list
}

// isHolder reports whether a node is the holder of a service.
func isHolder(s Status, node, service string) bool {
	return slices.ContainsFunc(s.Services, func(svc Service) bool { return svc.Name == service && svc.Holder == node })
}
