// Package agent starts, watches and stops the services of this node according to the committed State. A service
// runs only with a grant for this boot of the node. The agent reports results as commands and decides nothing
// about other nodes.
package agent

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// Replica is the agent's access to the replicated state.
type Replica interface {
	// State returns what this node has applied. It may be older than the leader's.
	State() core.State
	// Watch returns State and a channel that is closed when there is a newer one.
	Watch() (core.State, <-chan struct{})
	// Propose commits c through the leader. After Unknown it may still be committed.
	Propose(ctx context.Context, c core.Command) (core.Outcome, error)
}

// Starter runs an activation in a helper process inside the service's cgroup.
type Starter interface {
	// Start starts the helper. The progress channel is closed when the helper has exited.
	Start(ctx context.Context, plan helper.Plan) (Activation, error)
}

// Activation is a running helper.
type Activation interface {
	Progress() <-chan helper.Progress
	Go() error // lets the helper continue after StepMapped
	Kill()     // kills the helper; a stop must follow
}

// RestartInPlace is the reason of a stop that finishes the run and keeps the grant. It is stored in
// tombstones, which other versions read, so it must not change.
const RestartInPlace = "restart in place"

// LocalService describes a service on this node. The zero value means that nothing of it is here.
type LocalService struct {
	Record         *release.Record // nil: not activated since the node booted
	Facts          release.Facts   // the kernel's facts about the record
	Stopped        bool            // the record's run was told to stop, or has stopped
	StoppedByGuard bool            // by the guard first, when its lease expired
	StoppedByAgent bool            // by the agent first, for a restart in place: another run may follow
	VolumeError    string          // error of the volume's file system; empty if none
}

// Node inspects and stops services on this node. pkg/node/release implements it.
type Node interface {
	// Services lists the services with a record since the node booted, readable or not.
	Services() ([]core.ServiceName, error)
	// Inspect returns the state of one service. After an error the state is unknown.
	Inspect(name core.ServiceName) (LocalService, error)
	Stop(ctx context.Context, r release.Record, graceful time.Duration) release.Result
	StopContainer(ctx context.Context, r release.Record, graceful time.Duration) release.Result
	// Exited returns a channel that is closed when the container's init has exited.
	Exited(ctx context.Context, r release.Record) (<-chan struct{}, error)
	// MarkContested records that an old holder's kernel responds for the run's addresses. The next daemon reads it
	// by Inspect.
	MarkContested(name core.ServiceName, epoch core.Epoch, run int) error
	// VolumeFailure returns what is certainly wrong with the volume, or "" if nothing is known to be wrong. It
	// returns when ctx is done.
	VolumeFailure(ctx context.Context, r release.Record) string
	// WriteBack makes the kernel write the volume's dirty pages. It returns when ctx is done.
	WriteBack(ctx context.Context, r release.Record) error
	// AllowPause lets the guard pause the run when its lease expires, instead of killing it.
	AllowPause(r release.Record) error
	// Marks returns the current marks of the run.
	Marks(r release.Record) (release.Marks, error)
}

// Net manages the service's addresses on its network.
type Net interface {
	// Duplicate returns which other host answers for an address of the service.
	Duplicate(ctx context.Context, n core.NetworkSpec) (AddressOwner, error)
	// Announce announces the addresses repeatedly while good returns true, and frequently while oldHolderIsSilent does.
	Announce(ctx context.Context, a Announcement, good, oldHolderIsSilent func() bool)
}

// AddressOwner identifies the host that responds for a service's address before the service runs here. The zero
// value means that no host does.
type AddressOwner struct {
	Other     string // another host has the address by mistake; says what to do
	OldHolder bool   // the service's own MAC responds: a holder that was cut off is still on the network
}

// Announcement contains the addresses of a service, and the link behind which they are.
type Announcement struct {
	Network   core.NetworkSpec
	Link      string // the container's port of the bridge
	Contested bool   // an old holder's kernel responds too: announce often, until the run ends
}

// Prober probes services.
type Prober interface {
	// Probe runs all probes of the service and returns nil if all pass. Otherwise it returns the
	// first failure, as a *ProbeError where the cause is known. It returns a refused login only if
	// nothing else failed.
	Probe(ctx context.Context, svc core.ServiceSpec) error
}

// Unit is a systemd unit that a container's init is starting or stopping.
type Unit struct {
	Name     string
	Stopping bool
}

// PendingUnit returns a unit that the container's init is starting or stopping. It returns the zero Unit
// if there is none, if the units can't be read, or if ctx is done.
type PendingUnit func(ctx context.Context, name core.ServiceName) Unit

