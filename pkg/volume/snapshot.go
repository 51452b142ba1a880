package volume

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// The methods for snapshots.
const (
	MethodTakeSnapshot  = "volume-snapshot"  // SnapshotRequest → api.Progress lines → Snapshots
	MethodListSnapshots = "volume-snapshots" // SnapshotRequest → Snapshots
)

// SnapshotRequest takes, removes or lists snapshots of a service's volume.
type SnapshotRequest struct {
	Service core.ServiceName
	Take    string `json:",omitempty"` // name of a new snapshot
	Remove  string `json:",omitempty"` // name of a snapshot that keepone took
}

// Snapshots are those of a volume, the oldest first.
type Snapshots struct {
	All    []ceph.Snapshot
	Frozen time.Duration `json:",omitempty"` // how long the service's writes waited for a new one
	// PoolUsage is the result of SnapshotJob.Measure.
	PoolUsage float64 `json:",omitempty"`
}

// SnapshotJob takes or removes a snapshot of the image, requests a rollback, or only lists the snapshots. It also
// works while a node holds the image. At most one of Take, Remove and RollBack is set.
type SnapshotJob struct {
	Take   string `json:",omitempty"` // name of a new snapshot
	Remove string `json:",omitempty"` // name of a snapshot that keepone created
	// RollBack is the name of the snapshot that the next holder rolls the image back to, and Saved
	// is the name of the snapshot that keeps the state before.
	RollBack string  `json:",omitempty"`
	Saved    string  `json:",omitempty"`
	Freeze   *Freeze `json:",omitempty"` // with Take, on the node that has mounted the volume
	// Measure reads the usage of the pool in Ceph instead, see ceph.PoolUsage.
	Measure bool `json:",omitempty"`
}

// Freeze names the service whose file system is frozen while the snapshot is taken.
type Freeze struct {
	Run     string // /run/keepone
	Service core.ServiceName
}

const (
	// snapshotTimeout is the timeout for one snapshot job, including the write-back before each attempt.
	snapshotTimeout = 3 * time.Minute
	// workSnapshot is the holder's work that takes a snapshot.
	workSnapshot = "snapshot"
)

// volumeSnapshot is the operator's request to take or remove a snapshot.
func (s *Server) volumeSnapshot(ctx context.Context, c requests.Caller, request SnapshotRequest, send func(any) error) (Snapshots, error) {
	if err := s.needsSnapshots(request.Service, "a snapshot"); err != nil {
		return Snapshots{}, err
	}
	if request.Remove != "" {
		return Snapshots{}, s.RemoveSnapshot(ctx, c, request.Service, request.Remove)
	}
	return s.TakeSnapshot(ctx, c, request.Service, request.Take, requests.NewProgress(ctx, send).Say)
}

// volumeSnapshots lists the snapshots for an operator.
func (s *Server) volumeSnapshots(ctx context.Context, _ requests.Caller, request SnapshotRequest, _ func(any) error) (Snapshots, error) {
	all, err := s.Snapshots(ctx, request.Service)
	return Snapshots{All: all}, err
}

