package roll

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/ceph"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/operate/report"
	"github.com/keepone-ha/keepone/pkg/planned"
	"github.com/keepone-ha/keepone/pkg/planned/internal/daemon"
)

// sight is the cluster as the leader and Ceph see it now.
type sight struct {
	status report.Status
	view   core.View
	ceph   ceph.Health
}

// see returns why nothing can be judged now, or "".
func (s *Controller) see(ctx context.Context, state *core.State) (sight, string) {
	facts := s.Facts(ctx)
	if !facts.Quorum || !facts.View.Settled {
		return sight{}, "no leader has heard from every node yet"
	}
	health, err := s.CephHealth(ctx, state)
	return sight{report.NewStatus(op.Snapshot{State: *state, Facts: facts}, s.Views), facts.View, health}, daemon.Reason(err)
}

// unrelated are kinds of problem that a roll does not cause, and that do not make it dangerous. Candidates are
// counted apart.
var unrelated = []string{
	planned.KindRoll, report.KindBackup, "candidates", "space", "thin-pool", "grow", "snapshots", "certificate", "repair", "ups", "identity", "device", "power-offs",
}

// problems returns the problems that matter, by a name that stays the same while they last.
func (v sight) problems() map[string]report.Problem {
	all := map[string]report.Problem{}
	for _, p := range slices.Backward(v.status.Problems) {
		if p.Severity != core.SeverityInfo && !slices.Contains(unrelated, p.Kind) && !strings.HasPrefix(p.Kind, "notify") && !strings.HasPrefix(p.Kind, "ups-") {
			all[p.About+" "+p.Kind] = p
		}
	}
	return all
}

func count[T any](list []T, works func(T) bool) int {
	return len(slices.DeleteFunc(slices.Clone(list), func(one T) bool { return !works(one) }))
}

func healthOf(n report.Node) planned.Health {
	return planned.Health{
		Links: count(n.Links, func(l report.Link) bool { return l.Up }), Storage: count(n.Storage, func(s report.Storage) bool { return s.Ready }),
		Uplinks: count(n.Uplinks, func(u report.Uplink) bool { return u.Connected }),
		BMC:     int(report.Number(n.BMC == "ready")), Watchdog: int(report.Number(n.Watchdog > 0)),
	}
}

func (v sight) baseline() planned.Baseline {
	b := planned.Baseline{Nodes: map[core.NodeName]planned.Health{}, Candidates: map[string]int{}, Manager: v.ceph.Manager, Problems: slices.Sorted(maps.Keys(v.problems()))}
	for _, n := range v.status.Nodes {
		b.Nodes[core.NodeName(n.Name)] = healthOf(n)
	}
	for _, svc := range v.status.Services {
		if svc.State == report.StateRunning {
			b.Candidates[svc.Name] = len(svc.Next)
		}
	}
	return b
}

// worse returns the first thing that is worse than before, or "". While a node is drained there are fewer
// candidates.
func (v sight) worse(before planned.Baseline, drained bool) string {
	for _, n := range v.status.Nodes {
		if n.State != string(core.NodeOnline) || !v.view.CanVote(core.NodeName(n.Name)) {
			return n.Name + " is not online"
		}
	}
	if why := v.ceph.Unwell(); why != "" {
		return why
	}
	if before.Manager && !v.ceph.Manager {
		return "Ceph has no manager"
	}
	problems := v.problems()
	for _, key := range slices.Sorted(maps.Keys(problems)) {
		if p := problems[key]; !slices.Contains(before.Problems, key) {
			return core.Truncate(p.About+": "+ages.ReplaceAllString(p.Text, ""), daemon.MaxReason)
		}
	}
	for _, n := range v.status.Nodes {
		if what := fewer(before.Nodes[core.NodeName(n.Name)], healthOf(n)); what != "" {
			return fmt.Sprintf("%s of %s does not work as before", what, n.Name)
		}
	}
	for _, svc := range v.status.Services {
		if had := before.Candidates[svc.Name]; !drained && svc.State == report.StateRunning && len(svc.Next) < had {
			return fmt.Sprintf("%d nodes could take %s, and before it were %d", len(svc.Next), svc.Name, had)
		}
	}
	return ""
}

// ages matches ages in a text. With them each look would commit another one.
var ages = regexp.MustCompile(` for [0-9.]+ (s|min|h|d)\b`)

func fewer(was, is planned.Health) string {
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
