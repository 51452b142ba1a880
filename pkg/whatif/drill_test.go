package whatif

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// TestPlanDrill: a drill starts only on a healthy and idle cluster, and takes down the intended
// node.
func TestPlanDrill(t *testing.T) {
	const well = "nodes a b c\nleads b\nholds front a\n"
	drilled := func(ago time.Duration, by string) func(*core.State) {
		return func(s *core.State) {
			s.History = append(s.History, core.Event{Kind: core.EventRequest, At: s.Now.Add(-ago), Reason: "failover asked by " + by})
		}
	}
	oneMonitor := ceph.Survey{Layout: ceph.Layout{Monitors: []ceph.Monitor{{Name: "x", Host: "a", InQuorum: true}}}}
	powerOffs := func(s *core.State) {
		s.PowerOffs = []core.PowerOff{{Node: "x", BootID: "x1", At: s.Now}, {Node: "y", BootID: "y1", At: s.Now}}
	}
	for name, row := range map[string]struct {
		script string
		change func(*core.State)
		d      Drill
		node   core.NodeName // empty: refused
		says   string
	}{
		"failover":                                         {well, nil, Drill{Service: "front", AskedOn: "b"}, "a", ""},
		"fence, the leader is spared":                      {well, nil, Drill{AskedOn: "a"}, "c", ""},
		"fence, not the node that controls it":             {well, nil, Drill{AskedOn: "c"}, "b", ""},
		"fence of a holder":                                {well, nil, Drill{Node: "a", AskedOn: "b"}, "a", ""},
		"on the node that it is controlled from":           {well, nil, Drill{Service: "front", AskedOn: "a"}, "", "on another node"},
		"no other idle node":                               {"nodes a b\nholds front a\nholds back b\n", nil, Drill{AskedOn: "a"}, "", "no node without services"},
		"fence of the only monitor of Ceph":                {well, nil, Drill{Node: "a", AskedOn: "b", Ceph: oneMonitor}, "", "no quorum"},
		"failover from the only monitor of Ceph":           {well, nil, Drill{Service: "front", AskedOn: "b", Ceph: oneMonitor}, "a", ""},
		"unknown service":                                  {well, nil, Drill{Service: "x", AskedOn: "b"}, "", "no service"},
		"unknown node":                                     {well, nil, Drill{Node: "x", AskedOn: "b"}, "", "no node"},
		"maintenance":                                      {well + "maintenance\n", nil, Drill{AskedOn: "a"}, "", "keepone maintenance off"},
		"a request is open":                                {well + "standby a\n", nil, Drill{AskedOn: "a"}, "", "is still running"},
		"a node is down":                                   {well + "silent c\n", nil, Drill{Service: "front", AskedOn: "b"}, "", "c is not healthy"},
		"no way back":                                      {well + "bmc a login refused\n", nil, Drill{Service: "front", AskedOn: "b"}, "", "could not power it on again"},
		"no candidate":                                     {well + "cap b no cap\ncap c no cap\n", nil, Drill{Service: "front", AskedOn: "b"}, "", "front would stay down without a"},
		"no quorum without it":                             {"nodes a b\nleads b\nholds front a\n", nil, Drill{Service: "front", AskedOn: "b"}, "", "without a there would be no quorum"},
		"Pacemaker is stopped":                             {"nodes a b c\nmanager pacemaker\nleads b\nholds front a\n", nil, Drill{Service: "front", AskedOn: "b", ManagerExcludes: map[core.NodeName]string{"b": "off", "c": "off"}}, "", "front would stay down"},
		"Pacemaker runs":                                   {"nodes a b c\nmanager pacemaker\nleads b\nholds front a\n", nil, Drill{Service: "front", AskedOn: "b"}, "a", ""},
		"no power-off left for a real failure":             {well, powerOffs, Drill{AskedOn: "a"}, "", "shots_per_hour is 3"},
		"too soon after the last one":                      {well, drilled(time.Minute, "op"+core.DrillSuffix), Drill{Service: "front", AskedOn: "b"}, "", "the last one was 1m0s ago"},
		"soon after the last one, without an interruption": {well, drilled(time.Minute, "op"+core.DrillSuffix), Drill{AskedOn: "a"}, "c", ""},
		"after a failover that was no drill":               {well, drilled(time.Minute, "op"), Drill{Service: "front", AskedOn: "b"}, "a", ""},
		"a service was removed":                            {well, func(s *core.State) { s.Services["old"] = core.Service{Name: "old", Epoch: 3} }, Drill{Service: "front", AskedOn: "b"}, "a", ""},
		"long enough after the last one":                   {well, drilled(DrillPause, "op"+core.DrillSuffix), Drill{Service: "front", AskedOn: "b"}, "a", ""},
	} {
		t.Run(name, func(t *testing.T) {
			s, v, _ := cluster(t, row.script)
			s.Now = s.Now.Add(time.Hour)
			if row.change != nil {
				row.change(&s)
			}
			plan, err := PlanDrill(s, v, s.Now, row.d)
			if row.node == "" {
				if !errors.Is(err, ErrDrillRefused) || !strings.Contains(err.Error(), row.says) {
					t.Fatalf("%v, %v; want an error with %q", plan.Node, err, row.says)
				}
				return
			}
			if err != nil || plan.Node != row.node {
				t.Fatalf("node %s, %v; want %s", plan.Node, err, row.node)
			}
		})
	}
}
