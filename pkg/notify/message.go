package notify

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/status"
)

// Message is what a target receives.
type Message struct {
	Event    uint64 // the newest event that it covers
	Events   int    // number of things that it reports
	Severity core.Severity
	Title    string // one line
	Text     string
	Ends     bool // it reports the end of a critical problem that the target knows, so no quota delays it
}

// A message waits for events that belong together. Most failovers are complete within these times.
const (
	// settleTime is how long the history must be quiet before a message is sent.
	settleTime = 5 * time.Second
	// maxWait is how long a message waits at most while more events arrive. A node or service that is
	// down for that long is reported as down.
	maxWait = 30 * time.Second
	// maxPlannedWait is maxWait for a service that an operator moves or starts.
	maxPlannedWait = 2 * time.Minute
)

const (
	maxNamed = 7   // notes that a message shows in full
	maxPart  = 400 // bytes of each of them
	maxTitle = 100 // bytes

	// MaxText is an upper bound for the length of a text, in bytes. Some services refuse or truncate longer ones.
	MaxText = 4000
)

// never is later than any cluster time.
const never = core.Time(math.MaxInt64 / 2)

// Next returns the next message for a target whose delivery is d, and the earliest time at which it may be sent.
// Message.Event is 0 if there is no message. view is called only if there are new events to report.
func Next(s core.State, view func() core.View, now core.Time, target core.NotifySpec, d Delivery) (Message, core.Time) {
	return NextWithFeatures(nil, s, view, now, target, d)
}

// NextWithFeatures is Next with the advice that the features give in the status.
func NextWithFeatures(features []status.Feature, s core.State, view func() core.View, now core.Time, target core.NotifySpec, d Delivery) (Message, core.Time) {
	w := &writer{State: s, view: view, now: now, features: features}
	return compose(s, unsent(w, history.DecodeAll(s.History), target, d.Event), d)
}

// compose returns the message for these notes, and the earliest time at which it may be sent.
func compose(s core.State, notes []note, d Delivery) (Message, core.Time) {
	if len(notes) == 0 {
		return Message{}, 0
	}
	m := digest(s, notes, d.Missed)
	m.Title, m.Text = core.HidePasswords(m.Title), core.HidePasswords(m.Text) // an event may contain a URL
	if m.Ends {
		return m, min(sendTime(notes), endTime(notes))
	}
	return m, max(sendTime(notes), d.NextMessage(m.Severity))
}

// unsent returns the notes that the target wants and has not received: the most urgent first, then the newest.
func unsent(w *writer, records []history.Record, target core.NotifySpec, since uint64) []note {
	mutes := status.Mutes(&w.State, w.now)
	wanted := slices.DeleteFunc(collect(w, records, since), func(n note) bool {
		return !target.Wants(n.audience, n.service) || mutes.Of(n.card, n.audience) != nil
	})
	slices.SortStableFunc(wanted, func(a, b note) int {
		return cmp.Or(cmp.Compare(b.urgency(), a.urgency()), cmp.Compare(b.event, a.event))
	})
	return mergeGroups(wanted)
}

// endTime returns when the end of a critical problem is sent. It waits only for events of the same moment.
func endTime(notes []note) core.Time {
	at := never
	for _, n := range notes {
		if n.ends {
			at = min(at, n.at.Add(minPollInterval))
		}
	}
	return at
}

// sendTime returns when the notes may be sent together.
func sendTime(notes []note) core.Time {
	oldest, firstReady := never, never
	var newest, allOutagesReady core.Time
	for _, n := range notes {
		oldest = min(oldest, n.at)
		newest = max(newest, n.at)
		firstReady = min(firstReady, n.ready)
		if n.mayEndSoon {
			allOutagesReady = max(allOutagesReady, n.ready)
		}
	}
	settled := min(newest.Add(settleTime), oldest.Add(maxWait))
	return max(firstReady, allOutagesReady, settled)
}

// digest returns one message for all notes. It begins with the most urgent one, because a lock screen shows two lines.
func digest(s core.State, notes []note, missed int) Message {
	m := Message{Event: s.NextID, Severity: core.SeverityInfo, Title: line(s.Spec.Cluster+": "+notes[0].title, maxTitle)}
	for _, n := range notes {
		m.Events += 1 + n.merged
		m.Ends = m.Ends || n.ends
		if n.severity.AtLeast(m.Severity) {
			m.Severity = n.severity
		}
	}
	if len(notes) > 1 {
		m.Title = line(fmt.Sprintf("%s: %s, and %d more", s.Spec.Cluster, notes[0].title, len(notes)-1), maxTitle)
	}
	if notes[0].severity == core.SeverityCritical {
		notes = withoutAllClear(notes)
	}
	var b strings.Builder
	b.WriteString(notes[0].text(3*maxPart) + "\n")
	named := notes[:min(len(notes), maxNamed)]
	given := slices.Clone(notes[0].advice)
	for _, n := range named[1:] {
		if !n.addsAdvice(given) { // the state of the cluster is the same for every note
			n.advice = nil
		}
		given = append(given, n.advice...)
		if n.needsTitle {
			n.what = n.title + ". " + n.what
		}
		if !n.beginsWithTime {
			b.WriteString(n.clock + ": ")
		}
		b.WriteString(n.text(maxPart) + "\n")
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

// withoutAllClear returns the notes without the advice that no action is needed. That is true only for a part of their message.
func withoutAllClear(notes []note) []note {
	notes = slices.Clone(notes)
	for i := range notes {
		isAllClear := func(sentence string) bool { return sentence == noAction || sentence == noActionTonight }
		notes[i].advice = slices.DeleteFunc(slices.Clone(notes[i].advice), isAllClear)
	}
	return notes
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

// line returns text as one line of limited length. Titles become headers of HTTP requests and of mail.
func line(text string, most int) string {
	return strings.TrimSuffix(core.Truncate(oneLine(text), most), "…")
}

// oneLine replaces line breaks and other control characters by spaces, and other unprintable characters as the terminal
// does. A VM's name could otherwise reverse the text that follows it.
func oneLine(text string) string {
	return terminal.Printable(strings.Join(strings.FieldsFunc(strings.ToValidUTF8(text, "?"), isSpaceOrControl), " "))
}

// isSpaceOrControl also matches Unicode's spaces and separators.
func isSpaceOrControl(r rune) bool {
	return unicode.In(r, unicode.Cc, unicode.Z)
}

// Test returns the message of `keepone notify test`.
func Test(cluster string, node core.NodeName, at time.Time) Message {
	return Message{
		Severity: core.SeverityInfo, Title: line(cluster+": test message", maxTitle),
		Text: fmt.Sprintf("This is a test of keepone's notifications, sent by %s at %s. No action needed.", node, at.Local().Format(shortTime)),
	}
}
