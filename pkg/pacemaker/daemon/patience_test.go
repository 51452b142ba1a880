package daemon

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/corosync"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
)

// lostNode is what becomes of the holder b, from the moment at which Pacemaker wants it fenced. A time of 0 means never.
type lostNode struct {
	heardAt, memberAt, cleanAt, demandedAt, rebootedAt time.Duration

	impact      core.Impact
	impactTakes time.Duration
	serviceRuns bool
	targetRole  string

	began time.Time
}

func (l *lostNode) isPast(at time.Duration) bool { return at != 0 && time.Since(l.began) >= at }

func (l *lostNode) ReadQuorum(context.Context) (corosync.Quorum, error) {
	if !l.isPast(l.memberAt) {
		return corosync.Quorum{}, nil
	}
	return corosync.Quorum{Members: []corosync.Member{{Name: "b"}}}, nil
}

func (l *lostNode) ReadStatus(context.Context) (crm.Status, error) {
	s := crm.Status{
		Nodes:     []crm.Node{{Name: "b", Unclean: !l.isPast(l.cleanAt)}},
		Resources: []crm.Resource{{ID: "container-one", TargetRole: l.targetRole}},
		Fencing: []crm.FenceEvent{
			{Target: "b", Status: "pending", Client: "pacemaker-controld.71"},
			{Target: "b", Status: "success", Client: "stonith_admin.80"},
			{Target: "c", Status: "pending", Client: "stonith_admin.81"},
		},
	}
	if l.isPast(l.demandedAt) {
		s.Fencing = append(s.Fencing, crm.FenceEvent{Target: "b", Status: "pending", Client: "stonith_admin.82"})
	}
	return s, nil
}

func (l *lostNode) patience(c *committed) *Patience {
	now := func() core.Time { return c.State().Now.Add(time.Since(l.began)) }
	online := c.live["b"]
	return &Patience{
		Tools: l, Now: now,
		Facts: func(context.Context) api.Facts {
			c.live["b"] = online
			if !l.isPast(l.heardAt) {
				c.live["b"] = core.NodeView{Live: core.LiveDown, Silent: time.Since(l.began)}
			}
			return api.Facts{Quorum: true, Now: now(), View: core.View{Self: "a", Settled: true, Nodes: c.live}}
		},
		Impact: func(context.Context, core.State, core.NodeName) core.Impact {
			time.Sleep(l.impactTakes)
			return l.impact
		},
	}
}

func TestRequestOfPacemakerWaits(t *testing.T) {
	const s, timeout = time.Second, 10 * time.Minute
	const isCommitted = "committed"
	working := core.Impact{WorkingDisk: "one/one-7"}
	for name, c := range map[string]struct {
		node  lostNode
		want  rpc.Code
		after time.Duration
		rule  core.GateRule // in the status afterwards
	}{
		"it hangs":                         {lostNode{}, isCommitted, 60 * s, ""},
		"its port opens":                   {lostNode{heardAt: 50 * s, memberAt: 53 * s, cleanAt: 55 * s}, rpc.CodeRefused, 55 * s, ""},
		"it returns while Ceph is queried": {lostNode{impactTakes: 20 * s, heardAt: 70 * s, memberAt: 85 * s, cleanAt: 85 * s}, rpc.CodeRefused, 85 * s, ""},
		"it boots without corosync":        {lostNode{rebootedAt: 30 * s, heardAt: 30 * s}, isCommitted, 30*s + startTime, ""},
		"its VMs work":                     {lostNode{impact: working}, rpc.CodeUnknown, timeout, core.RuleVMsWork},
		"Ceph does not respond":            {lostNode{impact: core.Impact{Failure: "timeout"}}, rpc.CodeUnknown, timeout, core.RuleNoResponse},
		"an administrator fences it":       {lostNode{impact: working, demandedAt: 9 * s}, isCommitted, 9 * s, ""},
		"a stop has failed":                {lostNode{impact: working, heardAt: s, memberAt: s}, isCommitted, s + rejoinTime, ""},
		"only corosync has lost it":        {lostNode{heardAt: s, serviceRuns: true}, rpc.CodeUnknown, timeout, core.RuleNoGain},
		"and the service is disabled":      {lostNode{heardAt: s, targetRole: "Stopped"}, rpc.CodeUnknown, timeout, core.RuleNoGain},
		"and the service is down":          {lostNode{heardAt: s}, isCommitted, s + rejoinTime, ""},
		"and its VMs work":                 {lostNode{heardAt: s, impact: working}, rpc.CodeUnknown, timeout, core.RuleVMsWork},
	} {
		synctest.Test(t, func(t *testing.T) {
			cluster := newCommitted(t)
			if c.node.serviceRuns {
				cluster.state.Services["one"].Grant.Phase = core.PhaseRunning
			}
			cluster.state.Machines = nil
			if c.node.rebootedAt != 0 {
				cluster.state.Machines = map[core.NodeName]core.Machine{"b": {Booted: cluster.state.Now.Add(c.node.rebootedAt)}}
			}
			c.node.began = time.Now()
			f := cluster.fencing(ipmi.On, false)
			f.Patience = c.node.patience(cluster)
			f.Commit = func(context.Context, core.Command) error { return &rpc.Error{Code: isCommitted} }
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()

			_, err := f.Run(ctx, pacemaker.Fence{Node: "b", SpareVMs: true}, "token", &answer{})
			if took := time.Since(c.node.began); rpc.CodeOf(err) != c.want || took != c.after {
				t.Errorf("%s: %s after %s, want %s after %s", name, rpc.CodeOf(err), took, c.want, c.after)
			}
			if got := f.Patience.Spared()["b"].Rule; got != c.rule {
				t.Errorf("%s: the status has the rule %q, want %q", name, got, c.rule)
			}
		})
	}
}
