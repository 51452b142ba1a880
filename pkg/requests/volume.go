package requests

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/op"
	"github.com/keepone-ha/keepone/pkg/release"
	"github.com/keepone-ha/keepone/pkg/worker"
)

const (
	// volumeLimit bounds the making of a volume: a front-end of some GiB is unpacked on slow disks.
	volumeLimit = 30 * time.Minute
	// eventLimit bounds the commit of the event that tells how a volume job ended.
	eventLimit = 3 * time.Second
	// completeLimit bounds the wait for the last client of an image that an adoption has filled. Ceph
	// lists a dead one for half a minute.
	completeLimit = 40 * time.Second
	// smallestXFS is the size below which mkfs.xfs refuses a device.
	smallestXFS = 300 << 20
)

// Volumes says where this node makes volumes, and runs the jobs.
type Volumes struct {
	Ceph   worker.Ceph
	Mounts string // directory for mount points
	RunDir string
	Run    func(context.Context, worker.VolumeJob, func(worker.VolumeProgress)) error
	BackUp func(context.Context, worker.BackupJob, func(worker.BackupNews) error) error
	// WriteBack returns when all that a service on this node has written is in Ceph.
	WriteBack func(context.Context, core.ServiceName) error
}

// volume makes the volume of a service, or claims an existing one. The job continues if its caller
// hangs up, except for the mount of an adoption.
func (s *Server) volume(ctx context.Context, c Caller, ask op.Volume, send func(any) error) (struct{}, error) {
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
	return detach(ctx, s, NewProgress(ctx, send).Say, func(ctx context.Context, say func(string)) (struct{}, error) {
		return struct{}{}, s.runVolumeJob(ctx, c, ask, job, say)
	})
}

// fill mounts the image of an adoption until the caller hangs up.
func (s *Server) fill(ctx context.Context, c Caller, ask op.Volume, job worker.VolumeJob, send func(any) error) error {
	progress, what := NewProgress(ctx, send), "fill its volume by an adoption, requested by "+c.Name
	filling, err := s.begin(ctx, c.Name, core.OperationAdoption, ask.Service, "")
	if err != nil {
		return err
	}
	defer filling.end()
	s.Log.Info("volume job started", "service", string(ask.Service), "what", what)
	err = s.Volumes.Run(ctx, job, func(p worker.VolumeProgress) {
		if p.Mount != "" {
			_ = send(op.Mounted{Mount: p.Mount}) // an error means that the caller has hung up, which ends the mount
		} else if p.Step != "" {
			progress.Say(p.Step)
		}
	})
	if ctx.Err() != nil {
		s.Log.Info("volume job ended by its caller", "service", string(ask.Service))
		return nil
	}
	if err != nil {
		s.addEvent(ctx, core.AddEvent{EventKind: core.EventVolume, Service: ask.Service, Node: s.Node, Reason: what + ": not done: " + err.Error()})
	}
	return err
}

