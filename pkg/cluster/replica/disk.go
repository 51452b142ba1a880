package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
)

// guardedDisk watches the writes to Raft's log. After the first failed write, this node leaves the
// Raft group until keeponed is restarted. After a failed fsync it is unknown what is on disk, so
// that nothing may be retried before the log was opened again.
//
// Raft panics if it can't store its term. guardedDisk terminates that goroutine instead. The deferred
// responses of Raft are then negative, and the daemon can report a clear error. After any other
// failed write, Raft acknowledges nothing.
//
// It also detects a write that hangs. Raft's main loop waits for the write, but a leader's
// heartbeats continue. They would prevent another leader for as long as the disk hangs.
type guardedDisk struct {
	dir       string
	log       *slog.Logger
	fail      func(error)
	failed    <-chan struct{}
	slowAfter time.Duration // a write that takes longer is slow
	// whileSlow runs during each slow write. Its context is cancelled when the write finishes.
	whileSlow func(ctx context.Context, began time.Time)
	wroteVote func(took time.Duration) // called after each write of a term or a vote

	writing atomic.Int32 // number of writes in progress
	slow    atomic.Int32 // those that are slow
	hanging atomic.Int32 // those for which this node lets the others elect a leader
	// another node may lead now; this node does not lead until Raft has noticed
	yielded        atomic.Bool
	yieldedChanged chan struct{} // signals a change of yielded; capacity 1
}

// writeTimeout is when a hanging write counts as failed. A disk that was only reset is back
// earlier, because the kernel gives a command 30 s. This node must leave the group then: as a
// follower it would look healthy, and could get a grant without applying it.
const writeTimeout = time.Minute

// mustStaySilent reports whether this node must not send heartbeats, so that another node can lead.
func (g *guardedDisk) mustStaySilent() bool { return g.hanging.Load() > 0 || g.yielded.Load() }

// write runs a write that Raft's main loop waits for. It returns ErrDisk if an earlier write has
// failed.
func (g *guardedDisk) write(what string, f func() error) error {
	return g.unlessFailed(what, func() error { return g.runTimed(what, f) })
}

// writeBeside runs a write that a leader's main loop does not wait for, such as one to a snapshot.
func (g *guardedDisk) writeBeside(what string, f func() error) error {
	return g.unlessFailed(what, func() error {
		defer g.failAfterTimeout(what).Stop()
		return recoverPanic(f)
	})
}

// failAfterTimeout reports the write as failed after writeTimeout, unless the returned timer is
// stopped.
func (g *guardedDisk) failAfterTimeout(what string) *time.Timer {
	return time.AfterFunc(writeTimeout, func() {
		g.fail(fmt.Errorf("%s: %w: not finished within %s", what, ErrDisk, writeTimeout))
	})
}

func (g *guardedDisk) unlessFailed(what string, f func() error) error {
	select {
	case <-g.failed:
		return fmt.Errorf("%s: %w", what, ErrDisk)
	default:
	}
	err := f()
	if err != nil {
		err = fmt.Errorf("%s: %w: %w", what, ErrDisk, err)
		g.fail(err)
	}
	return err
}

// runTimed runs a write, and whileSlow beside it if it is slow.
func (g *guardedDisk) runTimed(what string, f func() error) error {
	g.writing.Add(1)
	defer g.writing.Add(-1)
	ctx, finish := context.WithCancel(context.Background())
	defer finish()
	began := time.Now()
	watch := time.AfterFunc(g.slowAfter, func() {
		g.slow.Add(1)
		defer g.slow.Add(-1)
		g.whileSlow(ctx, began)
	})
	defer watch.Stop()
	defer g.failAfterTimeout(what).Stop()
	return recoverPanic(f)
}

// yield ends this node's leadership until Raft has noticed that it is over.
func (g *guardedDisk) yield(waited time.Duration) {
	if !g.yielded.Swap(true) {
		g.signalYielded() // before the log message, which may go to the same disk
		g.log.Warn(fmt.Sprintf("the disk under %s has not finished a write for %s: this node can't lead until it does",
			g.dir, waited.Round(100*time.Millisecond)))
	}
}

// clearYielded allows this node to lead again, after Raft has made it a follower.
func (g *guardedDisk) clearYielded() {
	if g.yielded.Swap(false) {
		g.log.Info(fmt.Sprintf("the disk under %s was too slow for a leader: this node is a follower now", g.dir))
	}
}

func (g *guardedDisk) signalYielded() {
	select {
	case g.yieldedChanged <- struct{}{}:
	default:
	}
}

// recoverPanic runs f, which accesses the log, and returns a panic as an error. The log is mapped
// into memory: a page that can't be read causes a fault, and the library panics at a damaged page.
func recoverPanic(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("a page of the log can't be read or is damaged: %v", p)
		}
	}()
	return f()
}

// read reads from the log. It returns ErrKeyNotFound unchanged, because Raft recognises it by its
// text.
func read[T any](g *guardedDisk, what string, f func() (T, error)) (value T, err error) {
	err = recoverPanic(func() (err error) {
		value, err = f()
		return err
	})
	if err != nil && err.Error() != raftboltdb.ErrKeyNotFound.Error() {
		err = fmt.Errorf("%s: %w: %w", what, ErrDisk, err)
		g.fail(err) // Raft passes on only the error's text
	}
	return value, err
}

type guardedLogs struct {
	raft.LogStore
	guard *guardedDisk
}

// GetLog terminates the calling goroutine if the log can't be read, where Raft would panic. An entry that
// does not exist is a normal error.
func (s *guardedLogs) GetLog(index uint64, l *raft.Log) error {
	err := recoverPanic(func() error { return s.LogStore.GetLog(index, l) })
	if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
		s.guard.fail(fmt.Errorf("read log entry %d: %w: %w", index, ErrDisk, err))
		runtime.Goexit()
	}
	return err
}

