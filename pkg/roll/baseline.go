package roll

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// observation is the cluster as the leader and Ceph see it now.
type observation struct {
	state  core.State
	now    core.Time
	status status.Status
	facts  api.Facts
	ceph   ceph.Health
}

var errUnsettled = errors.New("no leader has received heartbeats from every node yet")

// observe returns an error if the cluster can't be assessed now.
func (c *Controller) observe(ctx context.Context) (observation, error) {
	facts := c.WithForecast(ctx, c.Facts(ctx))
	if !facts.Quorum || !facts.View.Settled {
		return observation{}, errUnsettled
	}
	o := observation{state: c.Cluster.State(), now: c.Cluster.Now(), facts: facts}
	o.status = status.NewStatus(api.Snapshot{State: o.state, Facts: facts}, c.Views)
	var err error
	o.ceph, err = c.CephHealth(ctx, &o.state)
	return o, err
}

// problems returns the relevant problems, by a key that is stable while they last.
func (o observation) problems() map[string]status.Problem {
	all := map[string]status.Problem{}
	for _, p := range slices.Backward(o.status.Problems) {
		if p.Severity != core.SeverityInfo && !p.Kind.AllowsPlannedWork {
			all[p.About+" "+p.Kind.ID] = p
		}
	}
	return all
}

func count[T any](list []T, works func(T) bool) int {
	n := 0
	for _, one := range list {
		if works(one) {
			n++
		}
	}
	return n
}

func healthOf(n status.Node) plan.Health {
	return plan.Health{
		Links:    count(n.Links, func(l status.Link) bool { return l.Up }),
		Storage:  count(n.Storage, func(s status.Storage) bool { return s.Ready }),
		Uplinks:  count(n.Uplinks, func(u status.Uplink) bool { return u.Connected }),
		BMC:      int(status.Number(n.BMC == "ready")),
		Watchdog: int(status.Number(n.Watchdog > 0)),
	}
}

func (o observation) baseline() plan.Baseline {
	b := plan.Baseline{
		Problems:   slices.Sorted(maps.Keys(o.problems())),
		Nodes:      map[core.NodeName]plan.Health{},
		Candidates: map[string]int{},
		Manager:    o.ceph.Manager,
	}
	for _, n := range o.status.Nodes {
		b.Nodes[core.NodeName(n.Name)] = healthOf(n)
	}
	for _, service := range o.status.Services {
		if service.State == status.StateRunning {
			b.Candidates[service.Name] = len(service.Next)
		}
	}
	return b
}

// nodePhase says whether the roll has drained its node. Services have fewer candidates then.
type nodePhase int

const (
	whileInUse nodePhase = iota
	whileDrained
)

// compare waits for the first condition that is worse than before the roll.
func (o observation) compare(before plan.Baseline, phase nodePhase) step.Result {
	if result := allPresent(&o.state, o.now); !result.IsDone() {
		return result
	}
	if result := o.allReport(); !result.IsDone() {
		return result
	}
	if unwell := o.ceph.Unwell(); unwell != "" {
		return step.Unless(unwell)
	}
	if before.Manager && !o.ceph.Manager {
		return step.Wait("Ceph has no manager")
	}
	problems := o.problems()
	for _, key := range slices.Sorted(maps.Keys(problems)) {
		if !slices.Contains(before.Problems, key) {
			text := problems[key].About + ": " + problems[key].StableText() // with a duration, each poll would commit a new reason
			return step.Unless(core.Truncate(text, step.MaxReason))
		}
	}
	for _, n := range o.status.Nodes {
		if part := brokenPart(before.Nodes[core.NodeName(n.Name)], healthOf(n)); part != "" {
			return step.Wait("%s of %s does not work as before", part, n.Name)
		}
	}
	if phase == whileDrained {
		return step.Done()
	}
	for _, service := range o.status.Services {
		had := before.Candidates[service.Name]
		if service.State == status.StateRunning && len(service.Next) < had {
			return step.Wait("only %d nodes could take over %s, instead of %d", len(service.Next), service.Name, had)
		}
	}
	return step.Done()
}

// allReport checks that the leader has recent heartbeats and reports of every node. State learns of a loss later.
func (o observation) allReport() step.Result {
	for _, name := range o.state.NodeNames() {
		if o.facts.View.Nodes[name].Live != core.LiveOnline {
			return step.Wait("the leader has no recent heartbeat from %s", name)
		}
		if !o.facts.View.CanVote(name) {
			return step.Wait("%s sends heartbeats, but the leader has no recent report from its keeponed. Check `systemctl status keeponed` and the load there", name)
		}
	}
	return step.Done()
}

// brokenPart names a part of a node that worked before and does not work now, or returns "".
func brokenPart(was, is plan.Health) string {
	switch {
	case is.Links < was.Links:
		return "a link"
	case is.Storage < was.Storage:
		return "the storage"
	case is.Uplinks < was.Uplinks:
		return "the network for services"
	case is.BMC < was.BMC:
		return "the BMC"
	case is.Watchdog < was.Watchdog:
		return "the watchdog"
	}
	return ""
}
