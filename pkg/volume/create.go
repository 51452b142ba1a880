package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
)

// MethodCreate creates, restores or claims a volume: CreateRequest → api.Progress lines → nothing.
const MethodCreate = "volume"

// CreateRequest makes or claims the volume of a stopped service.
type CreateRequest struct {
	Service core.ServiceName
	Size    uint64 // bytes; with From
	From    string // tarball or directory on this node
	Debian  string `json:",omitempty"` // instead of From: release of a new container
	// Claim takes over an existing image instead.
	Claim bool
	// Adoption identifies the adoption of a running front-end. With Size, its image is mounted until the caller
	// disconnects, and a Mounted line gives the directory. Without Size, the image is complete, or with Undone
	// never to be started again.
	Adoption string `json:",omitempty"`
	Undone   bool   `json:",omitempty"`
	// Restore is the place of the backups from which the volume is created. The volume is restored as it was at
	// time At, or from the newest backup if At is zero.
	Restore *core.BackupPlace `json:",omitempty"`
	At      time.Time         `json:",omitzero"`
}

// Mounted is a line of MethodCreate for an adoption.
type Mounted struct {
	Mount string // directory on this node
}

const (
	// stallTimeout is how long a job that fills or copies a volume may make no progress. It outlasts the restart of a Ceph node.
	stallTimeout = 10 * time.Minute
	// completeTimeout is the timeout for the wait for the last client of an image that an adoption has filled.
	// Ceph lists a dead one for half a minute.
	completeTimeout = 40 * time.Second
	// smallestXFS is the size below which mkfs.xfs refuses a device.
	smallestXFS = 300 << 20
)

// changeVolume creates the volume of a service, or claims an existing one. The job continues if its caller disconnects,
// except for the mount of an adoption.
func (s *Server) changeVolume(ctx context.Context, c requests.Caller, request CreateRequest, send func(any) error) (struct{}, error) {
	job, err := s.volumeJob(request)
	if err != nil {
		return struct{}{}, err
	}
	if job.Claim != nil { // I2: later grants get a higher epoch than the one that the job writes into the image
		if err := s.Commit(ctx, core.RaiseEpoch{Service: request.Service, Epoch: job.Claim.Epoch}); err != nil {
			return struct{}{}, err
		}
	}
	if job.Fill != nil {
		return struct{}{}, s.fill(ctx, c, request, job, send)
	}
	return requests.Detach(ctx, s.Server, requests.NewProgress(ctx, send).Say, func(ctx context.Context, say func(string)) (struct{}, error) {
		return struct{}{}, s.runVolumeJob(ctx, c, request, job, say)
	})
}

// fill mounts the image of an adoption until the caller disconnects.
func (s *Server) fill(ctx context.Context, c requests.Caller, request CreateRequest, job Job, send func(any) error) error {
	progress, what := requests.NewProgress(ctx, send), "fill its volume by an adoption, requested by "+c.Name
	filling, err := s.Begin(ctx, c.Name, core.OperationAdoption, request.Service, "")
	if err != nil {
		return err
	}
	defer filling.End()
	s.Log.Info("volume job started", "service", string(request.Service), "what", what)
	err = s.Jobs.Run(ctx, job, func(p JobProgress) {
		if p.Mount != "" {
			_ = send(Mounted{Mount: p.Mount}) // an error means that the caller has hung up, which ends the mount
		} else if p.Step != "" {
			progress.Say(p.Step)
		}
	})
	if ctx.Err() != nil {
		s.Log.Info("volume job cancelled by its caller", "service", string(request.Service))
		return nil
	}
	if err != nil {
		s.AddEvent(ctx, core.AddEvent{EventKind: core.EventVolume, Service: request.Service, Node: s.Node, Reason: what + ": not done: " + err.Error()})
	}
	return err
}

// jobOfStopped returns a job without an operation. It refuses a service that a node holds, because that node may write to the
// volume.
func (s *Server) jobOfStopped(state *core.State, name core.ServiceName) (Job, error) {
	spec := state.Spec.Service(name)
	switch g := state.Services[name].Grant; {
	case spec == nil:
		return Job{}, requests.NoService(name)
	case g != nil && state.Nodes[g.Node].State == core.NodeDown:
		return Job{}, rpc.Refuse("service %q is held by %[2]s, which sends no heartbeats: `keepone fence %[2]s` first", name, g.Node)
	case g != nil:
		return Job{}, rpc.Refuse("service %q is held by %s: `keepone service stop %s` first", name, g.Node, name)
	}
	return Job{
		Volume: storage.Volume{
			Ceph: s.Jobs.Ceph, Spec: spec.Volume,
			Mount:  filepath.Join(s.Jobs.Mounts, string(name)),
			RunDir: release.Dir(s.Jobs.RunDir, name),
		},
		StallLimit: stallTimeout, Epoch: state.Services[name].Epoch + 1, NodeNumber: s.nodeNumber(state, spec.Volume),
	}, nil
}

