// Package restart starts the virtual machines of a lost host on other hosts. It runs on the node that holds
// the front-end, and works in passes. Each pass reads keepone's State and OpenNebula again, so the next holder
// continues where this one has ended.
//
//	restart.go      the loop, and what it works with
//	pass.go         one pass: read, decide, store, send
//	loss.go         finds the lost machines, and stores their rows
//	prepare.go      queries the hosts and cuts off the lost clients while the front-end starts
//	inventory.go    what a pass knows about OpenNebula
//	selection.go    selects the VMs that a pass reads
//	hypervisors.go  asks the hosts which VMs they run
//	policy.go       decides about one VM, from the table in package vmstate; does no I/O
//	retry.go        decides about a VM whose start has failed; does no I/O
//	old_writers.go  checks that nothing on a host that is up still writes for a VM, or is about to start it
//	late_start.go   destroys a copy that such a host starts after the VM has left it
//	order.go        makes VMs wait for those with a higher priority
//	place.go        chooses the hosts; does no I/O
//	update.go       enters the decisions into the row of a loss
//	report.go       tells OpenNebula that VMs are down
//	commands.go     sends the commands
//	record.go       what is remembered about a VM between passes
//	files.go        puts UEFI variables and kernels on the new host
//	incoming.go     stops a copy that a lost source has left half migrated
//	cutoff.go       cuts off the lost clients of Ceph
//	logins.go       closes the connections of drivers to a dead host
//	cordon.go       keeps OpenNebula from sending VMs to a silent host
//	hosts.go        disables a lost host, and returns it to use
//	host_logins.go  keeps it disabled until its logins work
//	agent_mark.go   marks a host that is offline only for the restart of its monitoring agent
//	silent.go       has a host powered off that hangs
//	storagefence.go has a host cut off from Ceph whose fence devices do not respond
//	gain.go         predicts whether either would let more VMs run
//	stopped.go      starts the VMs that keepone has shut down because of an outage
//	crash_watch.go  polls the machines for VMs that have crashed
//	crashed.go      restarts those VMs
//	limit.go        limits the restarts of one VM
//	forecast.go     the same decisions for `keepone what-if`
//	unmanaged.go    and for `keepone assess`
//
// To find out why a VM was not restarted, read mayAct in pass.go, package hoststate, vmCase.decide in policy.go,
// vmstate/obstacle.go and place.go, in that order. If its host was never proven off, read silent.go and storagefence.go.
//
// A VM starts on another host only if no host reports it, and its own host is proven off as a whole, is cut off from all the
// VM's disks, or confirms that nothing there writes for the VM (I3). vmstate.UncutWrites decides for which VMs Ceph's blocklist
// is enough. Every other start is on the host that OpenNebula has for the VM, whose hypervisor refuses a second copy.
package restart

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/cloud"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/logins"
)

// Reader reads OpenNebula. *oned.Client is one.
type Reader interface {
	cloud.Source
	GroupRules(context.Context) (map[int]oned.Rules, error)
}

// HostChanger changes OpenNebula's hosts. *oned.Client is one.
type HostChanger interface {
	SetHost(ctx context.Context, host int, status oned.HostStatus) error
	MarkLost(ctx context.Context, host int, lost bool) error
	MarkDrained(ctx context.Context, host int, drained bool) error
	MarkAgentRestart(ctx context.Context, host int, restarts bool) error
	Plan(ctx context.Context, cluster int) (oned.Plan, error)
	DeletePlan(ctx context.Context, cluster int) error
}

// VMChanger changes OpenNebula's virtual machines. *oned.Client is one.
type VMChanger interface {
	cloud.API
	ReportLost(ctx context.Context, host int, others []int) error
	ResetReady(ctx context.Context, vm int) error
	// ReportDown sets some VMs of a host to UNKNOWN. vms contains the name of each in libvirt.
	ReportDown(ctx context.Context, host int, vms map[int]string) error
}

