package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/node/worker"
	"github.com/keepone-ha/keepone/pkg/operate/requests"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
)

// MethodCreate creates, restores or claims a volume: CreateRequest → op.Progress lines → nothing.
const MethodCreate = "volume"

// CreateRequest makes or claims the volume of a stopped service.
type CreateRequest struct {
	Service core.ServiceName
	Size    uint64 // bytes; with From
	From    string // tarball or directory on this node
	Debian  string `json:",omitempty"` // instead of From: release of a new container
	// Claim takes over an existing image instead.
	Claim bool
	// Adoption identifies the adoption of a running front-end. With Size, its image is mounted until
	// the caller hangs up, and a Mounted line says where. Without Size, the image is complete, or with
	// Undone never to be started again.
	Adoption string `json:",omitempty"`
	Undone   bool   `json:",omitempty"`
	// Restore has backups from which the volume is created. It is restored as it was at a time, which
	// is zero for the newest backup.
	Restore *core.BackupPlace `json:",omitempty"`
	At      time.Time         `json:",omitzero"`
}

// Mounted is a line of MethodCreate for an adoption.
type Mounted struct {
	Mount string // directory on this node
}

const (
	// volumeLimit bounds the making of a volume: a front-end of some GiB is unpacked on slow disks.
	volumeLimit = 30 * time.Minute
	// completeLimit bounds the wait for the last client of an image that an adoption has filled. Ceph
	// lists a dead one for half a minute.
	completeLimit = 40 * time.Second
	// smallestXFS is the size below which mkfs.xfs refuses a device.
	smallestXFS = 300 << 20
)

// changeVolume is volume for all callers. A restored or claimed volume may have an old state, which State says before
// the first byte changes.
func (s *Server) changeVolume(ctx context.Context, c requests.Caller, ask CreateRequest, send func(any) error) (struct{}, error) {
	turn := core.TurnBack{Service: ask.Service, Cause: core.TurnRestore}
	if ask.Claim {
		turn.Cause = core.TurnClaim
	}
	if (ask.Claim || ask.Restore != nil) && s.Cluster.State().Level >= core.LevelOf(turn) {
		if _, err := s.volumeJob(ask); err != nil { // refused
			return struct{}{}, err
		}
		if err := s.Commit(ctx, turn); err != nil {
			return struct{}{}, err
		}
	}
	return s.volume(ctx, c, ask, send)
}

// volume makes the volume of a service, or claims an existing one. The job continues if its caller
// hangs up, except for the mount of an adoption.
func (s *Server) volume(ctx context.Context, c requests.Caller, ask CreateRequest, send func(any) error) (struct{}, error) {
	job, err := s.volumeJob(ask)
	if err != nil {
		return struct{}{}, err
	}
	if job.Claim != nil { // I2: later grants get a higher epoch than the one that the job writes into the image
		if err := s.Commit(ctx, core.RaiseEpoch{Service: ask.Service, Epoch: job.Claim.Epoch}); err != nil {
			return struct{}{}, err
		}
	}
	if job.Fill != nil {
		return struct{}{}, s.fill(ctx, c, ask, job, send)
	}
	return requests.Detach(ctx, s.Server, requests.NewProgress(ctx, send).Say, func(ctx context.Context, say func(string)) (struct{}, error) {
		return struct{}{}, s.runVolumeJob(ctx, c, ask, job, say)
	})
}

// fill mounts the image of an adoption until the caller hangs up.
func (s *Server) fill(ctx context.Context, c requests.Caller, ask CreateRequest, job Job, send func(any) error) error {
	progress, what := requests.NewProgress(ctx, send), "fill its volume by an adoption, requested by "+c.Name
	filling, err := s.Begin(ctx, c.Name, core.OperationAdoption, ask.Service, "")
	if err != nil {
		return err
	}
	defer filling.End()
	s.Log.Info("volume job started", "service", string(ask.Service), "what", what)
	err = s.Jobs.Run(ctx, job, func(p JobProgress) {
		if p.Mount != "" {
			_ = send(Mounted{Mount: p.Mount}) // an error means that the caller has hung up, which ends the mount
		} else if p.Step != "" {
			progress.Say(p.Step)
		}
	})
	if ctx.Err() != nil {
		s.Log.Info("volume job ended by its caller", "service", string(ask.Service))
		return nil
	}
	if err != nil {
		s.AddEvent(ctx, core.AddEvent{EventKind: core.EventVolume, Service: ask.Service, Node: s.Node, Reason: what + ": not done: " + err.Error()})
	}
	return err
}