// volumeJob returns the job for a request.
func (s *Server) volumeJob(request CreateRequest) (Job, error) {
	state := s.Cluster.State()
	job, err := s.jobOfStopped(&state, request.Service)
	if err != nil {
		return Job{}, err
	}
	spec := state.Spec.Service(request.Service)
	service := state.Services[request.Service]
	isCreate := !request.Claim && request.Adoption == "" && request.Restore == nil
	hasSource := request.From != "" || request.Debian != ""
	switch {
	case request.Adoption != "" && !service.Stopped:
		return Job{}, rpc.Refuse("service %q would start during its adoption: `keepone service stop %[1]s` first", request.Service)
	case isCreate && (!hasSource || request.Size == 0):
		return Job{}, rpc.Refuse("a volume needs --size, and --from or --debian")
	case request.Restore != nil && cmp.Or(request.Restore.To, spec.Backup.Place.To) == "":
		return Job{}, rpc.Refuse("the cluster document has no [service.backup] for %s: specify the location of its backups with --from", request.Service)
	case request.Size > 0 && request.Size < smallestXFS && spec.Volume.FS == "xfs":
		return Job{}, rpc.Refuse("XFS needs a volume of %d MiB or more", smallestXFS>>20)
	}
	switch {
	case request.Claim:
		job.Claim = &ClaimJob{Epoch: service.Epoch + 1}
		job.BeforeChange = s.turnBack(request.Service, core.TurnClaim)
	case request.Adoption != "" && request.Size > 0:
		job.Fill = &FillJob{Adoption: request.Adoption, Size: request.Size}
	case request.Adoption != "":
		job.Complete, job.Limit = &CompleteJob{Adoption: request.Adoption, Undone: request.Undone}, completeTimeout
	case request.Restore != nil:
		from, err := s.openPlace(cmp.Or(*request.Restore, spec.Backup.Place))
		if err != nil {
			return job, err
		}
		job.Restore = &backup.Wanted{From: from, Service: request.Service, At: request.At}
		job.BeforeChange = s.turnBack(request.Service, core.TurnRestore)
	default:
		job.Create = &CreateJob{Size: request.Size, From: request.From}
		if request.Debian != "" {
			job.Create.Debian = &NewDebian{Release: request.Debian, HostName: string(request.Service)}
		}
	}
	return job, nil
}

// turnBack returns the Job.BeforeChange that records in State that the volume may get an old state. The next start then
// suspends OpenNebula's hosts, so a job that its checks refuse must not get that far.
func (s *Server) turnBack(service core.ServiceName, cause core.TurnCause) func(context.Context) error {
	return func(ctx context.Context) error {
		turn := core.TurnBack{Service: service, Cause: cause}
		state := s.Cluster.State()
		// I3: the record applies only to later grants, and a node may have got one during the checks.
		if _, err := s.jobOfStopped(&state, service); err != nil {
			return err
		}
		return s.Commit(ctx, turn)
	}
}

// runVolumeJob runs the job of a request as an operation.
func (s *Server) runVolumeJob(ctx context.Context, c requests.Caller, request CreateRequest, job Job, say func(string)) error {
	what := fmt.Sprintf("create its volume of %d MiB from %s", request.Size>>20, cmp.Or(request.From, "Debian "+request.Debian))
	if request.Claim {
		what = "claim its volume"
	} else if request.Adoption != "" {
		what = "complete its volume after an adoption"
		if request.Undone {
			what = "mark its volume as that of an undone adoption"
		}
	}
	if request.Restore != nil {
		what = "restore its volume from " + job.Restore.From.String()
	}
	what += ", requested by " + c.Name
	making, err := s.beginVolumeJob(ctx, c, request)
	if err != nil {
		return err
	}
	defer making.End()
	err = s.runRecorded(ctx, request.Service, what, job, say)
	if request.Restore != nil && err != nil {
		s.noteFailedRestore(ctx, request.Service, job.Restore.From)
		return restoreError(err)
	}
	return err
}

// runRecorded runs a job, and adds its result to the history, because the caller may be gone.
func (s *Server) runRecorded(ctx context.Context, service core.ServiceName, what string, job Job, say func(string)) error {
	s.Log.Info("volume job started", "service", string(service), "what", what)
	err := s.Jobs.Run(ctx, job, func(p JobProgress) {
		if p.Step != "" {
			say(p.Step)
		}
	})
	outcome := "done"
	switch {
	case errors.Is(err, helper.ErrControl):
		err = &rpc.Error{Code: rpc.CodeUnknown, Message: err.Error() + "; `keepone status` shows whether it was done"}
		outcome = "outcome unknown: " + err.Error()
	case err != nil:
		outcome = "not done: " + err.Error()
	}
	s.AddEvent(ctx, core.AddEvent{EventKind: core.EventVolume, Service: service, Node: s.Node, Reason: what + ": " + outcome})
	return err
}

// beginVolumeJob begins the operation of a job. A claim and the undo of an adoption have none: they
// change no data, and the front-end is down until they are done.
func (s *Server) beginVolumeJob(ctx context.Context, c requests.Caller, request CreateRequest) (requests.Operation, error) {
	switch {
	case request.Claim, request.Undone:
		return requests.Operation{End: func() {}}, nil
	case request.Adoption != "":
		return s.Begin(ctx, c.Name, core.OperationAdoption, request.Service, "")
	}
	return s.Begin(ctx, c.Name, core.OperationRestore, request.Service, "")
}

// restoreError returns the error of a restore as a refusal if nothing was done.
func restoreError(err error) error {
	if failure := fault.WithCode(err, fault.CodeImageExists, fault.CodeBackupTarget); failure != nil {
		return rpc.Refuse("%s", failure.Message)
	}
	return err
}
