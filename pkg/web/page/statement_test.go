package page

import (
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/web"
)

func TestStatement(t *testing.T) {
	silent := func(d time.Duration) func() api.Snapshot {
		return func() api.Snapshot {
			s := moving()
			lose(&s, "n1", d)
			return s
		}
	}
	failing := func(since time.Duration) func() api.Snapshot {
		return func() api.Snapshot {
			s := healthy()
			one := s.State.Services["one"]
			one.Grant.Phase, one.Failures = core.PhaseFailed, []core.Failure{{At: at(since), Reason: "its container ended"}}
			s.State.Services["one"] = one
			s.State.History = append(s.State.History, happened(700, since, core.Event{Kind: core.EventFailed, Service: "one", Node: "n1", Reason: "its container ended"}))
			return s
		}
	}
	suspect := func() api.Snapshot {
		s := healthy()
		lose(&s, "n1", 1500*time.Millisecond)
		return s
	}
	aloneSinceLong := func() api.Snapshot {
		s := alone()
		for _, name := range []core.NodeName{"n1", "n2"} {
			s.Facts.View.Nodes[name] = core.NodeView{Live: core.LiveDown, Silent: 6 * time.Minute}
		}
		return s
	}
	election := func() api.Snapshot {
		s := alone()
		s.Facts.View.Nodes["n1"] = core.NodeView{Live: core.LiveOnline, Daemon: true}
		s.Facts.View.Nodes["n2"] = core.NodeView{Live: core.LiveSuspect, Silent: 2 * time.Second}
		return s
	}
	for name, c := range map[string]struct {
		sample func() api.Snapshot
		text   string
		want   urgency
	}{
		"healthy":                     {healthy, "Front-end runs on n1", urgencyNone},
		"fence begins":                {moving, "Front-end is down", urgencyWait},
		"fence waits for the storage": {silent(2 * time.Minute), "Front-end is down", urgencyWait},
		"fence takes long":            {silent(6 * time.Minute), "Front-end is down", urgencyNow},
		"after the failover":          {moved, "Front-end runs on n3", urgencySoon},
		"fence is not possible":       {stuck, "Front-end is down", urgencyNow},
		"it restarts":                 {failing(3 * time.Second), "Front-end is down", urgencyWait},
		"it restarts since long":      {failing(6 * time.Minute), "Front-end is down", urgencyNow},
		"election":                    {election, "Front-end may be down", urgencyWait},
		"no quorum":                   {alone, "Front-end may be down", urgencyWait},
		"no quorum since long":        {aloneSinceLong, "Front-end may be down", urgencyNow},
		"the holder is silent":        {suspect, "Front-end may be down", urgencyWait},
		"maintenance mode":            {maintenance, "Front-end runs on n1", urgencySoon},
		"two of 32 are down":          {large, "2 of 32 services are down: zone-4 and zone-19", urgencyWait},
		"daemon has just started":     {func() api.Snapshot { return api.Snapshot{Facts: api.Facts{Self: "n2"}} }, "n2 does not know the cluster's state yet", urgencyWait},
		"services on all nodes":       {func() api.Snapshot { return cluster(3, 3) }, "All 3 services are running", urgencyNone},
		"cluster without services":    {func() api.Snapshot { return cluster(3, 0) }, "There is no service yet", urgencyNone},
	} {
		if got := view(t, c.sample(), web.RoleView).Statement(); got.Text != c.text || got.Urgency != c.want || got.ToDo == "" {
			t.Errorf("%s: %+v, want %q, %s", name, got, c.text, c.want)
		}
	}
}

// TestOffers: the page offers only actions that the role allows and that make sense now.
func TestOffers(t *testing.T) {
	drained := func() api.Snapshot {
		s := healthy()
		n := s.State.Nodes["n3"]
		n.Standby = true
		s.State.Nodes["n3"] = n
		return s
	}
	everything := []string{MaintenanceOn, Switchover, DrillFailover, DrillRestore, Drain, Drain, Drain}
	for name, c := range map[string]struct {
		sample func() api.Snapshot
		role   web.Role
		want   []string
	}{
		"operator":              {healthy, web.RoleOperate, everything},
		"viewer":                {healthy, web.RoleView, nil},
		"no role":               {healthy, "", nil},
		"no leader":             {alone, web.RoleOperate, nil},
		"maintenance":           {maintenance, web.RoleOperate, []string{MaintenanceOff, MaintenanceOn, DrillRestore, Drain, Drain, Drain}},
		"a drained node":        {drained, web.RoleOperate, []string{MaintenanceOn, Switchover, DrillFailover, DrillRestore, Drain, Drain, Undrain}},
		"a node is lost":        {moved, web.RoleOperate, []string{MaintenanceOn, Switchover, DrillRestore, PowerOn, Drain, Drain, Drain}},
		"the service is down":   {moving, web.RoleOperate, []string{MaintenanceOn, DrillRestore, Drain, Drain, Drain}},
		"under Pacemaker":       {managed, web.RoleOperate, []string{MaintenanceOn, Switchover, DrillRestore, Drain, Drain, Drain}},
		"no other node is left": {func() api.Snapshot { return cluster(1, 1) }, web.RoleOperate, []string{MaintenanceOn, Drain}},
	} {
		v := view(t, c.sample(), c.role)
		offers := v.ClusterOffers()
		for _, s := range v.Status.Services {
			offers = append(offers, v.ServiceOffers(s)...)
		}
		for _, n := range v.Status.Nodes {
			offers = append(offers, v.NodeOffers(n)...)
		}
		var got []string
		for _, o := range offers {
			got = append(got, o.Kind)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
