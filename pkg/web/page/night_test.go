//go:build !race

package page

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/cmd/features"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/notify"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/test/sim"
)

// nightScript has a roll, the loss of the front-end's node, a short outage, the loss of a node with a VM that
// starts nowhere else, and an outage that empties the battery while that VM is still down.
const nightScript = `
plans
guests 2
prefer one n1
at 20s ask-roll
at 300s power-cut n3
at 360s boot n3
at 420s on-battery for 15s
at 500s vm-broken n2 for 150s
at 510s power-cut n2
at 660s boot n2
at 1100s on-battery for 200s
at 1200s battery-low for 100s
run 1600s
`

// moment is the page at one time, with the notification that was sent then, if any.
type moment struct {
	view      View
	statement statement
	message   notify.Message
}

// playNight returns each second of the night in which the cluster has a leader.
func playNight(t *testing.T, script string) []moment {
	t.Helper()
	return playNightFrom(t, script, 0)
}

// playNightFrom is playNight without the moments before a time.
func playNightFrom(t *testing.T, script string, from time.Duration) []moment {
	t.Helper()
	plan, err := sim.Parse(script)
	if err != nil {
		t.Fatal(err)
	}
	target := core.NotifySpec{Name: "phone", Severity: core.SeverityInfo}
	var delivery notify.Delivery
	var night []moment
	outcome := sim.Watch(plan, func(s core.State, seen core.View, now core.Time) {
		if now.Sub(0) < from {
			return
		}
		last := s.History[len(s.History)-1] // cluster time stands still without a leader
		wall := last.Wall.Add(now.Sub(last.At)).UTC()
		snapshot := api.Snapshot{State: s, Facts: api.Facts{Self: seen.Self, Leader: seen.Self, Quorum: true, View: seen, Now: now, At: wall}}
		m := moment{view: NewView(seen.Self, snapshot, features.Views)}
		m.view.Now = wall
		m.statement = m.view.Statement()
		if len(night) == 0 {
			delivery.Event = s.NextID
		}
		if next, due := notify.NextWithFeatures(features.Views, s, func() core.View { return seen }, now, target, delivery); next.Event != 0 && due <= now {
			m.message = next
			delivery = delivery.After(next, now, time.Time{})
		}
		night = append(night, m)
	})
	if outcome.Bad() {
		t.Fatal(outcome.Broken, outcome.Stalled)
	}
	return night
}

// contradictions returns how a moment contradicts itself.
func (m moment) contradictions() []string {
	var found []string
	check := func(isWrong bool, why string) {
		if isWrong {
			found = append(found, why)
		}
	}
	text := m.message.Text
	says := func(phrases ...string) bool {
		return slices.ContainsFunc(phrases, func(phrase string) bool { return strings.Contains(text, phrase) })
	}
	actNow, canWait := says("Act now"), says("No action needed", "tomorrow")
	check(actNow && canWait, "the message is both urgent and not")
	check(canWait && m.statement.Urgency == urgencyNow, "the message can wait, and the page can't")
	check(actNow && m.statement.Urgency != urgencyNow, "the message is urgent, and the page is not")
	if cards := m.view.Cards(); actNow && len(cards) > 0 {
		check(!says(cards[0].Steps[0]), "the message and the page advise different steps")
		check(!strings.HasSuffix(m.message.Title, m.statement.Text), "the message and the page have different headlines")
	}

	down := opennebula.SumOfVMs(m.view.Status).MissedText()
	power := plan.PowerOf.Of(m.view.Status.Extra)
	isCalm := strings.HasPrefix(m.statement.ToDo, "Nothing is")
	check(down != "" && isCalm, "VMs are down, and the page is calm")
	isAboutBattery := func(c card) bool { return strings.HasPrefix(c.Title, "On battery") }
	check(says("On battery") && (isCalm || !slices.ContainsFunc(m.view.Cards(), isAboutBattery)), "only the message is about the battery")
	if power.Step != "" {
		check(says("keepone service start", "maintenance off", "operator"), "the message works against the shutdown")
		check(len(m.view.Cards()) != 1 || m.statement.Urgency != urgencyWait, "the page distracts from the shutdown")
	}
	if m.view.Roll != nil {
		check(text != "" && m.message.Severity != core.SeverityInfo, "a roll sends an alarm")
		check(m.statement.Urgency != urgencyWait, "the page does not show a roll as planned work")
	}
	return found
}

// TestWholeNight compares the notifications and the statements of the page with testdata/night.txt. GOLDEN=write writes it.
func TestWholeNight(t *testing.T) {
	var story strings.Builder
	var before statement
	night := playNight(t, nightScript)
	for _, m := range night {
		clock := m.view.Now.Format(time.TimeOnly)
		if m.statement != before {
			fmt.Fprintf(&story, "%s page (%s): %s. %s\n", clock, m.statement.Urgency, m.statement.Text, m.statement.ToDo)
			before = m.statement
		}
		if m.message.Event != 0 {
			fmt.Fprintf(&story, "%s MESSAGE (%s): %s\n", clock, m.message.Severity, m.message.Title)
			for line := range strings.Lines(m.message.Text) {
				fmt.Fprintf(&story, "         %s\n", strings.TrimSpace(line))
			}
		}
		for _, why := range m.contradictions() {
			t.Errorf("%s: %s", clock, why)
		}
	}
	story.WriteString("\nThe timeline in the morning:\n")
	for _, e := range night[len(night)-1].view.Timeline().Entries {
		fmt.Fprintln(&story, strings.TrimSpace(fmt.Sprintf("%s %s: %s. %s", e.Time, e.Kind.Text, e.Title, e.Summary)))
		for _, lane := range cmp.Or(e.Lanes, &lanes{}).Lanes {
			fmt.Fprintf(&story, "         %s: %s\n", lane.Name, lane.Text)
		}
	}
	t.Log("\n" + story.String())

	const path = "testdata/night.txt"
	if os.Getenv("GOLDEN") == "write" {
		if err := os.WriteFile(path, []byte(story.String()), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(path); err != nil || story.String() != string(want) {
		t.Errorf("%s differs (%v). If the change is wanted: make golden", path, err)
	}
}