// Cloud is the OpenNebula of one front-end.
type Cloud interface {
	Reader
	HostChanger
	VMChanger
	// VMSet returns the short form of some VMs, without those that are done.
	VMSet(ctx context.Context, ids []int) ([]oned.VM, error)
}

// Cluster is keepone's cluster.
type Cluster interface {
	table.Cluster
	Now() core.Time
	// LeaderView returns what a settled leader with a quorum sees.
	LeaderView(context.Context) (core.View, error)
	// OwnView returns what this node sees. It does not wait.
	OwnView(core.State) core.View
}

// Machines reaches nodes and hosts. host is OpenNebula's name of one.
type Machines interface {
	// Domains queries a hypervisor for its VMs. node is empty for a host that does not run keeponed.
	Domains(ctx context.Context, node core.NodeName, host string) (libvirt.Domains, error)
	// Writers lists the deployments in progress on a host, and after that its VMs.
	Writers(ctx context.Context, host string) (libvirt.Writers, error)
	// Kill kills what a recent listing of the host contains.
	Kill(ctx context.Context, host string, listed libvirt.Writers) error
	// IsOff reads a BMC.
	IsOff(context.Context, core.NodeName) (bool, error)
	// Fence returns nil when the host is proven off, and otherwise why it is not.
	Fence(ctx context.Context, host string) error
	// EndLogins closes the SSH connections of OpenNebula's drivers to a host. It returns how many processes of the
	// front-end were working with the host, or a negative number if that is unknown.
	EndLogins(ctx context.Context, host string) (int, error)
	// Crashes returns what libvirt has logged on a machine. node is empty for a host that does not run keeponed.
	Crashes(ctx context.Context, node core.NodeName, host string) ([]libvirt.Crash, error)
	// StopIncoming destroys a VM on a host only if it is paused there because of a migration.
	StopIncoming(ctx context.Context, host string, vm int) error
	// CheckLogins returns the logins to and from a host that fail, although they work among its peers.
	CheckLogins(ctx context.Context, host string, peers []string) []logins.Fault
	// PrepareFence begins the checks for a call of Fence that follows within LoginAhead. It does not wait.
	PrepareFence(ctx context.Context, machine core.NodeName)
}

// Locks finds and cuts off the clients of Ceph that have the locks of disks.
type Locks interface {
	// Owners returns the addresses of the clients, by image. With an error it returns those that it has found.
	Owners(ctx context.Context, images []string) (map[string][]string, error)
	Blocklist(ctx context.Context, addresses []string) error
	// CutOffMachine blocklists the clients at the addresses that have the lock of a VM's disk in one of the pools. It
	// returns them by image. It reads no lock after ctx is done.
	CutOffMachine(ctx context.Context, pools []string, at []netip.Addr) (map[string][]string, error)
}

// Restarter restarts the virtual machines of one run of a front-end.
type Restarter struct {
	Node     core.NodeName
	Service  core.ServiceName
	Cluster  Cluster
	Cloud    Cloud
	Machines Machines
	Locks    Locks
	Log      *slog.Logger
	// StorageFencer is nil if storage fences are unavailable.
	StorageFencer StorageFencer
	// Preparer may be nil.
	Preparer *Preparer
	// Files may be nil. A VM with files on its host then waits for that host.
	Files FileCopies

	grant core.Grant
	// started is the wall-clock time at which this run was requested. It is computed once, because cluster time stands still
	// without a leader, so a later result would be too late.
	started    time.Time
	crashWatch crashWatch
	memory
}

// memory is what a Restarter keeps between passes. The next Restarter begins without it, which only repeats work.
type memory struct {
	swept       bool // a pass has searched for hosts that an earlier state of the volume lists as lost
	vms         map[int]*vmRecord
	queries     map[queryKey]*queries
	logins      map[int]loginRecord // by host
	agents      map[int]*agentStart // by host
	busyHosts   map[int]busyHost
	cordons     cordons
	loginChecks map[int]*loginCheck // by host
	fences      map[core.NodeName]*fenceTry
	storage     map[core.NodeName]*storageAttempt
	power       *hoststate.Reader
	fencing     clock.Group
	querying    clock.Group
	running     context.Context // of Run, because queries and requests for a fence outlast their pass
	failure     string          // of the last pass
	selection   selection
	copies      knownCopies
	view        core.View // of the leader, at the start of the pass
	viewAt      core.Time
	busyRest    time.Duration // the pause that the last pass needs if it has returned paceBusy
}

