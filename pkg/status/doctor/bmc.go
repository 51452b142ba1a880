package doctor

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

const (
	// bmcEvery is the average pause between two checks of every BMC.
	bmcEvery = 30 * time.Second
	// bmcTimeout applies to one check of all BMCs, which are queried in parallel.
	bmcTimeout = fence.CallTimeout
	// firstBMC spreads the first checks of the nodes: a BMC has only a few sessions.
	firstBMC = 2 * time.Second
)

// BMCReader queries the nodes' BMCs. *fence.Reader implements it.
type BMCReader interface {
	Update(nodes []core.NodeSpec)
	Ready(ctx context.Context, node core.NodeName, nodes fence.Nodes) error
	Watch(ctx context.Context, self core.NodeName, every time.Duration, nodes fence.Nodes, report func(core.NodeName, error))
	Identities() map[core.NodeName]core.Identity
}

// BMCs checks whether this node could use the BMC of each other node to fence it.
type BMCs struct {
	self    core.NodeName
	reader  BMCReader
	nodes   fence.Nodes
	watch   func() (core.State, <-chan struct{})
	changed func()

	mu       sync.Mutex
	problems map[core.NodeName]string    // empty: none; missing: not checked yet
	failing  map[core.NodeName]time.Time // since when
	refusing map[core.NodeName]bool      // the login
}

// NewBMCs returns BMCs without results. watch returns the newest State and a channel that is closed
// with the next one. changed is called after each new result.
func NewBMCs(
	self core.NodeName, reader BMCReader, nodes fence.Nodes, watch func() (core.State, <-chan struct{}), changed func(),
) *BMCs {
	return &BMCs{
		self: self, reader: reader, nodes: nodes, watch: watch, changed: changed,
		problems: map[core.NodeName]string{}, failing: map[core.NodeName]time.Time{}, refusing: map[core.NodeName]bool{},
	}
}

// Watch checks every BMC periodically and when the cluster document changes, until ctx is cancelled. A wrong
// password is therefore known long before a fence needs it. Watch also checks the BMCs when a proof is refuted, so
// that a device that is still wrong is distrusted before it can give another proof (I3).
func (b *BMCs) Watch(ctx context.Context) {
	join := clock.Go(ctx, func(ctx context.Context) {
		b.reader.Watch(ctx, b.self, bmcEvery, b.nodes, func(node core.NodeName, err error) {
			if b.keep(node, err) {
				b.changed()
			}
		})
	})
	defer join()
	var version, refuted uint64
	for ctx.Err() == nil {
		state, changed := b.watch()
		if state.Document.Version == version && newestRefutation(state) <= refuted {
			_, _ = clock.Wait(ctx, clock.Ever, changed)
			continue
		}
		version, refuted = state.Document.Version, newestRefutation(state)
		if clock.Pause(ctx, rand.N(firstBMC)) == nil {
			b.CheckNow(ctx)
		}
	}
}

// newestRefutation returns a number that grows with each proof that is refuted.
func newestRefutation(state core.State) (version uint64) {
	for _, row := range state.Rows(core.TableRefutedProofs) {
		version = max(version, row.Version)
	}
	return version
}

// CheckNow checks the BMC of every other node once and returns the problems, empty for a BMC that
// works. For a node that this one is fencing it returns the last result.
func (b *BMCs) CheckNow(ctx context.Context) map[core.NodeName]string {
	ctx, cancel := clock.WithTimeout(ctx, bmcTimeout)
	defer cancel()
	state, _ := b.watch()
	b.reader.Update(state.Spec.Machines())
	var joins []func()
	for _, name := range bmcsToCheck(state, b.self) {
		joins = append(joins, clock.Go(ctx, func(ctx context.Context) {
			b.keep(name, b.reader.Ready(ctx, name, b.nodes))
		}))
	}
	for _, join := range joins {
		join()
	}
	b.changed()
	return b.Problems(state.Spec.Machines())
}

// bmcsToCheck returns the other nodes whose BMCs can be checked now. It omits a node that this one is fencing,
// because a BMC handles one call at a time and the check would delay the fence.
func bmcsToCheck(state core.State, self core.NodeName) []core.NodeName {
	var names []core.NodeName
	for _, node := range state.Spec.Machines() {
		fenced := slices.ContainsFunc(state.Fences, func(f core.Fence) bool {
			return f.Node == node.Name && f.State == core.FenceRequested && f.Executor == self
		})
		if node.BMC != nil && node.Name != self && !fenced {
			names = append(names, node.Name)
		}
	}
	return names
}

// Identities returns which machine each BMC reports that it belongs to.
func (b *BMCs) Identities() map[core.NodeName]core.Identity { return b.reader.Identities() }

// keep stores a result and reports whether it differs from the last.
func (b *BMCs) keep(name core.NodeName, err error) (changed bool) {
	problem := ""
	if err != nil {
		problem = err.Error()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	last, checked := b.problems[name]
	b.problems[name] = problem
	b.refusing[name] = errors.Is(err, ipmi.ErrPassword)
	if problem == "" {
		delete(b.failing, name)
	} else if last == "" {
		b.failing[name] = time.Now()
	}
	return !checked || last != problem
}

// AddFailing adds for how long each BMC has failed, and which ones refuse the login.
func (b *BMCs) AddFailing(own *api.Own) {
	b.mu.Lock()
	defer b.mu.Unlock()
	own.BMCFailing = map[core.NodeName]time.Duration{}
	for name, since := range b.failing {
		own.BMCFailing[name] = time.Since(since)
		if b.refusing[name] {
			own.BMCLoginRefused = append(own.BMCLoginRefused, name)
		}
	}
	slices.Sort(own.BMCLoginRefused)
}

// Problems returns the last result for those nodes that have a BMC. A node that was not checked yet
// is missing.
func (b *BMCs) Problems(nodes []core.NodeSpec) map[core.NodeName]string {
	b.mu.Lock()
	defer b.mu.Unlock()
	found := map[core.NodeName]string{}
	for _, node := range nodes {
		if problem, checked := b.problems[node.Name]; checked && node.BMC != nil {
			found[node.Name] = problem
		}
	}
	return found
}
