package status

import (
	"fmt"
	"net/netip"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
)

// This file words the problems of a node that both the status and `keepone doctor` detect. Doctor reports them sooner,
// because it tests each node now, and does not wait for the leader's verdict.

// NoHeartbeat returns the finding for a node that sends no heartbeats.
func NoHeartbeat(node core.NodeName, view core.NodeView) Finding {
	f := Finding{
		Kind: KindLost, Subject: AboutNode(node),
		Title: Fact("no heartbeat").For(Seconds(view.Silent)),
		Steps: []string{"check its power, its links and its console"},
	}
	if view.OnlyReports {
		f.Effect = "The reports of its keeponed still arrive"
		f.Steps = []string{OpenHeartbeatPort, "Check the guard on it: `systemctl status keepone-guard`"}
	}
	return f
}

// OpenHeartbeatPort is the step for a node whose heartbeats are lost, while its other traffic arrives.
const OpenHeartbeatPort = "let its heartbeats through (UDP port 7481 by default)"

// SilentLink returns the finding for a link without heartbeats, while another link of the node works.
func SilentLink(node core.NodeName, address string, seconds float64) Finding {
	return Finding{
		Kind: kindLink, Subject: AboutNode(node), Variant: "silent",
		Title:  Fact("no heartbeat on its link %s", address).For(seconds),
		Effect: "Another link still works",
		Steps:  []string{"check the cable, the switch and the address of this link"},
	}
}

// LinkMismatches returns a finding for each link on which a node's address differs from the cluster document. The
// other nodes send to the address in the document. The result is nil if the node has not reported its addresses.
func LinkMismatches(node core.NodeName, uses, wants []netip.Addr) []Finding {
	var list []Finding
	for i := range wants {
		if !linkDiffers(uses, wants, i) {
			continue
		}
		has := "no address"
		if i < len(uses) {
			has = uses[i].String()
		}
		list = append(list, Finding{
			Kind: kindLink, Subject: AboutNode(node), Variant: "address",
			Title:  It("uses %s on link %d, but the cluster document has %s", has, i+1, wants[i]),
			Effect: "The other nodes can't reach it on this link",
			Steps: []string{"correct the document: `keepone config apply FILE`. Or correct links in /etc/keepone/node.toml there, then: " +
				"`systemctl restart keepone-guard keeponed`"},
		})
	}
	return list
}

// DaemonDown returns the finding for a node whose guard reports that keeponed does not run.
func DaemonDown(node core.NodeName) Finding {
	return Finding{
		Kind: kindDaemon, Subject: AboutNode(node),
		Title:  Fact("keeponed is down, keepone-guard is up"),
		Effect: "Running services continue, none can be started on this node",
		Steps:  []string{"on " + string(node) + ": `systemctl status keeponed`, `journalctl -u keeponed`"},
	}
}

// NoReport returns the finding for a node whose keeponed runs, but does not respond.
func NoReport(node core.NodeName) Finding {
	return Finding{
		Kind: kindDaemon, Subject: AboutNode(node),
		Title: Its("keeponed runs, but sends the leader no report, so it can't run a service"),
		Steps: []string{"on " + string(node) + ": `journalctl -u keeponed`", "If this persists: `systemctl restart keeponed`"},
	}
}

// OtherDocument returns the finding for a node that has not applied the current cluster document.
func OtherDocument(node core.NodeName) Finding {
	return Finding{
		Kind: kindDaemon, Subject: AboutNode(node),
		Title: It("uses another version of the cluster document, so it can't run a service"),
		Wait:  true,
		Steps: []string{"wait a few seconds", "If this persists, run on " + string(node) + ": `systemctl restart keeponed`"},
	}
}

// CannotStart returns the finding for a node that can't use the storage of a service.
func CannotStart(s *core.State, node core.NodeName, service core.ServiceName, reason string) Finding {
	f := Finding{
		Kind: KindStorage, Subject: AboutNode(node),
		Title: It("can't run %s", service),
		Cause: reason,
		Steps: []string{"fix the cause. Until then it is not a candidate"},
	}
	if grant := s.Services[service].Grant; grant != nil && grant.Node == node {
		f.Title = It("runs %s, but could not start it again", service)
		f.Steps = []string{fmt.Sprintf("fix the cause. %s continues, but may not come back after a restart", service)}
	}
	return f
}

// CannotFence returns the finding for a node that could not be fenced if it were lost while it runs a service.
func CannotFence(s *core.State, node core.NodeName, service core.ServiceName, reason string) Finding {
	f := Finding{
		Kind: kindFencing, Subject: AboutNode(node),
		Title: Fact("keepone could not fence it if it ran %s", service),
		Cause: reason,
		Steps: []string{
			"fix the cause",
			fmt.Sprintf("If %s is lost before that, %s starts on another node only after %s", node, service, confirmCommand(string(node))),
		},
	}
	if s.Spec.PolicyOf(service).FenceableOnly {
		f.Steps = []string{"fix the cause. Until then it is not a candidate for " + string(service)}
	}
	return f
}

// LostNetwork returns the finding for a node that has no connection to the network of a service.
func LostNetwork(node core.NodeName, service core.ServiceName, uplink core.Uplink) Finding {
	step := "check the cable, the switch and the bridge"
	if uplink.Inferred != core.NotInferred {
		step = checkPort
	}
	return Finding{
		Kind: KindNetwork, Subject: AboutNode(node),
		Title: It("has lost the network of %s", service),
		Cause: uplink.Problem,
		Steps: []string{step + avoidedUntilThen(service)},
	}
}

func avoidedUntilThen(service core.ServiceName) string {
	return ". Until then " + string(service) + " starts there only if no other node can run it"
}

// UnusableBMC returns the finding for a node whose BMC no other node can use.
func UnusableBMC(snapshot api.Snapshot, node core.NodeName) Finding {
	return builder{state: snapshot.State, facts: snapshot.Facts}.unusableBMC(node, snapshot.Facts.BMC[node])
}

// NoBMC returns the finding for a node that Pacemaker can't fence without an operator.
func NoBMC(s *core.State, node core.NodeName) Finding {
	f := Finding{
		Kind: kindFencing, Subject: AboutNode(node),
		Title: It("has no BMC"),
		Cause: "if it is lost, Pacemaker starts nothing until an operator confirms that it is off",
		Steps: []string{"add a BMC. Or set client_scope = true under [pacemaker] if the node runs only keepone's resources"},
	}
	if service := s.ServiceWritingOutside(node); service != "" {
		f.Steps = []string{fmt.Sprintf("add a BMC. client_scope is not enough for %s, which also writes to %s", service, s.OutsideWrites(service))}
	}
	if s.Nodes[node].State != core.NodeOnline {
		f.NeedsConfirmation = true
		f.Steps = []string{"make sure that it is off", fmt.Sprintf("Only then: %s, and `stonith_admin --confirm %s`", confirmCommand(string(node)), node)}
	}
	return f
}
