//go:build !race

package page

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/notify"
	"github.com/keepone-ha/keepone/pkg/status"
)

// This file plays failures in the simulator, and reads the page while they last and on the morning after.

// between returns the moments from one second of a script to another.
func between(t *testing.T, night []moment, from, to int64) []moment {
	t.Helper()
	found := slices.DeleteFunc(slices.Clone(night), func(m moment) bool { return m.view.Now.Unix() < from || m.view.Now.Unix() > to })
	if len(found) == 0 {
		t.Fatalf("there was no leader from %d s to %d s", from, to)
	}
	return found
}

func wantStatement(t *testing.T, moments []moment, headline string, want urgency) {
	t.Helper()
	for _, m := range moments {
		if m.statement.Text != headline || m.statement.Urgency != want {
			t.Fatalf("%s: %+v, want %q, %s", m.view.Now.Format(time.TimeOnly), m.statement, headline, want)
		}
	}
}

// outageIn returns the only outage that the page lists at the end.
func outageIn(t *testing.T, night []moment) entry {
	t.Helper()
	entries := night[len(night)-1].view.Timeline().Entries
	outages := slices.DeleteFunc(slices.Clone(entries), func(e entry) bool { return e.Kind != kindLabels[notify.IncidentOutage] })
	if len(outages) != 1 {
		t.Fatalf("want one outage among %+v", entries)
	}
	return outages[0]
}

func TestVMsOfASilentHostAreNotCountedAsRunning(t *testing.T) {
	night := playNight(t, "guests 2\nprefer one n1\nat 400s pull-plug n3\nrun 520s")
	waiting := between(t, night, 403, 455)
	wantStatement(t, waiting, "2 VMs may be down: vm4, vm5", urgencyWait)
	if counts := waiting[0].view.Overview()[1]; counts.Value != (label{"2 may be down", urgencyNow}) || counts.Text != "4 running" {
		t.Errorf("the overview has %+v", counts)
	}
	wantStatement(t, between(t, night, 500, 519), "6 VMs run", urgencySoon)

	var names []string
	for _, lane := range outageIn(t, night).Lanes.Lanes {
		names = append(names, lane.Name)
		if lane.Kind == "of-vm" && (!strings.HasPrefix(lane.Text, "down for 6") || !strings.Contains(lane.Text, "restarted on n")) {
			t.Errorf("%s: %s", lane.Name, lane.Text)
		}
	}
	if !slices.Equal(names, []string{"n3", "vm4", "vm5"}) {
		t.Errorf("the incident has bars for %q", names)
	}
}

func TestVMsAreShownAsDownWhileTheFrontEndCannotStart(t *testing.T) {
	night := playNight(t, "guests 2\nprefer one n1\nat 20s ask-maintenance 200s\nat 30s power-cut n1\nrun 100s")
	for _, m := range between(t, night, 60, 99) {
		counts, cards := m.view.Overview()[1], ""
		for _, c := range m.view.Cards() {
			cards += c.Title + ". " + c.Text + "\n"
		}
		if !strings.HasSuffix(counts.Value.Text, "down") || counts.Text != "4 not known" {
			t.Fatalf("the overview has %+v", counts)
		}
		if counts.Value.Text == "2 down" && !strings.Contains(cards, "2 VMs are down: vm0, vm1") {
			t.Fatalf("no card names the VMs: %s", cards)
		}
	}
}

func TestPowerLossDuringADrainIsNotBlamedOnTheOperator(t *testing.T) {
	night := playNight(t, "prefer one n3\nat 10s ask-drain n1\nat 10s ask-drain n2\nat 12s ask-drain n3\nat 20s power-cut n3\nat 30s ask-undrain n1\nrun 50s")
	if card, _ := between(t, night, 15, 15)[0].view.Status.Card("drained/n3"); card.Title != "n3 is being drained, and still runs a service" {
		t.Errorf("while the drain is pending: %+v", card)
	}
	last := night[len(night)-1].view
	if card, _ := last.Status.Card("lost/n3"); outageIn(t, night).Title != "n3 lost power" || card.Title != "n3 lost power" {
		t.Errorf("the incident is %q, and the card %q", outageIn(t, night).Title, card.Title)
	}
}

func TestSwitchRebootLeavesNoFalseCard(t *testing.T) {
	night := playNight(t, "guests 2\nprefer one n3\nat 30s isolate n1 for 30s\nat 30s isolate n2 for 30s\nrun 120s")
	for _, m := range between(t, night, 60, 119) {
		if _, hasCard := m.view.Status.Card(status.CardID(status.KindNetwork, "one")); hasCard || m.statement.Urgency == urgencyNow {
			t.Fatalf("%s: %+v, %+v", m.view.Now.Format(time.TimeOnly), m.statement, m.view.Status.Cards)
		}
	}
}

func TestFlappingPortDoesNotPushOutTheFailover(t *testing.T) {
	const flaps = 200
	script := "prefer one n1\nat 10s power-cut n1\nat 20s boot n1\n"
	for i := range flaps {
		script += fmt.Sprintf("at %ds isolate n1 for 4s\n", 40+7*i)
	}
	end := (60 + 7*flaps) * time.Second
	night := playNightFrom(t, script+fmt.Sprint("run ", end), end-5*time.Second)
	last := night[len(night)-1].view
	hasFailover := slices.ContainsFunc(last.state.History, func(e core.Event) bool { return e.Kind == core.EventFailover })
	newest := last.Timeline().Entries[0]
	if !hasFailover || outageIn(t, night).Title != "n1 lost power" || newest.Title != "n1 stopped responding repeatedly" || newest.Summary != "At least 200 times." {
		t.Errorf("the history has the failover: %t. The page has %+v", hasFailover, last.Timeline().Entries)
	}
}
