package volume

import (
	"context"
	"path/filepath"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
)

// MethodExport does a step of `keepone leave` with the volume of a stopped service: ExportRequest → api.Progress lines → nothing.
const MethodExport = "volume-export"

// ExportRequest copies a volume into a container of LXC, or retires the volume.
type ExportRequest struct {
	Service core.ServiceName
	// Dir is a directory on this node. Its ExportedRoot is replaced, and it gets the file ExportedConfig.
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