// newMemory returns the memory of a Restarter that has made no pass.
func newMemory() memory {
	return memory{
		vms: map[int]*vmRecord{}, queries: map[queryKey]*queries{}, logins: map[int]loginRecord{},
		agents: map[int]*agentStart{}, fences: map[core.NodeName]*fenceTry{}, storage: map[core.NodeName]*storageAttempt{},
		busyHosts: map[int]busyHost{}, cordons: cordons{done: map[core.NodeName]bool{}}, loginChecks: map[int]*loginCheck{},
	}
}

const (
	// tick is how often a Restarter checks the local state of its node, which needs no remote call.
	tick = 250 * time.Millisecond
	// The times between two passes. They grow with the time that a pass takes.
	quickPause   = 25 * time.Millisecond // a report is on its way, within quickFor after the loss
	quickFor     = 15 * time.Second
	busyPause    = 100 * time.Millisecond // a command is about to have its effect
	watchPause   = time.Second            // something outside has to change first
	restingPause = 10 * time.Second       // that has lasted for watchFor
	watchFor     = 2 * time.Minute
	// passTimeout limits one pass.
	passTimeout = 2 * time.Minute
)

// pace is how soon the next pass is needed.
type pace int

const (
	paceNone pace = iota // when State or the heartbeats change
	paceWatch
	paceBusy
)

// Run works until ctx is canceled, or until the current run of the front-end on this node stops.
func (r *Restarter) Run(ctx context.Context) {
	state, _ := r.Cluster.Watch()
	if g := state.Services[r.Service].Grant; g != nil {
		r.grant = *g
	}
	r.started = clock.Now(ctx).Add(-r.Cluster.Now().Sub(StartOrdered(state, r.Service)))
	r.memory = newMemory()
	defer r.querying.Wait()
	defer r.fencing.Wait()
	ctx, cancel := clock.WithCancel(ctx)
	defer cancel()
	r.running = ctx
	defer r.powerReader().Start(ctx)()
	watching, stopWatching := clock.WithCancel(ctx)
	defer clock.Go(watching, r.watchCrashes)()
	defer clock.Go(watching, r.watchLateStarts)()
	defer stopWatching()
	var seen string
	var news, next time.Time // of the last change; of the next pass, zero: none
	for {
		state, changed := r.Cluster.Watch()
		if !r.holds(&state) {
			return
		}
		now := clock.Now(ctx)
		if facts := r.localFacts(&state) + r.power.Facts(&state); facts != seen {
			seen = facts
			news, next = now, now
			r.selection.needsAll = false
		}
		if !next.IsZero() && !now.Before(next) {
			next = r.timedPass(ctx, news)
			continue
		}
		wait := tick
		if !next.IsZero() {
			wait = min(wait, next.Sub(now))
		}
		if _, err := clock.Wait(ctx, wait, changed, r.power.Changed()); err != nil {
			return
		}
	}
}

// powerReader returns the reader that classifies the machines. It keeps its BMC readings between passes.
func (r *Restarter) powerReader() *hoststate.Reader {
	if r.power == nil {
		isOff := func(ctx context.Context, name core.NodeName) (bool, error) { return r.Machines.IsOff(ctx, name) }
		r.power = &hoststate.Reader{Cluster: r.Cluster, IsOff: isOff, Log: r.Log}
	}
	return r.power
}

