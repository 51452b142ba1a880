// Package replica keeps the same State on every member. It is the only package that uses Raft. A
// command is committed by a majority of voters, and applied by all members in the same order. The
// package does not decide about services. It reports who leads, and returns Unknown if it can't
// know the outcome of a proposal.
package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Errors of this package. Propose returns them with an Outcome.
var (
	ErrDisk         = errors.New("the disk failed; this node has left the Raft group until keeponed is restarted")
	ErrHalt         = errors.New("this version can't apply a committed command; install the version of the other nodes")
	ErrNotLeader    = errors.New("this node is not the leader")
	ErrNoQuorum     = errors.New("no quorum responded")
	ErrRefused      = errors.New("refused")
	ErrUnknown      = errors.New("outcome unknown: the leader was lost before it responded")
	ErrBootstrapped = errors.New("this node has a log of its cluster already")
	ErrStopped      = errors.New("the replica was stopped")
)

// Stream provides Raft's connections, see rpc.Stream.
type Stream interface {
	// Accept also returns the member that has connected. The sender must use that name.
	Accept() (net.Conn, core.NodeName, error)
	Close() error
	Dial(ctx context.Context, node core.NodeName) (net.Conn, error)
}

// Caller sends requests to other nodes, see rpc.Node. If an error has a method NotSent() bool that
// returns true, the request had no effect. After any other error it may have had one.
type Caller interface {
	Call(ctx context.Context, node core.NodeName, method string, req, resp any) error
}

// Options configure a replica.
type Options struct {
	Self        core.NodeName
	Incarnation string // of this disk
	DataDir     string // contains raft/
	Stream      Stream // closed by Stop
	Caller      Caller // forwards proposals to MethodPropose on the leader
	// heartbeat timeout, election timeout and leader's lease, see core.Timing.RaftElection
	ElectionTimeout time.Duration
	Logger          *slog.Logger
	// called after each applied entry, in order; must not block; may be nil
	OnApply func(core.State)
	// returns an error if by may not propose c; called for forwarded proposals
	Authorize func(by core.NodeName, c core.Command) error
	// returns an error if the leader must not commit c; may be nil
	CheckOnLeader func(c core.Command) error
	Clock         func() boottime.Time // nil: boottime.Now
	// for tests
	disk func(dir string) (raft.LogStore, raft.StableStore, raft.SnapshotStore, func() error, error)
}

// isComplete reports whether the options that have no default are set.
func (o Options) isComplete() bool {
	if o.Self == "" || o.Incarnation == "" {
		return false
	}
	return o.Stream != nil && o.Logger != nil && o.ElectionTimeout > 0
}

// Replica is this node's member of the Raft group. Its methods may be called concurrently, also
// after Stop.
type Replica struct {
	opts  Options
	id    raft.ServerID
	raft  *raft.Raft
	trans *transport
	disk  *guardedDisk
	fsm   *fsm

	stable        raft.StableStore // for HandleProbeDisk
	probing       atomic.Bool
	lastVoteWrite atomic.Int64 // a time.Duration, see noteVoteWrite
	campaign      atomic.Int64 // a time.Duration, see campaignTime

	lease          time.Duration // of a leader; fixed at the start
	election       atomic.Int64  // a time.Duration
	idle           atomic.Bool   // see SetIdle
	heartbeat      *time.Timer   // see sendIdleHeartbeats
	timeoutChanged chan struct{} // capacity 1
	reloading      sync.Mutex    // of setHeartbeatInterval
	expectsWrites  atomic.Bool   // see prepareWrite
	writesOver     *time.Timer   // resets expectsWrites

	lead      leadership
	passed    atomic.Uint64 // newest term whose barrier this node has passed as the leader
	quorum    quorum
	committed chan struct{} // see notifyFollowers
	newLeader chan struct{} // capacity 1, see LeaderChanged
	fatal     chan error    // capacity 1

	failed    chan struct{} // closed after the first fatal error
	failOnce  sync.Once
	stopping  chan struct{}
	stopOnce  sync.Once
	closeDisk func() error
	wait      sync.WaitGroup
	closed    atomic.Bool
}

