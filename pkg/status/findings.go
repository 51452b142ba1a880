package status

import (
	"cmp"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Problems collects the findings of a status.
type Problems struct {
	findings []Finding
	unknown  []*Kind
}

// Add adds findings. Those without a rank get that of their kind.
func (l *Problems) Add(findings ...Finding) {
	for _, f := range findings {
		f.Rank = cmp.Or(f.Rank, f.Kind.Rank)
		l.findings = append(l.findings, f)
	}
}

// AddAs adds findings that are more or less severe than their kinds usually are.
func (l *Problems) AddAs(rank Rank, findings ...Finding) {
	for _, f := range findings {
		f.Rank = rank
		l.Add(f)
	}
}

// AddFirst adds the finding that all others follow from.
func (l *Problems) AddFirst(f Finding) {
	f.Rank = RankNoQuorum
	l.findings = slices.Insert(l.findings, 0, f)
}

// CannotTell records that a check lacks the data for some kinds. Their notifications then neither begin nor end, so that a
// missing report does not count as a recovery.
func (l *Problems) CannotTell(kinds ...*Kind) { l.unknown = append(l.unknown, kinds...) }

// All returns the problems, the most severe first, and otherwise in the order in which they were added.
func (l *Problems) All() []Problem {
	problems := make([]Problem, len(l.findings))
	for i, f := range l.findings {
		problems[i] = Problem{Finding: f, About: f.Subject.String(), Text: f.Text(), Next: f.Next(), Severity: f.Rank.severity()}
	}
	slices.SortStableFunc(problems, func(a, b Problem) int { return cmp.Compare(a.Rank, b.Rank) })
	return problems
}

// CanTell reports whether the status would list a problem of that kind about the subject with this name, if there were one.
func (s Status) CanTell(kind *Kind, name string) bool {
	isAway := func(n Node) bool { return n.Name == name && (n.State != string(core.NodeOnline) || !n.Daemon) }
	isNotRunning := func(svc Service) bool { return svc.Name == name && svc.State != StateRunning }
	return !slices.Contains(s.unknownKinds, kind) && !slices.ContainsFunc(s.Nodes, isAway) && !slices.ContainsFunc(s.Services, isNotRunning)
}

// IsExplained reports whether the problem follows from planned work, or from another problem whose card shows it.
func (p Problem) IsExplained() bool { return p.isExpected || (p.cause != p.CardID() && !p.FollowsLoss) }

// IsUnknown reports whether a check lacks the data for a kind.
func (s Status) IsUnknown(kind *Kind) bool { return slices.Contains(s.unknownKinds, kind) }
