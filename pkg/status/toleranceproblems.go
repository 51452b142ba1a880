package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

func (t Tolerance) finding(gap Gap) Finding {
	t.Gaps = []Gap{gap}
	return Finding{Kind: KindTolerance, Subject: AboutCluster(), Title: Fact("%s", t.Text()), Cause: gap.Reason, Steps: []string{gap.Advice}}
}

// causesOfGaps lists the kinds of problem that explain a gap. Maintenance mode is in the header of the status instead.
var causesOfGaps = map[whatif.ObstacleKind][]*Kind{
	whatif.NoQuorum:   {KindLost, kindDaemon, KindUnjoined, kindTwoNodes, kindCandidates, kindNew},
	whatif.NoCeph:     {KindLost},
	whatif.NoFailover: {KindLost, kindCandidates, kindFencing, KindStorage, kindPowerOffs, kindDown},
	whatif.ByManager:  {kindCandidates, kindDown},
}

// addUnexplainedGaps adds a problem for each gap whose cause is not listed yet.
func (l *Problems) addUnexplainedGaps(s Status) {
	t, listed := s.Tolerance, l.findings
	for _, gap := range t.Gaps {
		causes, needsProblem := causesOfGaps[whatif.ObstacleKind(gap.Kind)]
		isExplained := slices.ContainsFunc(listed, func(f Finding) bool { return slices.Contains(causes, f.Kind) })
		if needsProblem && !isExplained {
			l.Add(t.finding(gap))
		}
	}
	isAway := func(n Node) bool {
		return n.Standby || n.State == string(core.NodeDown) || n.State == string(core.NodeFenced)
	}
	hasMachines := func(gap Gap) bool { return len(gap.Machines) > 0 }
	isReported := len(l.findings) > len(listed)
	switch {
	case s.Maintenance != nil || slices.ContainsFunc(s.Nodes, isAway): // planned work and a lost machine have their own notifications
		l.CannotTell(KindTolerance, kindCandidates)
	case !isReported && (t.Unknown != "" || slices.ContainsFunc(t.Gaps, hasMachines)): // a gap that is explained is not over
		l.CannotTell(KindTolerance)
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
			Kind: KindUnjoined, Subject: AboutNode(node.Name),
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
