package volume

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/volume/rehearsal"
)

// MethodExport does a step of `keepone leave` with the volume of a stopped service: ExportRequest → api.Progress lines → nothing.
const MethodExport = "volume-export"

// ExportRequest copies a volume into a container of LXC, or retires the volume.
type ExportRequest struct {
	Service core.ServiceName
	// Dir is a directory on this node. Its ExportedRoot is replaced or updated, and it gets the file ExportedConfig.
	Dir  string
	Copy Copy
	// Retire marks the volume instead, so that no node starts it again.
	Retire bool `json:",omitempty"`
}

// Copy identifies the container that replaces a volume. I1: a retired volume has only one such container.
type Copy struct {
	ID string
	// ReplacesOther means that an operator has confirmed that any other copy is gone.
	ReplacesOther bool `json:",omitempty"`
}

// CopyIDLength fits into the first block of a LUN.
const CopyIDLength = 8

// The entries of ExportRequest.Dir. LXC can't start the container while its config has that name.
const (
	ExportedRoot   = "rootfs"
	ExportedConfig = "config.new"
)

// ExportJob copies the files of a volume.
type ExportJob struct {
	Service core.ServiceSpec
	Dir     string
	Copy    Copy
}

// export continues if its caller disconnects.
func (s *Server) export(ctx context.Context, c requests.Caller, request ExportRequest, send func(any) error) (struct{}, error) {
	state := s.Cluster.State()
	job, err := s.jobOfStopped(&state, request.Service)
	switch {
	case err != nil:
		return struct{}{}, err
	case !state.Services[request.Service].Stopped:
		return struct{}{}, rpc.Refuse("service %q could start at any time: `keepone service stop %[1]s` first", request.Service)
	case len(request.Copy.ID) != CopyIDLength:
		return struct{}{}, rpc.Refuse("%q is not the ID of a copy", request.Copy.ID)
	case !filepath.IsAbs(request.Dir):
		return struct{}{}, rpc.Refuse("%q is not an absolute path", request.Dir)
	}
	what := "copy its volume to " + request.Dir
	if request.Retire {
		what = "retire its volume, because the container has moved to " + request.Dir
		job.Complete, job.Limit = &CompleteJob{Left: &request.Copy}, completeTimeout
	} else {
		job.Export = &ExportJob{Service: *state.Spec.Service(request.Service), Dir: request.Dir, Copy: request.Copy}
	}
	return requests.Detach(ctx, s.Server, requests.NewProgress(ctx, send).Say, func(ctx context.Context, say func(string)) (struct{}, error) {
		for _, kind := range exportOperations(state.Level) {
			exporting, err := s.Begin(ctx, c.Name, kind, request.Service, "")
			if err != nil {
				return struct{}{}, err
			}
			defer exporting.End()
		}
		return struct{}{}, s.runRecorded(ctx, request.Service, what+", requested by "+c.Name, job, say)
	})
}

// exportOperations returns the operations of an export. I1: they keep two nodes from retiring the volume at once, because
// the retirement reads the mark and then sets it.
func exportOperations(level int) []core.OperationKind {
	if level < core.LevelOf(core.BeginOperation{OperationKind: core.OperationLeave}) {
		// Older members know no kind for it. These two exclude the same, because a growth excludes itself.
		return []core.OperationKind{core.OperationBackup, core.OperationGrow}
	}
	return []core.OperationKind{core.OperationLeave}
}

// MethodCopyInAdvance copies a snapshot of a running service, so that MethodExport only has to copy the later changes:
// ExportRequest → api.Progress lines → nothing. It is canceled when its caller disconnects.
const MethodCopyInAdvance = "volume-copy-in-advance"

// CopyClone copies a new snapshot to this node, see rehearsal.Runner.Copy.
type CopyClone func(ctx, daemon context.Context, service core.ServiceSpec, job rehearsal.CopyJob, say func(string)) (left, err error)

// CanCopyInAdvance reports whether a node can clone the volume of a running service.
func CanCopyInAdvance(state *core.State, service core.ServiceName, node core.NodeName) bool {
	spec, grant := state.Spec.Service(service), state.Services[service].Grant
	if spec == nil || grant == nil || grant.Phase != core.PhaseRunning || !spec.Volume.HasSnapshots() {
		return false
	}
	return !spec.Volume.Thin || grant.Node == node
}

func (s *Server) copyInAdvance(caller context.Context, c requests.Caller, request ExportRequest, send func(any) error) (struct{}, error) {
	state := s.Cluster.State()
	switch {
	case !CanCopyInAdvance(&state, request.Service, s.Node):
		return struct{}{}, rpc.Refuse("%s can't clone the volume of %s: repeat the command", s.Node, request.Service)
	case !filepath.IsAbs(request.Dir):
		return struct{}{}, rpc.Refuse("%q is not an absolute path", request.Dir)
	}
	spec := *state.Spec.Service(request.Service)
	return requests.Detach(caller, s.Server, requests.NewProgress(caller, send).Say, func(daemon context.Context, say func(string)) (struct{}, error) {
		cloning, err := s.Begin(daemon, c.Name, core.OperationRehearsal, spec.Name, "")
		if err != nil {
			return struct{}{}, err
		}
		defer cloning.End()
		ctx, cancel := clock.WithCancelCause(caller)
		if spec.Volume.Thin {
			defer clock.Go(ctx, func(ctx context.Context) { s.endWhenHeld(ctx, spec.Name, cancel) })()
		}
		defer cancel(nil)
		left, err := s.CopyClone(ctx, daemon, spec, rehearsal.CopyJob{Dir: request.Dir, Began: time.Now(), StallLimit: stallTimeout}, say)
		if err != nil {
			return struct{}{}, errors.Join(err, leftOf(err, left))
		}
		if left != nil { // the daemon tries again
			say("the clone is not removed yet: " + left.Error())
		}
		return struct{}{}, nil
	})
}
