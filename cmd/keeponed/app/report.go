package app

import (
	"context"
	"encoding/json"
	"os"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/version"
	"github.com/keepone-ha/keepone/pkg/cluster/observe"
	"github.com/keepone-ha/keepone/pkg/cluster/wire/format1"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/status/collect"
)

// methodReport is the method of the node protocol by which a member reports to the leader.
const methodReport = "report"

// newReporter returns the loop that reports about this node to the leader.
func (a *App) newReporter() observe.Reporter {
	return observe.Reporter{
		Watch: a.replica.Watch, Leader: a.replica.Leader, Send: a.sendReport, Now: a.reportNow,
		LeaderChanged: a.replica.LeaderChanged(),
		Each: func() {
			a.status.EndedLeases.Read(a.file.RunDir, time.Now())
			a.turn()
		},
	}
}

func (a *App) sendReport(ctx context.Context, leader core.NodeName) {
	send := func(answer any) error { return a.peers.Call(ctx, leader, methodReport, a.report(), answer) }
	if err := a.offers.Manager.Report(send); err != nil {
		a.log.Debug("report to leader", "leader", string(leader), "err", err)
	}
}

// sentReport is a report as it is sent. What it adds to core.Report is for operators.
type sentReport struct {
	core.Report
	Wall   time.Time
	Own    api.Own
	Probes map[core.ServiceName][]core.FailedProbe `json:",omitempty"` // that fail there
}

// report returns the report about this node.
func (a *App) report() sentReport {
	state := a.replica.State()
	holds, left := a.holds(state)
	r := core.Report{
		BootID: a.instance, Holds: holds, Leftovers: left, Ready: a.ready(),
		Claims: a.offers.Manager.Claims.All(), Version: version.Build(), GuardVersion: a.guard.version(), DocumentDigest: state.Document.Digest, BMCs: a.checks.bmcs.Problems(state.Spec.Machines()),
		BMCIdentities:  a.bmcs.Identities(),
		SeenOn:         a.bmcs.SeenOnAt(a.replica.Now(), boottime.Now()),
		SeenOff:        a.bmcs.SeenOffAt(a.replica.Now(), boottime.Now()),
		Uptime:         a.observer.Up(booted(), boottime.Now()),
		Level:          core.Level,
		Caches:         a.checks.caches.Status(),
		Uplinks:        a.checks.uplinks.Report(time.Now()),
		HeartbeatsFrom: a.observer.Hears(state, boottime.Now()),
	}
	if state.Spec.Manager == core.ManagerPacemaker {
		r.ManagerUptime = a.managerStart.uptime(os.DirFS("/proc"), boottime.Now())
	}
	return sentReport{r, time.Now(), a.status.Own(), a.agent.Probes()}
}

// booted returns when the first process of this node started. A node may also be a container or a
// namespace.
func booted() boottime.Time {
	return startOf(1)
}

// ready returns the services for which this node is a candidate. There are none while it shuts down.
func (a *App) ready() map[core.ServiceName]core.Ready {
	all := a.checks.storage.Ready(time.Now())
	if !release.ShuttingDown(a.file.RunDir) {
		return all
	}
	for name, r := range all {
		all[name] = core.Ready{Reason: errLeaving.Error(), ImageEpoch: r.ImageEpoch}
	}
	return all
}

// holds returns the services of which the kernel shows anything here, and a description of what is left of them. A
// leftover of an unknown service counts for every service: then this node is not a candidate, and the end of an
// earlier boot is not proven (I3).
func (a *App) holds(state core.State) (holds []core.Target, words map[core.ServiceName]string) {
	epochs := map[core.ServiceName]core.Epoch{}
	if records, err := release.List(a.file.RunDir); err == nil {
		for _, r := range records {
			epochs[r.Service] = r.Epoch
		}
	}
	left := release.Leftovers(release.Paths{RunDir: a.file.RunDir, CgroupRoot: a.file.CgroupRoot, Volumes: a.file.VolumesDir})
	seen := map[core.ServiceName]bool{}
	add := func(name core.ServiceName, l release.Leftover) {
		g := state.Services[name].Grant
		isGrantedHere := g != nil && g.BootID == a.instance
		shouldBeGone := !isGrantedHere || g.Phase == core.PhaseReleasing || g.Phase == core.PhaseContained
		if shouldBeGone && l.Kind != release.LeftoverJob {
			words = describeLeftover(words, name, l)
		}
		if !seen[name] {
			seen[name] = true
			holds = append(holds, core.Target{Service: name, Epoch: epochs[name]})
		}
	}
	for _, l := range left {
		if l.Service != "" {
			add(l.Service, l)
			continue
		}
		a.log.Warn("part of an unknown service is on this node", "kind", string(l.Kind), "what", l.What)
		for _, name := range state.ServiceNames() {
			add(name, l)
		}
	}
	return holds, words
}

// describeLeftover adds a leftover to the description of its service, and keeps that description short.
func describeLeftover(words map[core.ServiceName]string, name core.ServiceName, l release.Leftover) map[core.ServiceName]string {
	const most = 200
	if words == nil {
		words = map[core.ServiceName]string{}
	}
	one := strings.TrimSpace(string(l.Kind) + " " + l.What)
	if l.Kind == release.LeftoverRecord {
		one = l.What // it names the kind itself
	}
	if was := words[name]; was != "" {
		one = was + ", " + one
	}
	if len(one) <= most {
		words[name] = one
	}
	return words
}

// serveReport receives a member's report. The member's name comes from its certificate.
func (a *App) serveReport(_ context.Context, peer core.NodeName, body json.RawMessage) (any, error) {
	var r sentReport
	if err := format1.Unmarshal(body, &r); err != nil {
		return nil, err
	}
	reported := collect.Reported{Own: r.Own, Probes: r.Probes, ClockAhead: time.Until(r.Wall)}
	a.status.Members.Set(peer, reported, boottime.Now())
	a.observer.Reported(peer, boottime.Now(), r.Report)
	return a.offers.Manager.Judge(peer), nil
}
