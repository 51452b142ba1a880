package volume

import (
	"context"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/plugin"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/share"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/status"
)

// OwnShares has the state of each service's shares on a node, in its api.Own. Whether the node is a candidate
// does not depend on it, but on the readiness check.
const OwnShares api.Field[map[core.ServiceName][]ShareState] = "Shares"

// ShareState is the state of one share on one node.
type ShareState struct {
	Share   core.ShareSpec // as it was checked
	Problem string         `json:",omitempty"` // why the node can't use it
	// NotInContainer is true if the service runs on the node, and its container does not have the node's mount.
	NotInContainer bool `json:",omitempty"`
}

// ShareStateOn returns what a node reports about a share. It returns false if the node does not report, or has
// not checked the share as it is configured now.
func ShareStateOn(facts api.Facts, node core.NodeName, service core.ServiceName, spec core.ShareSpec) (ShareState, bool) {
	if facts.View.Nodes[node].Report == nil && node != facts.Self { // its newest report may be old
		return ShareState{}, false
	}
	for _, state := range OwnShares.Of(facts.Own[node].Extra)[service] {
		if state.Share == spec {
			return state, true
		}
	}
	return ShareState{}, false
}

// sharesEvery is the pause between two checks of the shares.
const sharesEvery = 3 * time.Second

// shareWatcher checks the shares of the services that this node may run.
type shareWatcher struct {
	self    core.NodeName
	runDir  string
	state   func() core.State
	monitor share.Monitor

	mu     sync.Mutex
	states map[core.ServiceName][]ShareState
}

func watchShares(d *plugin.Daemon, state func() core.State) {
	w := &shareWatcher{self: d.File.Name, runDir: d.File.RunDir, state: state}
	d.WhenCurrent(w.watch)
	d.Own = append(d.Own, func(own *api.Own) {
		w.mu.Lock()
		defer w.mu.Unlock()
		if len(w.states) > 0 {
			OwnShares.Set(&own.Extra, w.states)
		}
	})
}

func (w *shareWatcher) watch(ctx context.Context) {
	for ctx.Err() == nil {
		state := w.state()
		states := map[core.ServiceName][]ShareState{}
		for _, svc := range state.Spec.Services {
			if len(svc.Shares) > 0 && state.HoldsOrMayHold(w.self, svc.Name) {
				states[svc.Name] = shareStates(svc.Shares, w.monitor.Check(ctx, svc.Shares), w.containerMounts(svc.Name))
			}
		}
		w.mu.Lock()
		w.states = states
		w.mu.Unlock()
		_ = clock.Pause(ctx, sharesEvery)
	}
}

// containerMounts returns the mounts of the service's container, or nil if it does not run here.
func (w *shareWatcher) containerMounts(service core.ServiceName) share.Table {
	record, err := release.Load(w.runDir, service)
	if err != nil {
		return nil
	}
	mounts, err := share.TableOf(record.Init.PID)
	if alive, _ := record.Init.Alive(); err != nil || !alive { // checked afterwards, because a PID may be reused
		return nil
	}
	return mounts
}

func shareStates(shares []core.ShareSpec, results []share.Result, container share.Table) []ShareState {
	states := make([]ShareState, len(shares))
	for i, spec := range shares {
		states[i].Share = spec
		inside := container[spec.Path]
		hasShare := spec.HasSource(inside.Source)
		if problem := results[i].Problem; problem != nil {
			states[i].Problem = problem.Error()
		} else if inside.Device != results[i].Mount.Device { // the node has mounted it again, for example because it was stale
			hasShare = false
		}
		states[i].NotInContainer = container != nil && !hasShare
	}
	return states
}

// shareProblems returns findings for a container that lacks a share, and for nodes that can't use an optional one.
// A node that can't use another share is no candidate, which is reported already.
func shareProblems(snapshot api.Snapshot, svc status.Service) []status.Finding {
	name := core.ServiceName(svc.Name)
	spec := snapshot.State.Spec.Service(name)
	if spec == nil {
		return nil
	}
	var list []status.Finding
	for _, s := range spec.Shares {
		for _, node := range snapshot.State.NodeNames() {
			state, isKnown := ShareStateOn(snapshot.Facts, node, name, s)
			switch {
			case !isKnown:
			case state.NotInContainer && string(node) == svc.Holder && svc.State == status.StateRunning:
				list = append(list, missingShareProblem(svc, state))
			case state.Problem != "" && s.Optional:
				list = append(list, status.Finding{
					Kind: kindShare, Subject: status.AboutNode(node),
					Title: status.It("would start %s without the share at %s", name, s.Path),
					Cause: state.Problem,
					Steps: []string{"fix the cause"},
				})
			}
		}
	}
	return list
}

func missingShareProblem(svc status.Service, state ShareState) status.Finding {
	f := status.Finding{
		Kind: kindShare, Subject: status.AboutService(svc.Name),
		Title:  status.It("runs without the share at %s", state.Share.Path),
		Cause:  "its container was started before the node had this mount, or before the share was configured",
		Effect: "OpenNebula can't use the datastores on it",
		Steps:  []string{"restart the service: `keepone service restart " + svc.Name + "`"},
	}
	if state.Problem != "" {
		f.Cause = state.Problem
		f.Steps = []string{"fix the cause on " + svc.Holder, "Then " + f.Steps[0]}
	}
	return f
}
