package hoststate

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

const (
	// The BMC of a silent host is read every silentPause for quickFor, and then every readAgain.
	silentPause = time.Second
	quickFor    = 2 * time.Minute
	// wantedFor is how long a BMC is still read after the last question about its machine. A machine may stay off
	// for months.
	wantedFor = 30 * time.Second
	// maxTimeSlip is how far cluster time may fall behind this node's clock between two queries.
	maxTimeSlip = time.Second
)

// Cluster is keepone's cluster, as a Reader needs it.
type Cluster interface {
	table.Cluster
	Now() core.Time
	// OwnView returns what this node sees. It does not wait.
	OwnView(core.State) core.View
}

// Reader classifies all machines. It reads BMCs in the background, so a slow one delays only the VMs of its own
// machine. Without Start it reads none, and a proof counts only while it is new.
type Reader struct {
	Cluster Cluster
	IsOff   IsOff
	Log     *slog.Logger

	running context.Context // of Start
	polling clock.Group
	changed chan struct{} // signaled when changes has grown; its capacity is 1

	mu      sync.Mutex
	polls   map[core.NodeName]*poll
	changes int // readings that may have changed a classification
	// timeOrigin is this node's clock at cluster time 0, as of the last query. timeBase counts its jumps.
	timeOrigin time.Time
	timeBase   int
}

// poll is the repeated reading of one BMC. The Reader's mutex guards the fields after stop.
type poll struct {
	about subject
	stop  context.CancelFunc

	active bool
	wanted core.Time // when its machine was last queried
	last   reading
}

// subject is the situation that readings are about. They say nothing about a later one.
type subject struct {
	state State
	down  core.Time
}

// Start lets the Reader read BMCs until stop is called. stop waits for the readings to finish.
func (r *Reader) Start(ctx context.Context) (stop func()) {
	ctx, cancel := clock.WithCancel(ctx)
	r.running = ctx
	r.changed = make(chan struct{}, 1)
	r.polls = map[core.NodeName]*poll{}
	return func() {
		cancel()
		r.polling.Wait()
	}
}

// Changed returns a channel that receives a value when a reading has changed Facts.
func (r *Reader) Changed() <-chan struct{} { return r.changed }

// Facts returns a string that changes with the readings, the storage fences, the refuted proofs, and the heartbeats of nodes
// with such a proof. The node states in State contain none of these.
func (r *Reader) Facts(s *core.State) string {
	var text strings.Builder
	r.mu.Lock()
	fmt.Fprint(&text, " ", r.changes)
	r.mu.Unlock()
	fences := s.Rows(opennebula.StorageFences.Name)
	for _, key := range slices.Sorted(maps.Keys(fences)) {
		fmt.Fprint(&text, " ", fences[key].Version)
	}
	refuted := s.Rows(core.TableRefutedProofs)
	for _, key := range slices.Sorted(maps.Keys(refuted)) {
		fmt.Fprint(&text, " ", refuted[key].Version)
		if name := core.NodeName(key); s.Nodes[name].State == core.NodeFenced {
			fmt.Fprint(&text, r.Cluster.OwnView(*s).Nodes[name].Live)
		}
	}
	return text.String()
}

// Machines returns the nodes that may run virtual machines, and then the hosts with a guard. v is a leader's view. It
// waits for no BMC.
func (r *Reader) Machines(ctx context.Context, s *core.State, v core.View) []Machine {
	timeBase := r.currentTimeBase()
	classify := func(m Machine) Machine {
		m.timeBase = timeBase
		m = r.withReading(m.withRealAge(s, r.Cluster.Now(), clock.Now(ctx)))
		return m.withStorageFence(opennebula.StorageFenceOf(s, m.Name))
	}
	var all []Machine
	for _, name := range s.NodeNames() {
		if spec := s.Spec.Node(name); spec != nil && !spec.Witness {
			all = append(all, classify(OfNode(s, v, name, r.Cluster.Now())))
		}
	}
	v.Hosts = newestHostViews(r.Cluster.OwnView(*s).Hosts, v.Hosts)
	for _, host := range s.Spec.Hosts {
		guard, hasGuard := GuardOf(s, host.Name)
		if !hasGuard {
			continue
		}
		if seen := v.Hosts[host.Name]; seen.Live == core.LiveOnline && seen.BootID != guard.Boot {
			r.noteBoot(ctx, host.Name, seen.BootID) // the next call sees it
		}
		all = append(all, classify(ofGuardedHost(s, v, host.Name, guard, r.Cluster.Now())))
	}
	return all
}

// newestHostViews returns, for each host, the view of the node that received its latest heartbeat.
func newestHostViews(own, leader map[core.NodeName]core.HostView) map[core.NodeName]core.HostView {
	all := maps.Clone(own)
	for name, seen := range own {
		other, has := leader[name]
		heardLater := has && (other.Live == core.LiveOnline || other.Silent < seen.Silent)
		if seen.Live != core.LiveOnline && heardLater {
			all[name] = other
		}
	}
	return all
}