// volumeJob returns the job for a request. It refuses a service that a node holds, because that
// node may write to the volume.
func (s *Server) volumeJob(ask op.Volume) (worker.VolumeJob, error) {
	state := s.Cluster.State()
	spec := state.Spec.Service(ask.Service)
	service := state.Services[ask.Service]
	switch g := service.Grant; {
	case spec == nil:
		return worker.VolumeJob{}, noService(ask.Service)
	case g != nil && state.Nodes[g.Node].State == core.NodeDown:
		return worker.VolumeJob{}, api.Refuse("service %q is held by %[2]s, which sends no heartbeats: `keepone fence %[2]s` first", ask.Service, g.Node)
	case g != nil:
		return worker.VolumeJob{}, api.Refuse("service %q is held by %s: `keepone service stop %s` first", ask.Service, g.Node, ask.Service)
	case ask.Adoption != "" && !service.Stopped:
		return worker.VolumeJob{}, api.Refuse("service %q would start during its adoption: `keepone service stop %[1]s` first", ask.Service)
	case !ask.Claim && ask.Adoption == "" && ask.Restore == nil && (ask.From == "" && ask.Debian == "" || ask.Size == 0):
		return worker.VolumeJob{}, api.Refuse("a volume needs --size, and --from or --debian")
	case ask.Restore != nil && cmp.Or(ask.Restore.To, spec.Backup.Place.To) == "":
		return worker.VolumeJob{}, api.Refuse("the cluster document has no [service.backup] for %s: name the place of its backups with --from", ask.Service)
	case ask.Size > 0 && ask.Size < smallestXFS && spec.Volume.FS == "xfs":
		return worker.VolumeJob{}, api.Refuse("XFS needs a volume of %d MiB or more", smallestXFS>>20)
	}
	job := worker.VolumeJob{
		Volume: worker.Volume{
			Ceph: s.Volumes.Ceph, Spec: spec.Volume,
			Mount:  filepath.Join(s.Volumes.Mounts, string(ask.Service)),
			RunDir: release.Dir(s.Volumes.RunDir, ask.Service),
		},
		Limit: volumeLimit,
	}
	switch {
	case ask.Claim:
		job.Claim = &worker.ClaimVolume{Epoch: service.Epoch + 1}
	case ask.Adoption != "" && ask.Size > 0:
		job.Fill, job.Limit = &worker.FillVolume{Adoption: ask.Adoption, Size: ask.Size}, 0 // the copy of a front-end may take a day
	case ask.Adoption != "":
		job.Complete, job.Limit = &worker.CompleteVolume{Adoption: ask.Adoption, Undone: ask.Undone}, completeLimit
	case ask.Restore != nil:
		from, err := s.openPlace(cmp.Or(*ask.Restore, spec.Backup.Place))
		if err != nil {
			return job, err
		}
		job.Restore, job.Limit = &worker.RestoreVolume{From: from, Service: ask.Service, At: ask.At}, 0 // takes as long as the copy
	default:
		job.Create = &worker.CreateVolume{Size: ask.Size, From: ask.From}
		if ask.Debian != "" {
			job.Create.Debian = &worker.NewDebian{Release: ask.Debian, HostName: string(ask.Service)}
		}
	}
	return job, nil
}

// runVolumeJob runs the job, and adds its result to the history: the caller may be gone.
func (s *Server) runVolumeJob(ctx context.Context, c Caller, ask op.Volume, job worker.VolumeJob, say func(string)) error {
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
	defer making.end()
	s.Log.Info("volume job started", "service", string(ask.Service), "what", what)
	err = s.Volumes.Run(ctx, job, func(p worker.VolumeProgress) {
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
	s.addEvent(ctx, core.AddEvent{EventKind: core.EventVolume, Service: ask.Service, Node: s.Node, Reason: what + ": " + outcome})
	if ask.Restore != nil {
		return restoreError(err)
	}
	return err
}

// beginVolumeJob begins the operation of a job. A claim and the undo of an adoption have none: they
// change no data, and the front-end is down until they are done.
func (s *Server) beginVolumeJob(ctx context.Context, c Caller, ask op.Volume) (operation, error) {
	switch {
	case ask.Claim, ask.Undone:
		return operation{end: func() {}}, nil
	case ask.Adoption != "":
		return s.begin(ctx, c.Name, core.OperationAdoption, ask.Service, "")
	}
	return s.begin(ctx, c.Name, core.OperationRestore, ask.Service, "")
}

// addEvent adds an event to the history. A failure is only logged.
func (s *Server) addEvent(ctx context.Context, c core.AddEvent) {
	ctx, cancel := clock.WithTimeout(ctx, eventLimit)
	defer cancel()
	if _, err := s.Cluster.Propose(ctx, c); err != nil {
		s.Log.Warn("an event is missing in the history", "kind", string(c.EventKind), "service", string(c.Service), "reason", c.Reason, "err", err)
	}
}