// New opens the log in DataDir and starts Raft. A node without a log is passive until Bootstrap
// makes it the first member of a cluster, or the leader of a cluster adds it. Stop shuts it down.
// New returns ErrDisk for a member that has lost its log.
func New(opts Options) (*Replica, error) {
	if !opts.isComplete() {
		return nil, errors.New("start replica: an option is missing")
	}
	if opts.Clock == nil {
		opts.Clock = boottime.Now
	}
	if opts.disk == nil {
		opts.disk = openDisk
	}
	r := &Replica{
		lease: opts.ElectionTimeout,
		opts:  opts, id: serverID(opts.Self, opts.Incarnation), fsm: newFSM(opts),
		timeoutChanged: make(chan struct{}, 1), heartbeat: time.NewTimer(time.Hour), writesOver: time.NewTimer(time.Hour),
		committed: make(chan struct{}, 1), newLeader: make(chan struct{}, 1), fatal: make(chan error, 1),
		failed: make(chan struct{}), stopping: make(chan struct{}),
	}
	r.election.Store(int64(opts.ElectionTimeout))
	r.expectsWrites.Store(true)
	r.fsm.fail = r.fail
	r.fsm.failed = r.failed
	r.disk = &guardedDisk{
		dir: opts.DataDir, log: opts.Logger.With("node", string(opts.Self)), fail: r.fail, failed: r.failed,
		slowAfter: r.busyHeartbeat(), whileSlow: r.watchSlowWrite, wroteVote: r.noteVoteWrite,
		yieldedChanged: make(chan struct{}, 1),
	}
	logs, stable, snaps, closeDisk, err := opts.disk(filepath.Join(opts.DataDir, "raft"))
	if err != nil {
		return nil, fmt.Errorf("start replica: %w", err)
	}
	if err := r.checkLogIsKept(stable); err != nil {
		return nil, errors.Join(fmt.Errorf("start replica: %w", err), closeDisk())
	}
	r.closeDisk = closeDisk
	r.stable = stable
	logger := newLogger(opts.Logger)
	r.trans = newTransport(opts, r.id, r.disk, logger, r.notifyCommitted)
	r.trans.campaign = r.campaignTime
	notify := make(chan bool, 16)
	if err := r.startRaft(logs, stable, snaps, notify); err != nil {
		return nil, errors.Join(fmt.Errorf("start replica: %w", err), r.trans.Close(), closeDisk())
	}
	r.fsm.started.Store(true)
	r.wait.Add(5)
	go r.announceLeaders(r.observeLeaders())
	go r.sendIdleHeartbeats()
	go r.watchLeadership(notify)
	go r.notifyFollowers()
	go r.shutdownOnFailure()
	if err := writeLogMarker(opts.DataDir); err != nil {
		return nil, errors.Join(fmt.Errorf("start replica: %w", err), r.Stop())
	}
	return r, nil
}

// cachedLogs is how many of the newest entries are kept in memory. Each idle heartbeat reads the
// last one.
const cachedLogs = 64

// startRaft starts Raft on a goroutine of its own, because guardedDisk may end that goroutine.
func (r *Replica) startRaft(logs raft.LogStore, stable raft.StableStore, snaps raft.SnapshotStore, notify chan<- bool) error {
	started := make(chan error, 1)
	go func() {
		err := ErrDisk // returned if guardedDisk terminates the goroutine
		defer func() {
			// Raft panics if the log lacks the entries after the snapshot
			if p := recover(); p != nil {
				err = damagedError("read log", fmt.Errorf("%v", p))
			}
			started <- err
		}()
		// fails only for a size below 1
		cached, _ := raft.NewLogCache(cachedLogs, &guardedLogs{logs, r.disk})
		r.raft, err = raft.NewRaft(r.config(notify), r.fsm,
			cached, &guardedStable{stable, r.disk}, &guardedSnapshots{snaps, r.disk, &r.fsm.started}, r.trans)
	}()
	err := <-started
	if err == nil {
		return nil
	}
	select {
	case fatal := <-r.fatal:
		return fatal
	default:
		return cmp.Or(r.fsm.unreadable, err) // the cause of err
	}
}

