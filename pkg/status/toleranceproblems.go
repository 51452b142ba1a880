package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

// KindTolerance is the kind of problem of a cluster whose services would not survive the loss of some machine.
const KindTolerance = "tolerance"

const (
	kindUnjoined = "unjoined"
	kindTwoNodes = "two-nodes"
)

// toleranceAlert waits longer than Ceph usually needs to recover from a reboot.
var toleranceAlert = Alert{Kind: KindTolerance, Title: "The next failure would cause an outage", After: 10 * time.Minute, Check: checkTolerance}

// checkTolerance reports no gap during planned work or while a machine is lost, because those have their own notifications.
func checkTolerance(_ api.Snapshot, s Status, list *Problems) bool {
	isAway := func(n Node) bool {
		return n.Standby || n.State == string(core.NodeDown) || n.State == string(core.NodeFenced)
	}
	if s.Maintenance != nil || slices.ContainsFunc(s.Nodes, isAway) {
		return false
	}
	for _, gap := range s.Tolerance.Gaps {
		if len(gap.Machines) > 0 { // a feature reports its own
			list.Report(RankAtRisk, s.Tolerance.finding(gap))
		}
	}
	return s.Tolerance.Unknown == ""
}

func (t Tolerance) finding(gap Gap) Finding {
	t.Gaps = []Gap{gap}
	return Finding{Kind: KindTolerance, Subject: AboutCluster(), Title: Fact("%s", t.Text()), Cause: gap.Reason, Steps: []string{gap.Advice}}
}

// causesOfGaps lists the kinds of problem that explain a gap. Maintenance mode is in the header of the status instead.
var causesOfGaps = map[whatif.ObstacleKind][]string{
	whatif.NoQuorum:   {KindLost, kindDaemon, kindUnjoined, kindTwoNodes, kindCandidates, "new"},
	whatif.NoCeph:     {KindLost},
	whatif.NoFailover: {KindLost, kindCandidates, kindFencing, KindStorage, kindPowerOffs, kindDown},
	whatif.ByManager:  {kindCandidates, kindDown},
}

// addUnexplainedGaps adds a problem for each gap whose cause is not listed yet.
func (r *Problems) addUnexplainedGaps(t Tolerance) {
	listed := slices.Concat(r[:]...)
	for _, gap := range t.Gaps {
		causes, needsProblem := causesOfGaps[whatif.ObstacleKind(gap.Kind)]
		isExplained := slices.ContainsFunc(listed, func(p Problem) bool { return slices.Contains(causes, p.Kind) })
		if needsProblem && !isExplained {
			r.Report(RankAtRisk, t.finding(gap))
		}
	}
}

// unjoinedProblems returns a finding for each node of the cluster document that is not a member.
func (b builder) unjoinedProblems(s Status) []Finding {
	var list []Finding
	for _, node := range b.state.Spec.Nodes {
		if _, isMember := b.state.Nodes[node.Name]; isMember {
			continue
		}
		list = append(list, Finding{
			Kind: kindUnjoined, Subject: AboutNode(node.Name),
			Title:  It("has not joined, or was removed"),
			Cause:  "it is in the cluster document, but has no vote and runs no service",
			Effect: strings.TrimSuffix(s.Risk(), "."),
			Steps: []string{
				fmt.Sprintf("to add it: `keepone node add root@%s`", cmp.Or(node.HostName, string(node.Name))),
				"If it is gone for good, delete its section: `keepone config edit`",
			},
		})
	}
	return list
}