// snapshotName is what `rbd` takes without quotes.
var snapshotName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]{0,99}$`)

// CheckSnapshotName refuses a name that can't be a snapshot's.
func CheckSnapshotName(name string) error {
	if !snapshotName.MatchString(name) {
		return rpc.Refuse("%q can't be the name of a snapshot: use letters, digits, _, - and .", name)
	}
	return nil
}

// snapshotOrder is what the holder gets.
type snapshotOrder struct {
	Service core.ServiceName
	Name    string
	Within  string `json:",omitempty"` // token of the operation that it is a part of
}

// TakeSnapshot takes a snapshot of a service's volume, from any node. The service continues: its writes wait for
// at most 200 ms. The snapshot is taken even if the caller disconnects.
func (s *Server) TakeSnapshot(ctx context.Context, c requests.Caller, service core.ServiceName, name string, say func(string)) (Snapshots, error) {
	if isScheduled(name) {
		return Snapshots{}, rpc.Refuse("%q would be removed by the schedule: use a name that does not begin with hourly-, daily- or weekly-", name)
	}
	if err := CheckSnapshotName(name); err != nil {
		return Snapshots{}, err
	}
	return s.takeSnapshotWithin(ctx, c, snapshotOrder{Service: service, Name: name}, say)
}

// takeSnapshotWithin makes the holder take a snapshot, which may be a part of another operation.
func (s *Server) takeSnapshotWithin(ctx context.Context, c requests.Caller, order snapshotOrder, say func(string)) (Snapshots, error) {
	holder, err := s.HolderOf(order.Service)
	if err != nil {
		return Snapshots{}, err
	}
	if holder != "" {
		return requests.Ask[Snapshots](ctx, s.Server, c, holder, workSnapshot, order, say)
	}
	return requests.Detach(ctx, s.Server, say, func(ctx context.Context, say func(string)) (Snapshots, error) {
		return s.takeSnapshot(ctx, c.Name+" on "+string(s.Node), order, say)
	})
}

// RemoveSnapshot removes a snapshot that keepone took, from any node.
func (s *Server) RemoveSnapshot(ctx context.Context, c requests.Caller, service core.ServiceName, name string) error {
	none := func(string) {}
	_, err := requests.Detach(ctx, s.Server, none, func(ctx context.Context, say func(string)) (Snapshots, error) {
		left, err := s.snapshotJob(ctx, service, SnapshotJob{Remove: name}, say)
		s.noteSnapshot(ctx, service, fmt.Sprintf("remove snapshot %s, requested by %s on %s", name, c.Name, s.Node), err)
		return left, err
	})
	return err
}

// Snapshots lists the snapshots of a service's volume, the oldest first.
func (s *Server) Snapshots(ctx context.Context, service core.ServiceName) ([]ceph.Snapshot, error) {
	found, err := s.snapshotJob(ctx, service, SnapshotJob{}, func(string) {})
	return found.All, err
}

// takeSnapshot takes a snapshot here, and adds the result to the history.
func (s *Server) takeSnapshot(ctx context.Context, by string, order snapshotOrder, say func(string)) (Snapshots, error) {
	taken, err := s.snapshotHere(ctx, order, say)
	s.noteSnapshot(ctx, order.Service, fmt.Sprintf("take snapshot %s, requested by %s", order.Name, by), err)
	return taken, err
}

// snapshotHere takes a snapshot on the holder, or on any node while there is none.
func (s *Server) snapshotHere(ctx context.Context, order snapshotOrder, say func(string)) (Snapshots, error) {
	holder, err := s.HolderOf(order.Service)
	if err != nil {
		return Snapshots{}, err
	}
	job := SnapshotJob{Take: order.Name}
	switch holder {
	case s.Node:
		job.Freeze = &Freeze{Run: s.Jobs.RunDir, Service: order.Service}
	case "":
	default:
		return Snapshots{}, rpc.Refuse("%s has just moved to %s: repeat the command", order.Service, holder)
	}
	taking, err := s.Begin(ctx, "", core.OperationSnapshot, order.Service, order.Within)
	if err != nil {
		return Snapshots{}, err
	}
	defer taking.End()
	return s.snapshotJob(ctx, order.Service, job, say)
}

// TakeScheduled takes a snapshot on the holder. It is not added to the history, which would be full
// of them.
func (s *Server) TakeScheduled(ctx context.Context, service core.ServiceName, name string) error {
	if s.IsExcluded(service, core.OperationSnapshot) {
		return errLater
	}
	_, err := s.snapshotHere(ctx, snapshotOrder{Service: service, Name: name}, func(string) {})
	return err
}

// ScheduleFailed adds the failure to the history.
func (s *Server) ScheduleFailed(ctx context.Context, service core.ServiceName, err error) {
	s.noteSnapshot(ctx, service, "take and remove scheduled snapshots", err)
}

// RemoveScheduled removes a snapshot that the schedule took.
func (s *Server) RemoveScheduled(ctx context.Context, service core.ServiceName, name string) error {
	_, err := s.snapshotJob(ctx, service, SnapshotJob{Remove: name}, func(string) {})
	return err
}

// snapshotJob runs a job on the snapshots of a service's image.
func (s *Server) snapshotJob(ctx context.Context, service core.ServiceName, order SnapshotJob, say func(string)) (Snapshots, error) {
	state := s.Cluster.State()
	if spec := state.Spec.Service(service); spec != nil && spec.Volume.Thin && order != (SnapshotJob{}) {
		return s.changeOnLUN(ctx, routedJob{service, order}, say)
	}
	return s.runSnapshotJob(ctx, service, order, say)
}

func (s *Server) runSnapshotJob(ctx context.Context, service core.ServiceName, order SnapshotJob, say func(string)) (Snapshots, error) {
	state := s.Cluster.State()
	spec := state.Spec.Service(service)
	if spec == nil {
		return Snapshots{}, requests.NoService(service)
	}
	job := Job{Snapshot: &order, Limit: snapshotTimeout, Epoch: borrowedEpoch(state.Services[service]), Volume: storage.Volume{
		Ceph: s.Jobs.Ceph, Spec: spec.Volume, Mount: filepath.Join(s.Jobs.Mounts, string(service)), RunDir: release.Dir(s.Jobs.RunDir, service),
	}}
	job.NodeNumber = s.nodeNumber(&state, spec.Volume)
	ctx, cancel := clock.WithTimeout(ctx, snapshotTimeout)
	defer cancel()
	var found Snapshots
	err := s.Jobs.Run(ctx, job, func(p JobProgress) {
		if p.Step != "" {
			say(p.Step)
		}
		if p.Snapshots != nil {
			found = *p.Snapshots
		}
	})
	return found, snapshotError(err)
}

// snapshotError returns the error of a job as a refusal if nothing was done, and as unknown if
// something may have been done.
func snapshotError(err error) error {
	refusals := []fault.Code{fault.CodeSnapshot, fault.CodeImageMissing, fault.CodeImageFeatures, fault.CodeNoCap, fault.CodeCephConfig}
	switch {
	case errors.Is(err, helper.ErrControl):
		return &rpc.Error{Code: rpc.CodeUnknown, Message: err.Error() + "; `keepone volume snapshot list` shows whether it was done"}
	case fault.HasCode(err, refusals...):
		return &rpc.Error{Code: rpc.CodeRefused, Message: err.Error()}
	}
	return err
}

// noteSnapshot adds the result to the history.
func (s *Server) noteSnapshot(ctx context.Context, service core.ServiceName, what string, err error) {
	outcome := "done"
	if err != nil {
		outcome = "not done: " + err.Error()
		if rpc.CodeOf(err) == rpc.CodeUnknown {
			outcome = "outcome unknown: " + err.Error()
		}
	}
	s.Log.Info("snapshot job finished", "service", string(service), "what", what, "outcome", outcome)
	s.AddEvent(ctx, core.AddEvent{EventKind: core.EventVolume, Service: service, Node: s.Node, Reason: what + ": " + outcome})
}

// thawEvery is how often the daemon checks for a file system that nothing else thaws.
const thawEvery = 500 * time.Millisecond

// thaw thaws the volumes that an interrupted snapshot has left frozen, also under an earlier daemon.
func (s *Server) thaw(ctx context.Context) {
	failed := ""
	for {
		err := release.ThawStale(ctx, s.Jobs.RunDir)
		if err != nil && err.Error() != failed {
			failed = err.Error()
			s.Log.Error("a volume is still frozen after a snapshot, and its service can't write", "err", err)
		}
		if clock.Pause(ctx, thawEvery) != nil {
			return
		}
	}
}
