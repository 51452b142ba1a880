package notify_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/notify"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

const day = 24 * time.Hour

// aging is a cluster with 100 standalone hosts, whose leader stores the incidents.
type aging struct {
	t *testing.T
	api.Snapshot
	events int
}

func newAging(t *testing.T) *aging {
	c := &aging{t: t, Snapshot: statustest.Healthy()}
	c.State.Level, c.State.History, c.State.NextID = core.Level, nil, 0
	for i := range 100 {
		c.State.Spec.Hosts = append(c.State.Spec.Hosts, core.HostSpec{Name: core.NodeName(fmt.Sprint("h", i)), BMC: &core.BMCSpec{}})
	}
	c.addEvent(core.Event{Kind: core.EventConfig, Reason: "created"})
	c.pass(time.Hour)
	return c
}

func (c *aging) commit(command core.Command) {
	c.t.Helper()
	next, err := core.Apply(c.State, core.Entry{At: c.Facts.Now, Wall: c.Facts.At, Command: core.WithFacts(command)})
	if err != nil {
		c.t.Fatal(err)
	}
	c.State = next
}

func (c *aging) addEvent(e core.Event) {
	c.t.Helper()
	c.commit(core.SetRow{
		Table: "test", Key: "key", Expect: c.State.Rows("test")["key"].Version,
		EventKind: e.Kind, Service: e.Service, Node: e.Node, Reason: e.Reason, Facts: e.Facts, Phases: e.Phases,
	})
}

// pass lets time pass, in which the leader stores what is due.
func (c *aging) pass(d time.Duration) {
	c.t.Helper()
	c.Facts.Now, c.Facts.At = c.Facts.Now.Add(d), c.Facts.At.Add(d)
	commands, err := notify.StoreIncidents(c.Snapshot, status.Status{})
	if err != nil {
		c.t.Fatal(err)
	}
	for _, command := range commands {
		c.commit(command)
	}
}

// setBMCs lets all BMCs fail with a problem, or work.
func (c *aging) setBMCs(problem string) {
	bmcs := map[core.NodeName]string{}
	for _, host := range c.State.Spec.Hosts {
		bmcs[host.Name] = problem
	}
	for _, node := range c.Facts.View.Nodes {
		node.Report.BMCs = bmcs
	}
	for _, event := range core.NewProblems(c.State, c.Facts.View, c.Facts.Now) {
		c.commit(event)
		c.events++
	}
}

func (c *aging) loseHost(host string) {
	facts := history.VMsRunAgain.Facts()
	facts.Running = 1
	facts.Affected = []core.AffectedVM{{ID: 7, Name: "db-of-" + host, Ran: c.Facts.Now, Host: "a"}}
	c.addEvent(core.Event{Kind: core.EventVMs, Service: "front", Node: core.NodeName(host), Reason: "1 VM runs again", Facts: facts, Phases: &core.Phases{Start: 4 * time.Second}})
}

func (c *aging) addRoutine(count int) {
	for range count {
		c.addEvent(core.Event{Kind: core.EventConfig, Reason: "routine"})
		c.pass(time.Second)
	}
}

func (c *aging) incidents() notify.IncidentList {
	return notify.NewIncidentList(c.Snapshot, status.Status{}, "", 0)
}

func (c *aging) checkSize() {
	c.t.Helper()
	text, err := json.Marshal(c.State)
	if err != nil || len(text) > 600<<10 || len(c.State.History) > core.MaxEvents+100 {
		c.t.Fatalf("State has %d bytes and %d events: %v", len(text), len(c.State.History), err)
	}
}

