package notify

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/report"
)

// Message is what a target gets.
type Message struct {
	Event    uint64 // the newest event that it covers
	Events   int    // number of things that it reports
	Severity core.Severity
	Title    string // one line
	Text     string
	Ends     bool // it reports the end of a critical problem that the target knows, so no limit delays it
}

// A message waits for events that belong together. Most failovers are complete within these times.
const (
	// settleTime is how long the history must be quiet before a message is sent.
	settleTime = 5 * time.Second
	// reportLimit is how long a message waits at most while more happens. A node or service that is
	// away for so long is reported as down.
	reportLimit = 30 * time.Second
	// plannedLimit is reportLimit for a service that an operator moves or starts.
	plannedLimit = 2 * time.Minute
)

const (
	maxNamed = 7   // things that a digest names
	maxPart  = 400 // bytes of each of them
	maxTitle = 100 // bytes

	// MaxText is more than any text has, in bytes. Some services refuse or cut longer ones.
	MaxText = 4000
)

// note is one thing that a message may report, such as a failover.
type note struct {
	event    uint64 // the target has got the note if it has got this event
	at       core.Time
	clock    string    // when it happened
	ready    core.Time // it is not sent alone before
	open     bool      // a service is down, and may be up again at any moment
	service  core.ServiceName
	node     core.NodeName
	severity core.Severity
	reach    core.Severity // targets that want events of this severity get it. At least severity
	title    string
	what     string // what happened
	next     string // whether the service runs, and what to do
	steps    []string
	detail   string // an error of another program. It comes last
	ends     bool   // see Message.Ends
	card     string // ID of its card in the status, by which it is muted
	alike    alike
	// needsTitle: what does not repeat the title, because a lock screen has little room.
	needsTitle bool
	joined     int // number of further notes that it stands for
}

// alike says how notes with one cause become one, such as those about the services of a lost node.
type alike struct {
	cause string // empty: the note stays alone
	name  string // of its service, node or host
	title string // has %d for their number
	what  string // has %s for their names
}

// urgency is higher for what a person has to read first.
func (n note) urgency() int {
	if n.ends {
		return 2*slices.Index(core.Severities, core.SeverityCritical) - 1
	}
	return 2 * slices.Index(core.Severities, n.severity)
}

// Next returns the next message for a target that has got d, and from when on it may be sent. There
// is none if Message.Event is 0. view is called only if there is one.
func Next(s core.State, view func() core.View, now core.Time, target core.NotifySpec, d Delivery) (Message, core.Time) {
	wanted := unsent(s, view, now, target, d.Event)
	if len(wanted) == 0 {
		return Message{}, 0
	}
	m := digest(s, wanted, d.Missed)
	m.Title, m.Text = core.HidePasswords(m.Title), core.HidePasswords(m.Text) // a record may have an address
	if m.Ends {
		return m, min(sendTime(wanted), endTime(wanted))
	}
	if m.Severity == core.SeverityInfo && !s.HasTables() { // older members count all messages together
		return m, max(sendTime(wanted), d.NextMessage(core.SeverityWarning))
	}
	return m, max(sendTime(wanted), d.NextMessage(m.Severity))
}

// unsent returns the notes that the target wants and has not got, the most serious first, then the
// newest.
func unsent(s core.State, view func() core.View, now core.Time, target core.NotifySpec, since uint64) []note {
	f, mutes := follow(s, since), report.Mutes(&s, now)
	wanted := slices.DeleteFunc(f.notes(&present{State: s, view: view, now: now}), func(n note) bool {
		return n.event <= since || !target.Wants(n.reach, n.service) || mutes.Of(n.card, n.reach) != nil
	})
	slices.SortStableFunc(wanted, func(a, b note) int { return cmp.Or(b.urgency()-a.urgency(), cmp.Compare(b.event, a.event)) })
	return joinAlike(wanted)
}

// joinAlike makes one note of those with the same cause.
func joinAlike(notes []note) []note {
	var joined []note
	place, names := map[string]int{}, map[string][]string{}
	for _, n := range notes {
		cause := fmt.Sprint(n.alike.cause, n.urgency())
		at, seen := place[cause]
		if n.alike.cause == "" || !seen || slices.Contains(names[cause], n.alike.name) {
			if !seen {
				place[cause], names[cause] = len(joined), []string{n.alike.name}
			}
			joined = append(joined, n)
			continue
		}
		names[cause] = append(names[cause], n.alike.name)
		all := &joined[at]
		all.title, all.what = fmt.Sprintf(all.alike.title, len(names[cause])), strings.Replace(all.alike.what, "%s", terminal.Names(names[cause], "and"), 1)
		all.ready, all.joined = min(all.ready, n.ready), all.joined+1
	}
	return joined
}