// holds reports whether the run of the front-end continues, and keepone is configured to restart its virtual machines.
func (r *Restarter) holds(s *core.State) bool {
	g := s.Services[r.Service].Grant
	if !IsNeeded(s, r.Service) || g == nil {
		return false
	}
	isSameRun := g.Node == r.Node && g.Epoch == r.grant.Epoch && g.Run == r.grant.Run
	return isSameRun && g.Phase == core.PhaseRunning
}

// timedPass runs a pass, and returns when the next one is due, or zero if none is.
func (r *Restarter) timedPass(ctx context.Context, news time.Time) time.Time {
	began := clock.Now(ctx)
	r.busyRest = quickPause // if the pass does not read OpenNebula
	bounded, cancel := clock.WithTimeout(ctx, passTimeout)
	next, err := r.pass(bounded)
	cancel()
	r.logFailure(ctx, err)
	if err != nil {
		next = paceWatch
	}
	now := clock.Now(ctx)
	switch took := now.Sub(began); {
	case next == paceNone:
		return time.Time{}
	case now.Sub(news) > watchFor && next == paceWatch:
		return now.Add(max(restingPause, restFactor*took))
	case now.Sub(news) > watchFor:
		return now.Add(max(watchPause, took))
	case next == paceWatch:
		return now.Add(watchPause)
	case now.Sub(news) > quickFor:
		return now.Add(max(busyPause, r.busyRest))
	}
	return now.Add(r.busyRest)
}

const restFactor = 4

// logFailure logs once that passes fail, until the cause is another one.
func (r *Restarter) logFailure(ctx context.Context, err error) {
	text := ""
	if err != nil && ctx.Err() == nil {
		text = err.Error()
	}
	if text != r.failure && text != "" {
		r.Log.Warn("can't restart the virtual machines of lost hosts now", "service", string(r.Service), "err", err)
	}
	r.failure = text
}

// localFacts returns a string that changes whenever a pass may be needed.
func (r *Restarter) localFacts(s *core.State) string {
	var text strings.Builder
	fmt.Fprint(&text, s.Maintenance.On, s.Services[r.Service].TurnedBack, s.Document.Version)
	key := string(r.Service)
	fmt.Fprint(&text, " ", s.Rows(opennebula.UnconfirmedVMs.Name)[key].Version, s.Rows(opennebula.UnlockedVMs.Name)[key].Version)
	fmt.Fprint(&text, " ", s.Rows(opennebula.StoppedVMs.Name)[key].Version, " ", r.crashWatch.version())
	for _, name := range s.NodeNames() {
		fmt.Fprint(&text, " ", s.Nodes[name].State, s.Nodes[name].Standby, s.Machines[name].LastDown())
	}
	guards := s.Rows(opennebula.Guards.Name)
	if len(guards) == 0 {
		return text.String()
	}
	view := r.Cluster.OwnView(*s)
	for _, host := range s.Spec.Hosts {
		if row, has := guards[string(host.Name)]; has {
			fmt.Fprint(&text, " ", row.Version, view.Hosts[host.Name].Live, view.Hosts[host.Name].BootID, s.Machines[host.Name].Proof.At)
		}
	}
	return text.String()
}

// StartOrdered returns when the start of a service's current run was requested. OpenNebula starts after that.
func StartOrdered(state core.State, service core.ServiceName) core.Time {
	g := state.Services[service].Grant
	if g == nil {
		return state.Now
	}
	for _, e := range slices.Backward(state.History) {
		if precedesRun(e.Kind, g) && e.Service == service && e.Epoch == g.Epoch {
			return e.At
		}
	}
	return g.Times.Granted
}

// precedesRun reports whether the current run of a grant began after every event of that kind. Pacemaker starts the
// container again within one grant, and that start has no event.
func precedesRun(kind core.EventKind, g *core.Grant) bool {
	switch kind {
	case core.EventGrant, core.EventRestart, core.EventPromoted:
		return true
	case core.EventFailed:
		// Pacemaker's start may overtake the report of its stop. Without Pacemaker, a failed run may resume.
		return g.Staged && g.Phase != core.PhaseFailed
	}
	return false
}