func TestYearWithFlappingBMCsKeepsEveryIncident(t *testing.T) {
	c := newAging(t)
	const losses = 73
	for days := range 5 * losses {
		if days%5 == 0 {
			c.loseHost(fmt.Sprint("h", days/5))
			c.addRoutine(20)
			c.checkSize()
		}
		c.setBMCs([]string{"no response", ""}[days%2])
		c.pass(day - time.Hour)
	}
	list := c.incidents()
	var vms []string
	failures := 0
	for _, i := range list.Incidents {
		for _, vm := range i.VMs {
			vms = append(vms, vm.Text())
		}
		failures += i.Times
	}
	for host := range losses {
		if want := fmt.Sprintf("db-of-h%d (7): down for 4.0 s, restarted on a", host); len(vms) != losses || vms[host] != want {
			t.Fatalf("%d VMs, want %q: %q", len(vms), want, vms)
		}
	}
	if want := 100 * (5*losses + 1) / 2; failures != want || len(list.Incidents) > losses+5 || list.Gaps(time.UTC) != "" {
		t.Errorf("%d failures of BMCs are counted, want %d. There are %d incidents. %s", failures, want, len(list.Incidents), list.Gaps(time.UTC))
	}
	if _, isTrimmed := c.State.HistoryStart(); !isTrimmed {
		t.Error("the history does not say that it has lost events")
	}
}

func TestFullHistoryKeepsTheBackOffOfAProblem(t *testing.T) {
	c := newAging(t)
	c.loseHost("h1")
	for round := range day / (5 * time.Minute) {
		c.setBMCs([]string{"no response", ""}[round%2])
		c.pass(5 * time.Minute)
	}
	hasLoss := slices.ContainsFunc(c.State.History, func(e core.Event) bool { return e.Kind == core.EventVMs })
	if c.events > 100*20 || !hasLoss {
		t.Errorf("100 BMCs have added %d events in a day. The loss is in the history: %t", c.events, hasLoss)
	}
}

func TestOpenProblemIsNotReportedAgain(t *testing.T) {
	c := newAging(t)
	c.setBMCs("no response")
	c.addRoutine(3 * core.MaxEvents)
	c.setBMCs("no response")
	if list := c.incidents().Incidents; c.events != 100 || len(list) != 1 || list[0].Pending == "" {
		t.Fatalf("%d events, incidents %+v", c.events, list)
	}
	c.setBMCs("")
	c.addRoutine(2 * core.MaxEvents)
	c.checkSize()
	if list := c.incidents().Incidents; len(list) != 1 || list[0].Pending != "" || len(list[0].Events) != 200 {
		t.Errorf("incidents %+v", list)
	}
}

func TestListSaysWhatItNoLongerHas(t *testing.T) {
	c := newAging(t)
	c.loseHost("h0")
	began := c.Facts.At
	for range 1800 {
		c.addEvent(core.Event{Kind: core.EventCrash, Service: "front", Reason: "a VM has crashed", Facts: history.VMsCrashed.Facts()})
		c.pass(time.Minute)
	}
	list := c.incidents()
	if list.Incidents[0].Kind != notify.IncidentOutage || list.Removed == 0 || len(list.Incidents)+list.Removed != 1801 || !list.GoneUntil.IsZero() {
		t.Fatalf("%d incidents, the first one %+v. %s", len(list.Incidents), list.Incidents[0], list.Gaps(time.UTC))
	}
	c.checkSize()

	c.pass(notify.KeepIncidents + day)
	c.addRoutine(100)
	list = c.incidents()
	if list.Incidents[0].Kind == notify.IncidentOutage || !list.GoneUntil.After(began) || !strings.Contains(list.Gaps(time.UTC), "no longer stored") {
		t.Errorf("after a year: %+v. %s", list.Incidents[0], list.Gaps(time.UTC))
	}
}

func TestHistoryWaitsForTheEndOfAnIncident(t *testing.T) {
	for events, want := range map[int]string{700: "maintenance mode is off", 1200: "its end is not recorded"} {
		c := newAging(t)
		c.addEvent(core.Event{Kind: core.EventMaintenance, Reason: "on", Facts: history.MaintenanceOn.Facts()})
		c.addRoutine(events)
		c.addEvent(core.Event{Kind: core.EventMaintenance, Reason: "off", Facts: history.MaintenanceOff.Facts()})
		c.addRoutine(2 * core.MaxEvents)
		c.checkSize()
		list := c.incidents().Incidents
		if len(list) != 1 || list[0].Pending != "" || !strings.Contains(strings.ToLower(fmt.Sprint(list[0].Messages)), want) {
			t.Errorf("with %d events: %+v", events, list)
		}
	}
}
