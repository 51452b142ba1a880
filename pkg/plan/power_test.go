package plan

import (
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// powerCase is what n1 knows. Its leader is n2.
type powerCase struct {
	row        Power
	upses      []UPS
	start      *LocalStart
	noLeader   bool
	configured bool
}

func (c powerCase) snapshot(t *testing.T) api.Snapshot {
	led := requeststest.NewLed(t, core.Level)
	if c.configured {
		led.Has.Spec.Power = &core.PowerSpec{}
	}
	command, err := PowerTable.Put(&led.Has, Key, c.row)
	if err != nil {
		t.Fatal(err)
	}
	led.Apply(command)
	var own, leaders api.Own
	OwnStart.Set(&own.Extra, c.start)
	facts := api.Facts{Self: "n1", Leader: "n2", Quorum: true}
	if c.noLeader {
		facts = api.Facts{Self: "n1", FromFollower: true}
		OwnUPSes.Set(&own.Extra, c.upses)
	} else {
		OwnUPSes.Set(&leaders.Extra, c.upses)
	}
	facts.Own = map[core.NodeName]api.Own{"n1": own, "n2": leaders}
	return api.Snapshot{State: led.State(), Facts: facts}
}

func TestWhatOperatorsReadAboutThePower(t *testing.T) {
	const header = "UPS STATE CHARGE RUNTIME "
	charging := []UPS{{Name: "u", State: Mains, Charge: 30, Runtime: 60}}
	low := []UPS{{Name: "u", State: Low, Charge: 0, Runtime: -1}}
	ignored := []UPS{{Name: "u", State: Low, Charge: -1, Runtime: -1, Ignored: true}}
	asleep := []Evacuation{{Node: "n3", Step: StepAsleep}}
	for name, c := range map[string]struct {
		powerCase
		text     string
		problems []string // their beginnings
	}{
		"no UPS":       {powerCase{}, "No UPS is configured.", nil},
		"not read yet": {powerCase{configured: true}, "The leader has not read the UPSes yet.", nil},
		"no leader":    {powerCase{noLeader: true}, "This node has no leader, and has read no UPS. If the other nodes are off, `keepone power on`", nil},
		"all is well":  {powerCase{upses: charging, row: Power{Last: "it ran"}}, header + "u mains 30% 1 minute Last: it ran.", nil},
		"alone after an outage": {
			powerCase{noLeader: true, upses: low, start: &LocalStart{Step: StepCharge, Waits: "u has no mains"}},
			header + "u low 0% - Now: waiting for the battery: u has no mains. To start without waiting: `keepone power on`.",
			[]string{"the start waits for the battery: u has no mains. n1 then powers on the other nodes"},
		},
		"it switches the others on": {
			powerCase{noLeader: true, upses: charging, start: &LocalStart{Step: StepWake, Waits: "waiting for n2"}},
			header + "u mains 30% 1 minute Now: powering on the nodes: waiting for n2.",
			[]string{"the other nodes are being powered on by n1"},
		},
		"the leader has taken over": {
			powerCase{upses: charging, start: &LocalStart{Step: StepWake}, row: Power{Order: &Shutdown{Step: StepCeph}}},
			header + "u mains 30% 1 minute Now: waiting for Ceph.",
			[]string{"the cluster is starting after a shutdown: waiting for Ceph"},
		},
		"a low battery": {
			powerCase{upses: low, row: Power{Order: &Shutdown{Step: StepStopServices}}},
			header + "u low 0% - Now: stopping the services.",
			[]string{"the battery is low, so the cluster is shutting down: stopping the services"},
		},
		"an operator's shutdown": {
			powerCase{upses: charging, row: Power{Order: &Shutdown{By: "root", Step: StepHold}}}, header, []string{"the cluster is shutting down, as requested by root"},
		},
		"a step of a later version": {
			powerCase{upses: charging, row: Power{Order: &Shutdown{Step: "stop-hosts"}}}, header + "u mains 30% 1 minute Now: step stop-hosts.", []string{"the cluster"},
		},
		"a node sleeps": {
			powerCase{upses: low, row: Power{Asleep: asleep}},
			header + "u low 0% - Powered off to save the battery: n3. Now: n3 is powered off.",
			[]string{"on battery: 0%: u has no mains power. Powered off to save the battery: n3"},
		},
		"it still sleeps on mains": {powerCase{upses: charging, row: Power{Asleep: asleep}}, header, []string{"nodes were powered off to save the battery"}},
		"outlets are off":          {powerCase{upses: []UPS{{Name: "u", State: Off}}}, header + "u off 0%", nil},
		"ignored":                  {powerCase{upses: ignored}, header + "u low - - ignored until it changes", []string{"the UPS u is ignored"}},
		"ignored and silent": {
			powerCase{upses: []UPS{{Name: "u", State: Mains, Charge: -1, Runtime: -1, Ignored: true, Problem: "stale"}}},
			header + "u mains? - - stale",
			[]string{"the UPS u can't be read: stale"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			snapshot := c.snapshot(t)
			var out strings.Builder
			if err := PowerText(&out, NewPowerReport(snapshot), terminal.Style{}); err != nil {
				t.Fatal(err)
			}
			text := strings.Join(strings.Fields(out.String()), " ")
			if !strings.HasPrefix(text, c.text) {
				t.Errorf("power status prints %q", text)
			}
			if strings.Contains(text, "To start without") != strings.Contains(c.text, "To start without") {
				t.Errorf("the advice is wrong: %q", text)
			}
			var list status.Problems
			addPowerProblems(snapshot, &list)
			got := list.All()
			if !slices.EqualFunc(got, c.problems, func(p status.Problem, want string) bool { return strings.HasPrefix(p.Text, want) }) {
				t.Errorf("the problems are %+v", got)
			}
		})
	}
}

// The advice for a missing quorum is to switch the nodes on, which is wrong while the battery is empty.
func TestWaitForTheBatteryExplainsTheMissingQuorum(t *testing.T) {
	snapshot := powerCase{noLeader: true, start: &LocalStart{Step: StepCharge, Waits: "u has no mains"}}.snapshot(t)
	cards := status.NewStatus(snapshot, []status.Feature{Status}).Cards
	if len(cards) != 1 || cards[0].ID != status.KindPower.ID || !strings.Contains(strings.Join(cards[0].Steps, " "), "keepone power on") {
		t.Errorf("the cards are %+v", cards)
	}
}
