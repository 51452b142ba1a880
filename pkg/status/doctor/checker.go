// Package doctor checks whether this node could take each service, and whether each node could be
// fenced. It checks storage, BMCs, host names, clocks, caches and watchdogs. The leader gets the
// results in the node's reports, and operators from `keepone doctor` and `keepone fence check`.
package doctor

import (
	"context"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/version"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
)

// MethodFindings of the node protocol makes a member check now, and returns its Findings.
const MethodFindings = "try-fence"

// findingsTimeout applies to a call of MethodFindings: the member's own timeout plus the round trip.
const findingsTimeout = bmcTimeout + time.Second

// Findings is what a member found when it checked now. Its JSON keys are part of the node protocol.
type Findings struct {
	BMCs       map[core.NodeName]string
	Identities map[core.NodeName]core.Identity
	Ready      map[core.ServiceName]core.Ready
	HostNames  map[string]string // addresses of each host name
	// Reboot is why an orderly reboot of the member would count as its loss, empty if it would not. It
	// is nil from a witness, and without systemd.
	Reboot *string
	// Monitors is why programs that use the member's ceph.conf could lose Ceph with one monitor. It is
	// nil if Ceph has not reported its monitors yet.
	Monitors *string `json:",omitempty"`
	// MissingImages lists the services whose RBD image, or its pool, does not exist.
	MissingImages []core.ServiceName `json:",omitempty"`
	// Mappers contains the member's choice for each service whose mapper is core.MapperAuto.
	Mappers map[core.ServiceName]Mapper `json:",omitempty"`

	// As in the member's report. A leader that was just elected has no report yet.
	Version, Guard, Digest string
}

// Checker implements `keepone doctor` and `keepone fence check`.
type Checker struct {
	Self    core.NodeName
	State   func() core.State
	Facts   func(context.Context) api.Facts // what the leader sees, or this node if no leader answers
	Call    Call
	Heard   func(core.NodeName) boottime.Time // when a node's last heartbeat arrived here; zero: never
	Storage *Storage
	BMCs    *BMCs
	Ceph    func(context.Context) api.Ceph

	GuardVersion func() string
	CephConf     string // path
	CephUser     *storage.CephUser
	Monitors     string // file with the monitors that Ceph has reported
	Watchdog     string // device in the node file; empty: none
	// More lists the checks of features. They run beside those of the nodes, and each needs its own timeout.
	More     []func(context.Context) []api.Check
	Features []status.Feature
	// Refresh lists functions with which features renew their facts for `keepone doctor`.
	Refresh []func(context.Context, *api.Facts)
}

// Findings checks now what a fence of the other nodes, and a start here, would need of this node.
func (c *Checker) Findings(ctx context.Context) Findings {
	ctx, cancel := context.WithTimeout(ctx, bmcTimeout)
	defer cancel()
	state := c.State()
	f := Findings{Version: version.Build(), Guard: c.GuardVersion(), Digest: state.Document.Digest}
	cephUser, _ := c.CephUser.Get()
	monHost := cephconf.MonHost(ctx, c.CephConf, cephUser)
	var checks sync.WaitGroup
	checks.Go(func() {
		f.Ready = c.Storage.CheckNow(ctx, state)
		f.Mappers = c.Storage.chosenMappers(ctx, state)
	})
	checks.Go(func() { f.BMCs = c.BMCs.CheckNow(ctx) })
	checks.Go(func() { f.HostNames = resolveHosts(ctx, state.Spec.Nodes, monHost) })
	checks.Go(func() { f.Reboot = rebootProblem(ctx, c.Self, state) })
	checks.Wait()
	f.Monitors = monitorsProblem(ctx, c.CephConf, monHost, c.Monitors) // CheckNow has asked Ceph for them
	f.Identities = c.BMCs.Identities()
	f.MissingImages = c.Storage.MissingImages(state)
	return f
}

// FenceCheck makes every member run its checks now. The result contains the whole State, so the caller must remove
// the secrets before it leaves the daemon.
func (c *Checker) FenceCheck(ctx context.Context) api.FenceCheck {
	state := c.State()
	facts, _, silent := c.askMembers(ctx, state)
	return api.FenceCheck{Look: api.Snapshot{State: state, Facts: facts}, Silent: silent}
}

// askMembers makes every member run its checks now. It returns the facts with the members' findings in place of
// their last reports, the findings themselves, and the error of each member that did not respond.
func (c *Checker) askMembers(
	ctx context.Context, state core.State,
) (facts api.Facts, found map[core.NodeName]Findings, silent map[core.NodeName]string) {
	facts = c.Facts(ctx)
	found, silent = map[core.NodeName]Findings{}, map[core.NodeName]string{}
	var mu sync.Mutex
	var calls sync.WaitGroup
	for _, name := range state.NodeNames() {
		calls.Go(func() {
			f, err := c.ask(ctx, name)
			mu.Lock()
			defer mu.Unlock()
			found[name] = f
			if err != nil {
				silent[name] = err.Error()
			}
			ended(ctx, string(name), silent[name])
		})
	}
	calls.Wait()
	for _, name := range state.NodeNames() {
		view := facts.View.Nodes[name]
		if silent[name] == "" {
			view = withFindings(view, found[name])
		} else {
			view.Report = nil // an old report can't replace the check that was requested
		}
		facts.View.Nodes[name] = view
	}
	for _, name := range state.NodeNames() {
		delete(facts.BMC, name)
		if problem, _ := state.BMCProblem(facts.View, name); problem != "" {
			facts.BMC[name] = problem
		}
	}
	return facts, found, silent
}

func (c *Checker) ask(ctx context.Context, member core.NodeName) (Findings, error) {
	ctx, cancel := context.WithTimeout(ctx, findingsTimeout)
	defer cancel()
	var f Findings
	err := c.Call(ctx, member, MethodFindings, struct{}{}, &f)
	return f, err
}

// withFindings returns the view of a node that has just sent its findings.
func withFindings(view core.NodeView, f Findings) core.NodeView {
	var r core.Report
	if view.Report != nil {
		r = *view.Report
	}
	r.BMCs = f.BMCs
	r.BMCIdentities = f.Identities
	r.Ready = f.Ready
	r.Version = f.Version
	r.GuardVersion = f.Guard
	r.DocumentDigest = f.Digest
	view.Live = core.LiveOnline
	view.Daemon = true
	view.Report = &r
	return view
}