// config returns the configuration of Raft. The leader's lease may be as long as the election
// timeout, because safety relies on VerifyQuorum instead. A shorter lease would cost leadership
// when a link fails.
func (r *Replica) config(notify chan<- bool) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = r.id
	c.HeartbeatTimeout = r.opts.ElectionTimeout
	c.ElectionTimeout = r.opts.ElectionTimeout
	c.LeaderLeaseTimeout = r.opts.ElectionTimeout
	// notifyFollowers sends commits at once, also to a follower that is back
	c.CommitTimeout = 10 * r.opts.ElectionTimeout
	c.SnapshotThreshold = 1024
	c.SnapshotInterval = time.Minute
	c.TrailingLogs = 1024 // a node that was away for some time needs no snapshot
	c.ShutdownOnRemove = false
	c.NotifyCh = notify
	c.Logger = newLogger(r.opts.Logger)
	c.NoLegacyTelemetry = true
	return c
}

// Stop stops Raft and waits until its goroutines have ended. Leadership contexts end. A leader
// should call TransferLeadership first. Stop may be called more than once.
func (r *Replica) Stop() error {
	r.stopOnce.Do(func() { close(r.stopping) })
	r.lead.stop()
	err := withTimeout("stop Raft", r.raft.Shutdown().Error)
	r.wait.Wait()
	if r.closed.CompareAndSwap(false, true) {
		err = errors.Join(err, r.trans.Close(), withTimeout("close log", r.closeDisk))
	}
	if err != nil {
		return fmt.Errorf("stop replica: %w", err)
	}
	return nil
}

// closeTimeout limits the wait for a disk that hangs, or for the log's library, which keeps its
// lock if it panics at a damaged page. Both could block the end of the daemon. Raft has stopped by
// then, so a short time is enough. Twice this time is within systemd's limit of 20 s.
const closeTimeout = 5 * time.Second

func withTimeout(what string, f func() error) error {
	ended := make(chan error, 1)
	go func() { ended <- f() }()
	select {
	case err := <-ended:
		return err
	case <-time.After(closeTimeout):
		return fmt.Errorf("%s: timed out after %s; it stops when the process exits", what, closeTimeout)
	}
}

// fail ends this node's part in the Raft group, once. It does not lead, vote or acknowledge any
// more.
func (r *Replica) fail(err error) {
	r.failOnce.Do(func() {
		r.fatal <- err
		close(r.failed)
		r.lead.stop()
	})
}

func (r *Replica) shutdownOnFailure() {
	defer r.wait.Done()
	select {
	case <-r.failed:
		r.raft.Shutdown()
		r.trans.Close() // peers then get an error at once instead of a timeout
	case <-r.stopping:
	}
}

// Fatal returns a channel with the error after which the daemon must exit: ErrDisk or ErrHalt. By
// then the node does not lead or vote any more. Everything that it acknowledged is on disk.
func (r *Replica) Fatal() <-chan error { return r.fatal }

// State returns the State that this node has applied. It may be older than the leader's.
func (r *Replica) State() core.State { return r.fsm.view.Load().state }

// Watch returns the State and a channel that is closed when there is a newer one. Callers then call
// Watch again. They miss no change, but may see several changes as one.
func (r *Replica) Watch() (core.State, <-chan struct{}) {
	v := r.fsm.view.Load()
	return v.state, v.changed
}