// EndStopped kills the processes that a signal has stopped and that serve a port of the service's probes. It
// returns the name of one, or "" if there was none.
type EndStopped func(core.ServiceSpec) string

// Claims reports the services that Pacemaker is starting on this node.
type Claims interface {
	// Claimed reports whether the service is claimed. The channel is closed when that may have
	// changed.
	Claimed(name core.ServiceName) (bool, <-chan struct{})
}

// Config contains the settings and dependencies of an agent.
type Config struct {
	Self         core.NodeName
	BootID       core.BootID
	Paths        Paths
	Replica      Replica
	Starter      Starter
	Node         Node
	Net          Net
	Prober       Prober
	LeaderView   func(context.Context) core.View              // empty if no leader responds
	PendingUnit  PendingUnit                                  // nil if units can't be read
	Claims       Claims                                       // nil without Pacemaker
	Leased       func(core.ServiceName, core.Epoch) bool      // whether the guard has a live lease
	StartFailed  func()                                       // called after a failed start, to check the storage again
	VolumeFull   func(context.Context, core.ServiceName) bool // whether the volume is full; nil if unknown
	ShuttingDown func(release.Record) bool                    // whether the container's init is about to exit; nil if unknown
	Suspended    func(core.ServiceName) bool                  // whether failing probes have no consequence now; nil: never
	EndStopped   EndStopped                                   // nil: stopped processes are not detected
	FindWork     FindWork                                     // nil: an operator's work is not detected
	Shares       Shares                                       // nil: services have no shares
	Log          *slog.Logger
}

// Paths are the directories and files of services on this node.
type Paths struct {
	Run     string // /run/keepone
	Volumes string
	Cgroups string
	Ceph    storage.Ceph
}

// Agent manages the services of this node, with one runner for each.
type Agent struct {
	cfg     Config
	mu      sync.Mutex
	runners map[core.ServiceName]*runner
}

// New returns an agent. Run starts it.
func New(cfg Config) *Agent {
	return &Agent{cfg: cfg, runners: map[core.ServiceName]*runner{}}
}

// Run works until ctx is done. It returns when all runners have, and leaves the services running: the next daemon
// adopts them.
func (a *Agent) Run(ctx context.Context) error {
	var running []func()
	defer func() {
		for _, join := range running {
			join()
		}
	}()
	recorded, err := a.cfg.Node.Services()
	if err != nil {
		a.cfg.Log.Error("can't list the services on this node; those that are not assigned to it are left alone", "err", err)
	}
	for {
		state, changed := a.cfg.Replica.Watch()
		for _, name := range a.needed(state, recorded) {
			r := newRunner(a.cfg, name)
			a.mu.Lock()
			a.runners[name] = r
			a.mu.Unlock()
			running = append(running, clock.Go(ctx, r.run))
		}
		if _, err := clock.Wait(ctx, clock.Ever, changed); err != nil {
			return nil
		}
	}
}

// Recheck makes the agent check the service now, after another program has changed it.
func (a *Agent) Recheck(name core.ServiceName) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if r := a.runners[name]; r != nil {
		r.requestCheck()
	}
}

// needed lists the services without a runner that have a grant for this node or a record on it.
func (a *Agent) needed(state core.State, recorded []core.ServiceName) []core.ServiceName {
	var names []core.ServiceName
	add := func(name core.ServiceName) {
		if _, ok := a.runners[name]; !ok {
			names = append(names, name)
		}
	}
	known := map[core.ServiceName]bool{}
	for _, name := range state.ServiceNames() {
		if g := state.Services[name].Grant; g != nil && g.Node == a.cfg.Self && g.BootID == a.cfg.BootID {
			known[name] = true
			add(name)
		}
	}
	for _, name := range recorded {
		if !known[name] {
			add(name)
		}
	}
	return names
}

// RunStates returns the state of each service on this node, for status.
func (a *Agent) RunStates() map[core.ServiceName]core.RunState {
	a.mu.Lock()
	defer a.mu.Unlock()
	all := map[core.ServiceName]core.RunState{}
	for name, r := range a.runners {
		all[name] = r.currentState()
	}
	return all
}

// Health returns what each service on this node is doing, for status.
func (a *Agent) Health() map[core.ServiceName]string {
	a.mu.Lock()
	defer a.mu.Unlock()
	all := map[core.ServiceName]string{}
	for name, r := range a.runners {
		all[name] = r.currentActivity()
	}
	return all
}
