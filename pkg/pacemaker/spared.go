package pacemaker

import (
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// OwnSpared says why a daemon holds back Pacemaker's request to fence each node.
const OwnSpared api.Field[map[core.NodeName]core.Verdict] = "SparedFromPacemaker"

// sparedProblems reports each node that Pacemaker wants fenced, and that keepone leaves on.
func sparedProblems(snapshot api.Snapshot, s status.Status, list *status.Problems) {
	p := StatusOf.Of(s.Extra)
	if p == nil {
		return
	}
	for _, n := range p.Nodes {
		node := core.NodeName(n.Name)
		verdict := verdictOn(snapshot, node)
		if !n.Unclean || verdict.Allows() || snapshot.State.Nodes[node].State == core.NodeFenced {
			continue
		}
		f := sparedProblem(snapshot, node, verdict)
		down := p.awaitingStart(s)
		if len(down) == 0 {
			list.Add(f)
			continue
		}
		f.Title = status.It("is not fenced, so Pacemaker does not start %s", terminal.Names(down, "and"))
		f.Pressing = true
		list.AddAs(status.RankServiceDown, f)
	}
	if p.Age < 0 || p.Problem != "" {
		list.CannotTell(kindSpared, kindMaintenance, kindStonith, kindBan, kindFailed, kindUnmanaged, kindDisabled, status.KindSetup)
	}
}

// verdictOn returns the verdict of whichever daemon has got Pacemaker's request.
func verdictOn(snapshot api.Snapshot, node core.NodeName) core.Verdict {
	for _, name := range snapshot.State.NodeNames() {
		verdict, isSpared := OwnSpared.Of(snapshot.Facts.Own[name].Extra)[node]
		hasExpired := verdict.Waits() && verdict.Until <= snapshot.Facts.Now
		if isSpared && !hasExpired {
			return verdict
		}
	}
	return core.Verdict{}
}

// awaitingStart returns the services that are down, and that no operator has stopped.
func (p *Cluster) awaitingStart(s status.Status) []string {
	var names []string
	for _, service := range s.Services {
		isDisabled := slices.ContainsFunc(p.Resources, func(r Resource) bool {
			_, name, _ := strings.Cut(r.ID, "-") // container-one, rbd-one
			return name == service.Name && r.Disabled != ""
		})
		if service.State != status.StateRunning && service.State != status.StateStopped && !isDisabled {
			names = append(names, service.Name)
		}
	}
	return names
}

func sparedProblem(snapshot api.Snapshot, node core.NodeName, verdict core.Verdict) status.Finding {
	f := status.Finding{
		Kind: kindSpared, Subject: status.AboutHost(node), FollowsLoss: true,
		Title:  status.It("has left Pacemaker's cluster, and is not fenced"),
		Effect: "Pacemaker starts nothing until it is back or fenced",
		Steps:  []string{fmt.Sprintf("check the links of %s, and on it: `systemctl status corosync pacemaker`", node)},
	}
	seen := snapshot.Facts.View.Nodes[node]
	f.MayPass = verdict.Waits() || (seen.Live != core.LiveOnline && seen.Silent < core.NetworkEventWait)
	shown := &status.Verdict{Rule: string(verdict.Rule), Reason: verdict.Reason}
	if verdict.Waits() {
		shown.Wait = status.Seconds(verdict.Until.Sub(snapshot.Facts.Now))
	} else {
		f.Steps = append(f.Steps, fmt.Sprintf("To power it off with its VMs: `keepone fence %s`", node))
	}
	return f.WithVerdict(snapshot, shown)
}
