package replica

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	bolterrors "go.etcd.io/bbolt/errors"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
)

// ErrNoLog is returned if this node has no log to recover from.
var ErrNoLog = errors.New("this node has no log of a cluster")

var (
	errRunning = errors.New("keeponed uses this log; stop it first")
	errRemoved = errors.New("this node was removed from the cluster; recover a remaining member instead")
)

// WhileStopped calls f while no replica runs on the log in dataDir, and prevents that one starts.
// The log may be damaged.
func WhileStopped(dataDir string, f func() error) error {
	log, err := os.Open(filepath.Join(dataDir, "raft", "raft.db"))
	if errors.Is(err, os.ErrNotExist) {
		return f()
	}
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }()
	// the lock that bbolt uses
	if err := unix.Flock(int(log.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return fmt.Errorf("%w: %w", errRunning, err)
	}
	return f()
}

// recoverGap is the gap between the last recovered log entry and the next new one. A surviving
// member with more entries than this node then shares none of them with the leader. It gets the
// whole State as a snapshot and loses what only it had applied, so that all members have the same
// State.
const recoverGap = 1 << 20

// Recover makes this node the only member of Raft after a majority was lost for good. It needs
// Self, Incarnation and DataDir of opts. No replica may run on them. It returns the recovered
// State, once the leases of the last leader have expired.
//
// Every entry in the log counts as committed, whether it was or not. Entries that only other
// members had are lost. The epochs in the images and the owners of their locks still prevent two
// holders (I2, I6). The State is not changed: grants remain, and holders that are not heard must be
// fenced first (I3).
//
// After an error either nothing has changed, or Recover has completed and may be called again.
func Recover(opts Options) (core.State, error) {
	dir := filepath.Join(opts.DataDir, "raft")
	if _, err := os.Stat(filepath.Join(dir, "raft.db")); errors.Is(err, os.ErrNotExist) {
		return core.State{}, fmt.Errorf("recover cluster: %w below %s", ErrNoLog, opts.DataDir)
	}
	if opts.disk == nil {
		opts.disk = openDisk
	}
	if opts.Clock == nil {
		opts.Clock = boottime.Now
	}
	logs, stable, snaps, closeDisk, err := opts.disk(dir)
	if errors.Is(err, bolterrors.ErrTimeout) {
		return core.State{}, fmt.Errorf("recover cluster: %w: %w", errRunning, err)
	}
	if err != nil {
		return core.State{}, fmt.Errorf("recover cluster: %w", err)
	}
	state, err := recoverAlone(opts, logs, stable, snaps)
	if err == nil {
		// I3: a remaining node may have a lease for a grant that this log lacks. The log stays locked meanwhile, so that
		// no daemon can lead with it.
		timing := state.Spec.Timing
		time.Sleep(timing.Lease + timing.Lease/core.ClockRate + timing.LeaseMargin)
	}
	if err = errors.Join(err, closeDisk()); err != nil {
		return core.State{}, fmt.Errorf("recover cluster: %w", err)
	}
	// The operator has accepted this State, also if it comes from a snapshot alone. The next start writes the marker again.
	if err := os.RemoveAll(logMarker(opts.DataDir)); err != nil {
		return core.State{}, fmt.Errorf("recover cluster: %w", err)
	}
	return state, nil
}

func recoverAlone(opts Options, logs raft.LogStore, stable raft.StableStore, snaps raft.SnapshotStore) (core.State, error) {
	has, err := raft.HasExistingState(logs, stable, snaps)
	if err != nil {
		return core.State{}, err
	}
	if !has {
		return core.State{}, ErrNoLog
	}
	id := serverID(opts.Self, opts.Incarnation)
	conf := raft.DefaultConfig()
	conf.LocalID = id
	conf.Logger = newLogger(slog.New(slog.DiscardHandler)) // errors are returned
	if opts.Logger != nil {
		conf.Logger = newLogger(opts.Logger)
	}
	alone := raft.Configuration{Servers: []raft.Server{
		{ID: id, Address: raft.ServerAddress(opts.Self), Suffrage: raft.Voter},
	}}
	f := &strictFSM{fsm: newFSM(opts), self: opts.Self}
	f.fail = func(err error) { f.broken = err }
	_, trans := raft.NewInmemTransport("") // only used to encode addresses
	defer trans.Close()
	if err := raft.RecoverCluster(conf, f, logs, stable, gappedSnapshots{snaps}, trans, alone); err != nil {
		return core.State{}, err
	}
	return f.view.Load().state, nil
}

// strictFSM refuses the snapshot of a State with which this node can't continue. RecoverCluster then changes nothing.
type strictFSM struct {
	*fsm
	self   core.NodeName
	broken error
}

func (f *strictFSM) Snapshot() (raft.FSMSnapshot, error) {
	if f.broken != nil {
		return nil, f.broken
	}
	state := f.view.Load().state
	if state.Cluster == "" {
		return nil, ErrNoLog // the node has joined, and never received the cluster's log
	}
	if _, isMember := state.Nodes[f.self]; !isMember && len(state.Nodes) > 0 {
		return nil, errRemoved // the members would reject the only voter
	}
	return f.fsm.Snapshot()
}

// gappedSnapshots adds recoverGap to the index of the new snapshot.
type gappedSnapshots struct{ raft.SnapshotStore }

func (s gappedSnapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, cindex uint64,
	t raft.Transport,
) (raft.SnapshotSink, error) {
	return s.SnapshotStore.Create(v, index+recoverGap, term, c, cindex, t)
}