// volumeJob returns the job for a request. It refuses a service that a node holds, because that
// node may write to the volume.
func (s *Server) volumeJob(ask CreateRequest) (Job, error) {
	state := s.Cluster.State()
	spec := state.Spec.Service(ask.Service)
	service := state.Services[ask.Service]
	isCreate := !ask.Claim && ask.Adoption == "" && ask.Restore == nil
	hasSource := ask.From != "" || ask.Debian != ""
	switch g := service.Grant; {
	case spec == nil:
		return Job{}, requests.NoService(ask.Service)
	case g != nil && state.Nodes[g.Node].State == core.NodeDown:
		return Job{}, api.Refuse("service %q is held by %[2]s, which sends no heartbeats: `keepone fence %[2]s` first", ask.Service, g.Node)
	case g != nil:
		return Job{}, api.Refuse("service %q is held by %s: `keepone service stop %s` first", ask.Service, g.Node, ask.Service)
	case ask.Adoption != "" && spec.Volume.LUN != "":
		return Job{}, api.Refuse("keepone can't adopt a front-end into a LUN: use `keepone volume create --from`")
	case ask.Adoption != "" && !service.Stopped:
		return Job{}, api.Refuse("service %q would start during its adoption: `keepone service stop %[1]s` first", ask.Service)
	case isCreate && (!hasSource || ask.Size == 0):
		return Job{}, api.Refuse("a volume needs --size, and --from or --debian")
	case ask.Restore != nil && cmp.Or(ask.Restore.To, spec.Backup.Place.To) == "":
		return Job{}, api.Refuse("the cluster document has no [service.backup] for %s: name the place of its backups with --from", ask.Service)
	case ask.Size > 0 && ask.Size < smallestXFS && spec.Volume.FS == "xfs":
		return Job{}, api.Refuse("XFS needs a volume of %d MiB or more", smallestXFS>>20)
	}
	job := Job{
		Volume: worker.Volume{
			Ceph: s.Jobs.Ceph, Spec: spec.Volume,
			Mount:  filepath.Join(s.Jobs.Mounts, string(ask.Service)),
			RunDir: release.Dir(s.Jobs.RunDir, ask.Service),
		},
		Limit: volumeLimit, Epoch: service.Epoch + 1, NodeNumber: s.nodeNumber(&state, spec.Volume),
	}
	switch {
	case ask.Claim:
		job.Claim = &ClaimJob{Epoch: service.Epoch + 1}
	case ask.Adoption != "" && ask.Size > 0:
		job.Fill, job.Limit = &FillJob{Adoption: ask.Adoption, Size: ask.Size}, 0 // the copy of a front-end may take a day
	case ask.Adoption != "":
		job.Complete, job.Limit = &CompleteJob{Adoption: ask.Adoption, Undone: ask.Undone}, completeLimit
	case ask.Restore != nil:
		from, err := s.openPlace(cmp.Or(*ask.Restore, spec.Backup.Place))
		if err != nil {
			return job, err
		}
		job.Restore, job.Limit = &backup.Wanted{From: from, Service: ask.Service, At: ask.At}, 0 // takes as long as the copy
	default:
		job.Create = &CreateJob{Size: ask.Size, From: ask.From}
		if ask.Debian != "" {
			job.Create.Debian = &NewDebian{Release: ask.Debian, HostName: string(ask.Service)}
		}
	}
	return job, nil
}

// runVolumeJob runs the job, and adds its result to the history: the caller may be gone.
func (s *Server) runVolumeJob(ctx context.Context, c requests.Caller, ask CreateRequest, job Job, say func(string)) error {
	what := fmt.Sprintf("make its volume of %d MiB from %s", ask.Size>>20, cmp.Or(ask.From, "Debian "+ask.Debian))
	if ask.Claim {
		what = "claim its volume"
	} else if ask.Adoption != "" {
		what = "complete its volume after an adoption"
		if ask.Undone {
			what = "mark its volume as that of an undone adoption"
		}
	}
	if ask.Restore != nil {
		what = "restore its volume from " + job.Restore.From.String()
	}
	what += ", requested by " + c.Name
	making, err := s.beginVolumeJob(ctx, c, ask)
	if err != nil {
		return err
	}
	defer making.End()
	s.Log.Info("volume job started", "service", string(ask.Service), "what", what)
	err = s.Jobs.Run(ctx, job, func(p JobProgress) {
		if p.Step != "" {
			say(p.Step)
		}
	})
	outcome := "done"
	switch {
	case errors.Is(err, worker.ErrControl):
		err = &api.Error{Code: api.CodeUnknown, Message: err.Error() + "; `keepone status` shows whether it was done"}
		outcome = "outcome unknown: " + err.Error()
	case err != nil:
		outcome = "not done: " + err.Error()
	}
	s.AddEvent(ctx, core.AddEvent{EventKind: core.EventVolume, Service: ask.Service, Node: s.Node, Reason: what + ": " + outcome})
	if ask.Restore != nil {
		return restoreError(err)
	}
	return err
}

// beginVolumeJob begins the operation of a job. A claim and the undo of an adoption have none: they
// change no data, and the front-end is down until they are done.
func (s *Server) beginVolumeJob(ctx context.Context, c requests.Caller, ask CreateRequest) (requests.Operation, error) {
	switch {
	case ask.Claim, ask.Undone:
		return requests.Operation{End: func() {}}, nil
	case ask.Adoption != "":
		return s.Begin(ctx, c.Name, core.OperationAdoption, ask.Service, "")
	}
	return s.Begin(ctx, c.Name, core.OperationRestore, ask.Service, "")
}

// restoreError returns the error of a restore as a refusal if nothing was done.
func restoreError(err error) error {
	if failure := worker.WithCode(err, worker.CodeImageExists, worker.CodeBackupTarget); failure != nil {
		return api.Refuse("%s", failure.Message)
	}
	return err
}
