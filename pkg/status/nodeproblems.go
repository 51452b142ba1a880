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
	}
	at := RankNodeLost
	if state == core.NodeOnline || state == core.NodeNew {
		at = RankMinor
	}
	if b.state.NeedsHuman(name) != "" {
		list.AddAs(at, b.noBMCProblem(node))
	}
	if node.BMC != "ready" && node.BMC != "none" && node.BMC != NotTried {
		list.AddAs(at, bmcProblem(AboutNode(name), node.BMC, b.bmcRepair(name), "a failover from "+node.Name+" may take longer or need you"))
	}
}

// noBMCProblem returns the finding for a node that Pacemaker can't fence without an operator.
func (b builder) noBMCProblem(node Node) Finding {
	f := Finding{
		Kind: kindFencing, Subject: AboutNode(node.Name),
		Title: It("has no BMC"),
		Cause: "if it is lost, Pacemaker starts nothing until an operator confirms that it is off",
		Steps: []string{"add a BMC. Or set client_scope = true under [pacemaker] if the node runs only keepone's resources"},
	}
	if service := b.state.ServiceWritingOutside(core.NodeName(node.Name)); service != "" {
		f.Steps = []string{fmt.Sprintf("add a BMC. client_scope is not enough for %s, which also writes to %s", service, b.state.OutsideWrites(service))}
	}
	if core.NodeState(node.State) != core.NodeOnline {
		f.NeedsConfirmation = true
		f.Steps = []string{"make sure that it is off", "Only then: " + confirmCommand(node.Name) + ", and `stonith_admin --confirm " + node.Name + "`"}
	}
	return f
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
	f := Finding{
		Kind: KindLost, Subject: AboutNode(name),
		Title: Fact("no heartbeat").For(node.Silent),
		Steps: []string{"check its power, its links and its console"},
	}
	if signs := b.state.SignsOfLife(b.facts.View, name); signs != "" {
		f.Effect = "Other signs: " + signs
	}
	if b.facts.View.Nodes[name].OnlyReports {
		f.Effect = Sentences(f.Effect, "The reports of its keeponed still arrive")
		f.Steps = []string{"let its heartbeats through (UDP port 7481 by default)", "Check the guard on it: `systemctl status keepone-guard`"}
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
		if fencing.Possible || !fencing.Tried {
			continue
		}
		f := Finding{
			Kind: kindFencing, Subject: AboutNode(node.Name),
			Title: Fact("keepone could not fence it if it ran %s", fencing.Service),
			Cause: fencing.Reason,
			Steps: []string{
				"fix the cause",
				fmt.Sprintf("If %s is lost before that, %s starts on another node only after %s", node.Name, fencing.Service, confirmCommand(node.Name)),
			},
		}
		if b.state.Spec.PolicyOf(core.ServiceName(fencing.Service)).FenceableOnly {
			f.Steps = []string{"fix the cause. Until then it is not a candidate for " + fencing.Service}
		}
		list = append(list, f)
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
	isHeardByLeader := s.Seen.FromLeader && node.Heard
	if isHeardByLeader && !node.Daemon {
		list = append(list, Finding{
			Kind: kindDaemon, Subject: AboutNode(node.Name),
			Title:  Fact("keeponed is down, keepone-guard is up"),
			Effect: "Running services continue, none can be started on this node",
			Steps:  []string{"on " + node.Name + ": `systemctl status keeponed`, `journalctl -u keeponed`"},
		})
	}
	list = append(list, b.linkAddressProblems(node)...)
	list = append(list, b.silentLinkProblems(node)...)
	list = append(list, b.storageProblems(node, s)...)
	report := b.facts.View.Nodes[core.NodeName(node.Name)].Report
	switch {
	case report == nil && isHeardByLeader && node.Daemon:
		list = append(list, Finding{
			Kind: kindDaemon, Subject: AboutNode(node.Name),
			Title: Its("keeponed runs, but sends the leader no report, so it can't run a service"),
			Steps: []string{"on " + node.Name + ": `journalctl -u keeponed`", "If this persists: `systemctl restart keeponed`"},
		})
	case report != nil && !b.state.UsesDocument(report, b.facts.Now):
		list = append(list, Finding{
			Kind: kindDaemon, Subject: AboutNode(node.Name),
			Title: It("uses another version of the cluster document, so it can't run a service"),
			Wait:  true,
			Steps: []string{"wait a few seconds", "If this persists, run on " + node.Name + ": `systemctl restart keeponed`"},
		})
	}
	return list
}

// storageProblems returns findings for the services whose storage the node can't use.
func (b builder) storageProblems(node Node, s Status) []Finding {
	var list []Finding
	for _, storage := range node.Storage {
		if storage.Ready || storage.Reason == "" {
			continue
		}
		if storage.Reason == b.sharedStorageReason(storage.Service) { // reported as a problem of the service
			continue
		}
		f := Finding{
			Kind: KindStorage, Subject: AboutNode(node.Name),
			Title: It("can't run %s", storage.Service),
			Cause: storage.Reason,
			Steps: []string{"fix the cause. Until then it is not a candidate"},
		}
		if isHolder(s, node.Name, storage.Service) {
			f.Title = It("runs %s, but could not start it again", storage.Service)
			f.Steps = []string{"fix the cause. " + storage.Service + " continues, but may not come back after a restart"}
		}
		list = append(list, f)
	}
	return list
}

// isHolder reports whether a node is the holder of a service.
func isHolder(s Status, node, service string) bool {
	return slices.ContainsFunc(s.Services, func(svc Service) bool { return svc.Name == service && svc.Holder == node })
}