// endTime returns when the end of a critical problem is sent. It waits only for the events of its own moment.
func endTime(notes []note) core.Time {
	at := core.Time(1 << 62)
	for _, n := range notes {
		if n.ends {
			at = min(at, n.at.Add(lookGap))
		}
	}
	return at
}

// sendTime returns when the notes may be sent together.
func sendTime(notes []note) core.Time {
	oldest, newest, alone, open := core.Time(1<<62), core.Time(0), core.Time(1<<62), core.Time(0)
	for _, n := range notes {
		oldest, newest, alone = min(oldest, n.at), max(newest, n.at), min(alone, n.ready)
		if n.open {
			open = max(open, n.ready)
		}
	}
	return max(alone, open, min(newest.Add(settleTime), oldest.Add(reportLimit)))
}

// digest returns one message for all notes. It begins with the worst one: a lock screen shows two lines.
func digest(s core.State, notes []note, missed int) Message {
	m := Message{Event: s.NextID, Severity: core.SeverityInfo, Title: line(s.Spec.Cluster+": "+notes[0].title, maxTitle)}
	for _, n := range notes {
		m.Events, m.Ends = m.Events+1+n.joined, m.Ends || n.ends
		if n.severity.AtLeast(m.Severity) {
			m.Severity = n.severity
		}
	}
	if len(notes) > 1 {
		m.Title = line(fmt.Sprintf("%s: %s, and %d more", s.Spec.Cluster, notes[0].title, len(notes)-1), maxTitle)
	}
	var b strings.Builder
	b.WriteString(notes[0].text(3*maxPart) + "\n")
	named := notes[:min(len(notes), maxNamed)]
	for _, n := range named[1:] {
		if strings.Contains(b.String(), oneLine(n.next)) { // the state of the cluster, once
			n.next = ""
		}
		if n.needsTitle {
			n.what = n.title + ". " + n.what
		}
		fmt.Fprintf(&b, "%s: %s\n", n.clock, n.text(maxPart))
	}
	if rest := notes[len(named):]; len(rest) > 0 {
		fmt.Fprintf(&b, "And %s. `keepone history` shows them.\n", count(rest))
	}
	if missed > 0 {
		fmt.Fprintf(&b, "%d older events were lost, because this target failed for too long.\n", missed)
	}
	m.Text = strings.TrimSpace(b.String())
	return m
}

// count returns the number of notes of each severity.
func count(notes []note) string {
	var parts []string
	for _, severity := range slices.Backward(core.Severities) {
		n := 0
		for _, one := range notes {
			if one.severity == severity {
				n++
			}
		}
		if n > 0 {
			parts = append(parts, fmt.Sprintf("%d more of severity %s", n, severity))
		}
	}
	return strings.Join(parts, ", ")
}

// text returns the note in about most bytes. What to do is the last to be cut.
func (n note) text(most int) string {
	next := oneLine(n.next)
	for i, step := range n.steps {
		next += fmt.Sprintf("\n%d. %s", i+1, oneLine(step))
	}
	next = core.Truncate(next, most*3/4)
	text := strings.TrimSpace(core.Truncate(oneLine(n.what), most-len(next)) + " " + next)
	if left := most - len(text); n.detail != "" && left > len("Cause: ")*4 {
		text += "\n" + core.Truncate("Cause: "+terminal.WithFullStop(oneLine(n.detail)), min(left, maxPart))
	}
	return text
}

// line returns text as one line of limited length. Titles become headers of HTTP and mail.
func line(text string, most int) string {
	return strings.TrimSuffix(core.Truncate(oneLine(text), most), "…")
}

// oneLine replaces line breaks and other control characters.
func oneLine(text string) string {
	return strings.Join(strings.FieldsFunc(strings.ToValidUTF8(text, "?"), func(r rune) bool { return r <= ' ' || r >= 0x7f && r < 0xa0 || r == 0x2028 || r == 0x2029 }), " ")
}

// lasted returns a duration for people.
func lasted(d time.Duration) string {
	switch {
	case d < 10*time.Second:
		return fmt.Sprintf("%.1f s", d.Seconds())
	case d < 2*time.Minute:
		return fmt.Sprintf("%.0f s", d.Seconds())
	case d < 2*time.Hour:
		return fmt.Sprintf("%.0f minutes", d.Minutes())
	}
	return fmt.Sprintf("%.0f hours", d.Hours())
}
