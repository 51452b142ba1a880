package notify

import (
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

// note is one thing that a message may report, such as a failover.
type note struct {
	event      uint64 // the target has received the note if it has received this event
	at         core.Time
	ready      core.Time // the note alone is not sent earlier
	mayEndSoon bool      // a service is down, and may be up again at any moment
	service    core.ServiceName
	severity   core.Severity
	audience   core.Severity // targets that want this severity receive the note. It is at least severity
	ends       bool          // see Message.Ends
	card       string        // the ID of its card in the status, by which it is muted
	group      group
	merged     int // the number of further notes that it stands for

	title  string
	clock  string   // when it happened
	what   string   // what happened
	advice []string // sentences that say whether the services run, and what to do
	steps  []string // numbered
	detail string   // an error of another program. It comes last
	// needsTitle is set if what does not repeat the title. That saves room on a lock screen.
	needsTitle     bool
	beginsWithTime bool
}

// newNote returns a note whose audience is its severity.
func newNote(severity core.Severity, title string) note {
	return note{severity: severity, audience: severity, title: title}
}

// setSeverity sets the severity and the audience.
func (n *note) setSeverity(severity core.Severity) {
	n.severity = severity
	n.audience = severity
}

// group describes how similar notes are merged into one, such as those about the services of a lost node.
type group struct {
	key    groupKey
	member string // the name of the note's service, node or host
	// describe returns the texts for several members. It is nil if the note is never merged.
	describe func(count int, names string) (title, what string)
}

// groupKey is equal for notes that are merged.
type groupKey struct {
	topic    topic
	cause    history.Cause
	node     core.NodeName
	failure  string // compared only as a whole
	drill    bool
	resolved bool
	urgency  int
}

type topic int

const (
	topicServiceDown topic = iota + 1
	topicServiceRuns
	topicNoQuorum
	topicNodeDown
	topicNodeBack
	topicBMC
	topicNetwork
	topicStorage
)

// urgency is higher for what a person should read first. The end of a critical problem comes right after the
// critical problems.
func (n note) urgency() int {
	if n.ends {
		return 2*slices.Index(core.Severities, core.SeverityCritical) - 1
	}
	return 2 * slices.Index(core.Severities, n.severity)
}

// mergeGroups merges the notes of each group into its first note. A second note about the same member stays separate.
func mergeGroups(notes []note) []note {
	var result []note
	firstOf := map[groupKey]int{} // index in result
	members := map[groupKey][]string{}
	for _, n := range notes {
		key := n.group.key
		key.urgency = n.urgency()
		if n.group.describe == nil || slices.Contains(members[key], n.group.member) {
			result = append(result, n)
			continue
		}
		members[key] = append(members[key], n.group.member)
		if len(members[key]) == 1 {
			firstOf[key] = len(result)
			result = append(result, n)
			continue
		}
		first := &result[firstOf[key]]
		first.title, first.what = first.group.describe(len(members[key]), terminal.Names(members[key], "and"))
		first.beginsWithTime = false
		first.ready = min(first.ready, n.ready)
		first.merged++
	}
	return result
}

// markAsDrill labels a note that belongs to a group.
func (n *note) markAsDrill() {
	const label = "Drill: "
	n.title = label + n.title
	n.what = label + n.what
	n.group.key.drill = true
	describe := n.group.describe
	n.group.describe = func(count int, names string) (string, string) {
		title, what := describe(count, names)
		return label + title, what
	}
}

// markAsResolved turns the note about a problem into the note about its end, for the same audience.
func (n *note) markAsResolved(what string) {
	n.severity = core.SeverityInfo
	n.title = "Resolved: " + n.title
	n.what = what
	n.advice = []string{noAction}
}

// addsAdvice reports whether the note contains advice that has not been given yet.
func (n note) addsAdvice(given []string) bool {
	return slices.ContainsFunc(n.advice, func(sentence string) bool { return sentence != "" && !slices.Contains(given, sentence) })
}

// text returns the note in about most bytes. The advice is the last part to be truncated.
func (n note) text(most int) string {
	advice := oneLine(strings.Join(n.advice, " "))
	for i, step := range n.steps {
		advice += fmt.Sprintf("\n%d. %s", i+1, oneLine(step))
	}
	advice = core.Truncate(advice, most*3/4)
	text := strings.TrimSpace(core.Truncate(oneLine(n.what), most-len(advice)) + " " + advice)
	if left := most - len(text); n.detail != "" && left > len("Cause: ")*4 {
		text += "\n" + core.Truncate("Cause: "+terminal.WithFullStop(oneLine(n.detail)), min(left, maxPart))
	}
	return text
}