// Now returns cluster time as this node knows it: that of the last applied entry plus the time
// since then. It may be late, never early.
func (r *Replica) Now() core.Time {
	v := r.fsm.view.Load()
	if v.at == 0 {
		return v.state.Now
	}
	return v.state.Now.Add(max(0, r.opts.Clock().Sub(v.at)))
}

// AdvanceTime sets cluster time forward to the time that a leader reported. A node that reads its
// log after a restart does not know how long ago the last entry was committed.
func (r *Replica) AdvanceTime(now core.Time) {
	for {
		v := r.fsm.view.Load()
		at := r.opts.Clock().Add(-now.Sub(v.state.Now))
		if v.at != 0 && at >= v.at {
			return
		}
		ahead := *v
		ahead.at = at
		if r.fsm.view.CompareAndSwap(v, &ahead) {
			return
		}
	}
}

// TimeSetBack returns a channel that has a value when cluster time was set back to that of a snapshot, or of a new
// leader's first entry. Either may have arrived late, so the caller should pass the leader's time to AdvanceTime.
func (r *Replica) TimeSetBack() <-chan struct{} { return r.fsm.timeSetBack }

// Leader returns the name of the leader, or "" if it is unknown.
func (r *Replica) Leader() core.NodeName {
	_, id := r.raft.LeaderWithID()
	return nameOf(id)
}

// Leads reports whether this node believes that it leads. Only VerifyQuorum proves it.
func (r *Replica) Leads() bool { return r.raft.State() == raft.Leader }

// Term returns Raft's current term on this node.
func (r *Replica) Term() uint64 { return r.raft.CurrentTerm() }

// Applied returns the index of the newest command in State, or of the snapshot that it was restored
// from. Raft's own applied index also counts queued entries. After a restart that is the whole log.
func (r *Replica) Applied() uint64 {
	snapshot, _ := strconv.ParseUint(r.raft.Stats()["last_snapshot_index"], 10, 64)
	return max(r.fsm.lastApplied.Load(), snapshot)
}

// Empty reports whether this node has no log yet.
func (r *Replica) Empty() bool { return r.raft.LastIndex() == 0 }

// Bootstrap makes this node the first and only voter of a new cluster. It waits until the node
// leads, and commits the initial commands in order. It returns ErrBootstrapped if there is a log
// already.
func (r *Replica) Bootstrap(ctx context.Context, initial ...core.Command) error {
	err := r.raft.BootstrapCluster(raft.Configuration{Servers: []raft.Server{
		{ID: r.id, Address: raft.ServerAddress(r.opts.Self), Suffrage: raft.Voter},
	}}).Error()
	if errors.Is(err, raft.ErrCantBootstrap) {
		return fmt.Errorf("bootstrap cluster: %w", ErrBootstrapped)
	}
	if err != nil {
		return fmt.Errorf("bootstrap cluster: %w", err)
	}
	for _, c := range initial {
		if _, err := r.Propose(ctx, c); err != nil {
			return fmt.Errorf("bootstrap cluster: %w", err)
		}
	}
	return nil
}

// newLogger returns a logger that passes Raft's lines on with a lower level. keepone logs the
// important events itself. Raft's errors become information, everything else is for debugging.
func newLogger(log *slog.Logger) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "raft", Level: hclog.Info, Output: io.Discard})
	l.RegisterSink(sink{log})
	return l
}

type sink struct{ log *slog.Logger }

// Accept logs one line.
func (s sink) Accept(_ string, level hclog.Level, msg string, args ...any) {
	to := slog.LevelDebug
	if level >= hclog.Error {
		to = slog.LevelInfo
	}
	if !s.log.Enabled(context.Background(), to) {
		return
	}
	plain := make([]any, len(args))
	for i, a := range args {
		plain[i] = a
		if f, ok := a.(hclog.Format); ok && len(f) > 0 {
			plain[i] = fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)
		}
	}
	s.log.Log(context.Background(), to, "raft: "+msg, plain...)
}
