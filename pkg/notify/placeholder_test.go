//go:build !race

package notify

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/history/historytest"
	"github.com/keepone-ha/keepone/test/sim"
)

// decisions returns everything about the next message except its words: which notes it has, how they are merged,
// their severity, whom they reach, what they resolve, and when the message is sent.
func decisions(w *writer, records []history.Record, d Delivery) string {
	notes := unsent(w, records, core.NotifySpec{Severity: core.SeverityInfo}, d.Event)
	m, at := compose(w.State, notes, d)
	text := fmt.Sprintf("at %d: event %d, %d events, %s, ends %t\n", at, m.Event, m.Events, m.Severity, m.Ends)
	for _, n := range notes {
		text += fmt.Sprintf("event %d: %s for %s, ready %d, ends %t, merged %d, service %q, card %q\n",
			n.event, n.severity, n.audience, n.ready, n.ends, n.merged, n.service, n.card)
	}
	return text
}

func compareDecisions(t *testing.T, s core.State, v core.View, now core.Time, d Delivery) {
	t.Helper()
	view := func() core.View { return v }
	want := decisions(&writer{State: s, view: view, now: now}, history.DecodeAll(s.History), d)
	wordless, records := historytest.WithPlaceholders(s)
	if got := decisions(&writer{State: wordless, view: view, now: now}, records, d); got != want {
		t.Fatalf("with placeholders:\n%s\nwith the stored texts:\n%s", got, want)
	}
}

// TestDecisionsIgnoreWording replaces every text in the histories of simulated failures by a placeholder.
func TestDecisionsIgnoreWording(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txtar")
	if err != nil || len(files) == 0 {
		t.Fatalf("no files: %v", err)
	}
	for _, name := range strings.Fields("battery-low battery-sheds-nodes roll-loses-another-node guests-bmc-dead guests-plug-pulled drain stop-start fence") {
		files = append(files, "../../test/scenario/"+name+".txtar")
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			var d Delivery
			var compared uint64
			sent := 0
			sim.Watch(readPlan(t, file), func(s core.State, v core.View, now core.Time) {
				if s.NextID != compared {
					compareDecisions(t, s, v, now, d)
					compared = s.NextID
				}
				if d.Event == s.NextID {
					return
				}
				m, at := Next(s, func() core.View { return v }, now, core.NotifySpec{Severity: core.SeverityInfo}, d)
				if m.Event != 0 && at <= now {
					d = d.After(m, now, time.Time{})
					sent++
				}
			})
			if sent == 0 {
				t.Error("no message was sent")
			}
		})
	}
}

func readPlan(t *testing.T, file string) sim.Plan {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var script string
	for _, part := range txtar.Parse(text).Files {
		if part.Name == "script" {
			script = string(part.Data)
		}
	}
	plan, err := sim.Parse(script)
	if err != nil {
		t.Fatal(err)
	}
	return plan
}

// TestDecisionsAboutJobsIgnoreWording covers the events that the simulator does not produce, for each position of a target.
func TestDecisionsAboutJobsIgnoreWording(t *testing.T) {
	const drill = "restore drill from /mnt/nas, requested by root on n1: "
	s := core.State{Spec: core.Spec{Services: []core.ServiceSpec{{Name: "one"}}}}
	for _, e := range []core.Event{
		{Kind: core.EventBackup, Service: "one", Reason: "its backup failed: no space"},
		{Kind: core.EventBackup, Service: "one", Reason: "its backups work again"},
		{Kind: core.EventVolume, Service: "one", Reason: drill + "failed: no answer"},
		{Kind: core.EventVolume, Service: "one", Reason: drill + "passed with the backup of 2026-01-01T03:00:00Z"},
		{Kind: core.EventPower, Node: "n3", Reason: "n3 is down: it has not come back after its sleep on battery"},
		{Kind: core.EventVMs, Node: "n1", Reason: "1 VM of n1 waits for capacity. db: no host fits"},
		{Kind: core.EventVMs, Node: "n1", Reason: "1 VM of n1 runs again on n2 after 9 s"},
	} {
		s.NextID++
		e.ID = s.NextID
		s.History = append(s.History, e)
		for since := range s.NextID {
			compareDecisions(t, s, core.View{}, 0, Delivery{Event: since})
		}
	}
}