func (s *guardedLogs) FirstIndex() (uint64, error) {
	return read(s.guard, "read first index", s.LogStore.FirstIndex)
}

func (s *guardedLogs) LastIndex() (uint64, error) {
	return read(s.guard, "read last index", s.LogStore.LastIndex)
}

func (s *guardedLogs) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

func (s *guardedLogs) StoreLogs(l []*raft.Log) error {
	return s.guard.write("write log", func() error { return s.LogStore.StoreLogs(l) })
}

func (s *guardedLogs) DeleteRange(lo, hi uint64) error {
	return s.guard.write("truncate log", func() error { return s.LogStore.DeleteRange(lo, hi) })
}

type guardedStable struct {
	raft.StableStore
	guard *guardedDisk
}

func (s *guardedStable) Get(key []byte) ([]byte, error) {
	return read(s.guard, "read "+string(key), func() ([]byte, error) { return s.StableStore.Get(key) })
}

func (s *guardedStable) GetUint64(key []byte) (uint64, error) {
	return read(s.guard, "read "+string(key), func() (uint64, error) { return s.StableStore.GetUint64(key) })
}

func (s *guardedStable) Set(key, value []byte) error {
	return s.write("write vote", func() error { return s.StableStore.Set(key, value) })
}

func (s *guardedStable) SetUint64(key []byte, value uint64) error {
	return s.write("write term", func() error { return s.StableStore.SetUint64(key, value) })
}

func (s *guardedStable) write(what string, f func() error) error {
	began := time.Now()
	err := s.guard.write(what, f)
	s.guard.wroteVote(time.Since(began))
	return s.endOnError(err)
}

// endOnError terminates the calling goroutine after an error. No vote and no term counts that is not on
// disk.
func (s *guardedStable) endOnError(err error) error {
	if err != nil {
		runtime.Goexit()
	}
	return nil
}

type guardedSnapshots struct {
	raft.SnapshotStore
	guard   *guardedDisk
	started *atomic.Bool // Raft is running
}

func (s *guardedSnapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration,
	cindex uint64, t raft.Transport,
) (raft.SnapshotSink, error) {
	var sink raft.SnapshotSink
	err := s.guard.writeBeside("create snapshot", func() (err error) {
		sink, err = s.SnapshotStore.Create(v, index, term, c, cindex, t)
		return err
	})
	if err != nil {
		return nil, err
	}
	return &guardedSink{sink, s.guard}, nil
}

// Open aborts the start if the newest snapshot can't be read. Raft would use an older one. Its log
// could then begin after the snapshot, or the node would vote without entries that it had
// acknowledged.
func (s *guardedSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, content, err := s.SnapshotStore.Open(id)
	if err != nil && !s.started.Load() {
		s.guard.fail(damagedError("open snapshot "+id, err))
		runtime.Goexit()
	}
	return meta, content, err
}

type guardedSink struct {
	raft.SnapshotSink
	guard *guardedDisk
}

func (s *guardedSink) Write(b []byte) (n int, err error) {
	err = s.guard.writeBeside("write snapshot", func() error {
		n, err = s.SnapshotSink.Write(b)
		return err
	})
	return n, err
}

func (s *guardedSink) Close() error {
	return s.guard.writeBeside("finish snapshot", s.SnapshotSink.Close)
}

// openDisk opens the log and the snapshots in dir. Each write is synced before it returns.
func openDisk(dir string) (raft.LogStore, raft.StableStore, raft.SnapshotStore, func() error, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, nil, nil, nil, openError(dir, err)
	}
	var bolt *raftboltdb.BoltStore
	err := recoverPanic(func() (err error) {
		bolt, err = raftboltdb.New(raftboltdb.Options{
			Path: filepath.Join(dir, "raft.db"),
			// races another daemon that uses the file
			BoltOptions:             &bbolt.Options{Timeout: 2 * time.Second},
			MsgpackUseNewTimeFormat: true,
		})
		return err
	})
	if err != nil {
		return nil, nil, nil, nil, openError(filepath.Join(dir, "raft.db"), err)
	}
	snaps, err := raft.NewFileSnapshotStoreWithLogger(dir, 2, newLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		return nil, nil, nil, nil, errors.Join(openError(filepath.Join(dir, "snapshots"), err), bolt.Close())
	}
	// Otherwise a power cut could remove a new log, and leave its logMarker.
	if err := errors.Join(atomicfile.SyncDir(dir), atomicfile.SyncDir(filepath.Dir(dir))); err != nil {
		return nil, nil, nil, nil, errors.Join(openError(dir, err), bolt.Close())
	}
	return bolt, bolt, snaps, bolt.Close, nil
}

// openError returns the error for a log that can't be opened: another process uses it, the disk
// fails, or the file is damaged.
func openError(path string, err error) error {
	var errno syscall.Errno
	switch {
	case errors.Is(err, bolterrors.ErrTimeout):
		return fmt.Errorf("open log %s: %w", path, err)
	case errors.As(err, &errno):
		return fmt.Errorf("open log %s: %w: %w", path, ErrDisk, err)
	}
	return damagedError("open log "+path, err)
}

// damagedError returns the error for a damaged log on a disk that works, with the way to replace
// it.
func damagedError(what string, err error) error {
	return fmt.Errorf("%s: %w: %w; if the disk is healthy, the log is damaged: "+
		"run `systemctl stop keeponed keepone-guard` and `keepone reset`, "+
		"then join again (keepone node add, keepone join)", what, ErrDisk, err)
}