// StillOff reports whether a machine that Machines has returned as Off still counts as off (I3).
func (r *Reader) StillOff(m Machine) bool {
	if m.timeBase != r.currentTimeBase() {
		return false
	}
	s, _ := r.Cluster.Watch()
	if m.IsCutOff() {
		return m.isStillCutOff(&s)
	}
	return s.Refutation(core.View{}, m.Name) == core.NotRefuted && r.withReading(m).State == Off
}

// currentTimeBase returns a number that changes when this node adopts the earlier cluster time of a new leader. The
// readings from before would seem newer than they are, so they are repeated (I3).
func (r *Reader) currentTimeBase() int {
	if r.running == nil {
		return 0
	}
	origin := clock.Now(r.running).Add(-r.Cluster.Now().Sub(0))
	r.mu.Lock()
	defer r.mu.Unlock()
	wasSetBack := !r.timeOrigin.IsZero() && origin.Sub(r.timeOrigin) > maxTimeSlip
	r.timeOrigin = origin
	if !wasSetBack {
		return r.timeBase
	}
	for _, name := range slices.Sorted(maps.Keys(r.polls)) {
		old := r.polls[name]
		old.stop()
		r.polls[name] = &poll{about: old.about, stop: old.stop, last: reading{switchedOn: old.last.switchedOn}}
	}
	r.timeBase++
	return r.timeBase
}

// withReading returns the classification with the newest reading. It starts or stops the poll of the machine's BMC.
func (r *Reader) withReading(m Machine) Machine {
	now := r.Cluster.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	p, about := r.polls[m.Name], subject{state: m.State, down: m.Down}
	if p != nil && p.about != about {
		p.stop()
		delete(r.polls, m.Name)
		p = nil
	}
	if !m.needsReading() {
		return m
	}
	if r.running == nil {
		return m.with(reading{}, now)
	}
	if p == nil {
		p = &poll{about: about}
		r.polls[m.Name] = p
	}
	p.wanted = now
	if !p.active {
		r.startPoll(p, m)
	}
	return m.with(p.last, now)
}

// startPoll is called with the mutex held.
func (r *Reader) startPoll(p *poll, m Machine) {
	if m.State == Silent {
		p.last = reading{} // the host may have sent a heartbeat since
	}
	ctx, cancel := clock.WithCancel(r.running)
	p.active, p.stop = true, cancel
	first := p.last
	r.polling.Go(ctx, func(ctx context.Context) {
		defer cancel()
		r.poll(ctx, p, m, first)
	})
}

// poll reads a BMC until its machine is no longer queried, or ctx is canceled.
func (r *Reader) poll(ctx context.Context, p *poll, m Machine, last reading) {
	began := r.Cluster.Now()
	due := max(m.OffAt, last.at).Add(readAgain)
	if m.State == Silent {
		due = began
	}
	for clock.Pause(ctx, max(0, due.Sub(r.Cluster.Now()))) == nil && r.isWanted(p) {
		if m.State == Silent && r.isBeingFenced(m.Name) {
			due = r.Cluster.Now().Add(silentPause)
			continue
		}
		last = last.read(ctx, r.IsOff, m.Name, r.Cluster.Now)
		if ctx.Err() != nil {
			return // the BMC has not failed
		}
		r.keep(p, m, last)
		due = last.at.Add(readAgain)
		if m.State == Silent && last.at.Sub(began) < quickFor {
			due = r.Cluster.Now().Add(silentPause)
		}
	}
}

// isWanted reports whether a poll goes on. If it does not, the next question about its machine starts it again.
func (r *Reader) isWanted(p *poll) bool {
	now := r.Cluster.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	p.active = now.Sub(p.wanted) < wantedFor
	return p.active
}

// isBeingFenced reports whether an attempt to fence a host is under way. A fence device takes one call at a time, and a
// slow one needs all of the attempt's time.
func (r *Reader) isBeingFenced(name core.NodeName) bool {
	s, _ := r.Cluster.Watch()
	return slices.ContainsFunc(s.Fences, func(f core.Fence) bool { return f.Node == name && f.State == core.FenceRequested })
}

// keep stores a reading, and announces it if it changes the classification.
func (r *Reader) keep(p *poll, m Machine, next reading) {
	now := r.Cluster.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	was, is := m.with(p.last, now), m.with(next, now)
	p.last = next
	// The text of a failure may differ each time.
	sameBMC := was.BMC.On == is.BMC.On && was.BMC.Off == is.BMC.Off && (was.BMC.Failure == "") == (is.BMC.Failure == "")
	if was.State == is.State && sameBMC {
		return
	}
	r.changes++
	select {
	case r.changed <- struct{}{}:
	default:
	}
}

// noteBoot stores the new boot ID from a host's heartbeats.
func (r *Reader) noteBoot(ctx context.Context, name core.NodeName, boot core.BootID) {
	_, err := table.Commit(ctx, r.Cluster, func(s *core.State) (core.Command, error) {
		row, has := opennebula.Guards.Get(s, string(name))
		if !has || row.Value.Boot == boot {
			return nil, nil
		}
		return opennebula.Guards.Put(s, string(name), opennebula.Guard{Boot: boot, Booted: r.Cluster.Now()})
	})
	if err != nil {
		r.Log.Warn("store the boot ID of a host", "host", string(name), "err", err)
	}
}
