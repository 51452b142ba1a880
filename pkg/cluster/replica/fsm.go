package replica

import (
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/cluster/wire"
	"github.com/keepone-ha/keepone/pkg/core"
)

// view is a State and the time at which it was applied here. It is never changed, only replaced.
type view struct {
	state   core.State
	index   uint64        // of the log entry; 0 after a restore
	term    uint64        // of the same entry
	at      boottime.Time // 0: never
	changed chan struct{} // closed when there is a newer view
}

// fsm applies committed entries. Raft calls Apply, Restore and Snapshot on one goroutine.
type fsm struct {
	view    atomic.Pointer[view]
	clock   func() boottime.Time
	onApply func(core.State)
	fail    func(error)
	failed  <-chan struct{}

	timeSetBack chan struct{} // see Replica.TimeSetBack

	lastApplied atomic.Uint64 // index of the newest entry that was applied or refused
	started     atomic.Bool   // New has returned
	unreadable  error         // error of a snapshot that could not be restored
}

func newFSM(opts Options) *fsm {
	f := &fsm{clock: opts.Clock, onApply: opts.OnApply, timeSetBack: make(chan struct{}, 1)}
	f.view.Store(&view{changed: make(chan struct{})})
	return f
}

// Apply applies a log entry. It returns nil, or the error with which the command was refused. If
// the entry can't be decoded, this member halts: the others have applied it, and its State would
// differ.
func (f *fsm) Apply(l *raft.Log) any {
	select {
	case <-f.failed:
		return ErrHalt // an earlier entry could not be applied
	default:
	}
	e, err := wire.DecodeEntry(l.Data)
	if err != nil {
		err = fmt.Errorf("apply log entry %d: %w: %w", l.Index, ErrHalt, err)
		f.fail(err)
		return err
	}
	defer f.lastApplied.Store(l.Index) // after the new State is visible
	old := f.view.Load()
	s, err := core.Apply(old.state, e)
	if err != nil {
		return err
	}
	if err := core.CheckLevel(s.Level); err != nil {
		err = fmt.Errorf("apply log entry %d: %w: %w", l.Index, ErrHalt, err)
		f.fail(err)
		return err
	}
	next := &view{state: s, index: l.Index, term: l.Term, at: f.countedFrom(old, s.Now), changed: make(chan struct{})}
	// A leader that has just started continues from the time of the last entry, which may be days old. A node that kept
	// its own time would take every new proof or boot for that old.
	if next.term != old.term && f.clock().Sub(next.at) > maxTimeLead {
		next.at = f.clock()
		defer f.announceTimeSetBack()
	}
	f.set(next)
	return nil
}

// maxTimeLead is how far this node's cluster time may be ahead of the first entry of a new leader. It is more than a commit
// usually takes.
const maxTimeLead = 250 * time.Millisecond

func (f *fsm) announceTimeSetBack() {
	select {
	case f.timeSetBack <- struct{}{}:
	default:
	}
}

// countedFrom returns the local time that corresponds to now, the cluster time of a new State.
// Cluster time does not go back here if an entry arrives late.
func (f *fsm) countedFrom(old *view, now core.Time) boottime.Time {
	at := f.clock()
	if old.at == 0 {
		return at
	}
	passed := at.Sub(old.at)
	// never early, even if this node's clock is the faster one
	known := old.state.Now.Add(passed - passed/core.ClockRate)
	return at.Add(-max(0, known.Sub(now)))
}

func (f *fsm) set(v *view) {
	old := f.view.Swap(v)
	close(old.changed)
	if f.onApply != nil {
		f.onApply(v.state)
	}
}

// Snapshot returns the current State. It needs no copy, because a State is never changed.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) { return snapshot{f.view.Load().state}, nil }

// Restore replaces the State by that of a snapshot.
func (f *fsm) Restore(r io.ReadCloser) error {
	defer r.Close()
	data, err := io.ReadAll(io.LimitReader(r, wire.MaxSnapshot+1))
	if err != nil {
		return fmt.Errorf("read snapshot: %w", err)
	}
	s, err := wire.DecodeSnapshot(data)
	if err == nil {
		err = core.CheckLevel(s.Level)
	}
	if err != nil {
		err = fmt.Errorf("%w: %w", ErrHalt, err)
		if f.started.Load() {
			f.fail(err) // the leader sent it: a newer version wrote it
		} else {
			f.unreadable = err // Raft may find an older snapshot that can be read
		}
		return err
	}
	f.set(&view{state: s, at: f.clock(), changed: make(chan struct{})})
	f.announceTimeSetBack()
	return nil
}

type snapshot struct{ state core.State }

// Persist writes the snapshot. The sink syncs it to disk when it is closed.
func (s snapshot) Persist(sink raft.SnapshotSink) error {
	data, err := wire.EncodeSnapshot(s.state)
	if err == nil {
		_, err = sink.Write(data)
	}
	if err != nil {
		sink.Cancel()
		return fmt.Errorf("write snapshot: %w", err)
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot.
func (snapshot) Release() {}
