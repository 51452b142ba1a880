package volume

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// MethodGrow grows a volume: GrowRequest → api.Progress lines → Grown.
const MethodGrow = "volume-grow"

// GrowRequest requests a larger volume.
type GrowRequest struct {
	Service core.ServiceName
	Size    uint64 // bytes
	More    bool   `json:",omitempty"` // Size is added to the present size
}

// Grown is the result of GrowRequest.
type Grown struct {
	Was, Size  uint64 // bytes
	FileSystem bool   // it has grown too. Else it grows when the service starts
	NoCache    string `json:",omitempty"` // why the volume lost its cache; empty if it did not
}

// GrowJob grows an image, and the file system on it if it is mounted on this node.
type GrowJob struct {
	Size uint64 // bytes
	More bool   `json:",omitempty"` // Size is added to the present size
	// Run is the node's run directory, whose records list what to grow besides the image. If it is empty, only the
	// image grows.
	Run     string `json:",omitempty"`
	Service core.ServiceName
}

// workGrow is the work of a holder that grows its volume.
const workGrow = "grow"

// growTimeout is the timeout for the growth of a volume. A file system grows within seconds, and LVM takes longer
// for a cache.
const growTimeout = 5 * time.Minute

// growVolume grows a service's volume. Its holder does that, or this node if no node holds the service.
func (s *Server) growVolume(ctx context.Context, c requests.Caller, request GrowRequest, send func(any) error) (Grown, error) {
	if request.Size == 0 {
		return Grown{}, rpc.Refuse("a volume can't have size 0: specify --size, such as 60G")
	}
	holder, err := s.HolderOf(request.Service)
	if err != nil {
		return Grown{}, err
	}
	say := requests.NewProgress(ctx, send).Say
	if holder != "" {
		return requests.Ask[Grown](ctx, s.Server, c, holder, workGrow, request, say)
	}
	return requests.Detach(ctx, s.Server, say, func(ctx context.Context, say func(string)) (Grown, error) {
		return s.growHere(ctx, c.Name, request, say)
	})
}

// growHere grows the image, and the layers over it that this node uses. A repeated call completes one that was
// interrupted.
func (s *Server) growHere(ctx context.Context, by string, request GrowRequest, say func(string)) (Grown, error) {
	state := s.Cluster.State()
	spec := state.Spec.Service(request.Service)
	if spec == nil {
		return Grown{}, requests.NoService(request.Service)
	}
	if !s.growing.TryLock() {
		return Grown{}, rpc.Refuse("%s is already growing a volume: repeat the command when that has finished", s.Node)
	}
	defer s.growing.Unlock()
	growing, err := s.Begin(ctx, by, core.OperationGrow, request.Service, "")
	if err != nil {
		return Grown{}, err
	}
	defer growing.End()
	job := Job{
		Volume: storage.Volume{Ceph: s.Jobs.Ceph, Spec: spec.Volume, RunDir: release.Dir(s.Jobs.RunDir, request.Service)},
		Grow:   &GrowJob{Size: request.Size, More: request.More, Run: s.Jobs.RunDir, Service: request.Service},
		Limit:  growTimeout, Epoch: state.Services[request.Service].Epoch + 1, NodeNumber: s.nodeNumber(&state, spec.Volume),
	}
	if g := state.Services[request.Service].Grant; g == nil || g.Node != s.Node {
		job.Grow.Run = "" // a record here is of an earlier run
		if g != nil && spec.Volume.LUN != "" {
			return Grown{}, rpc.Refuse("%s has moved to %s: repeat the command", request.Service, g.Node)
		}
	}
	var grown Grown
	err = s.Jobs.Run(ctx, job, func(p JobProgress) {
		if p.Step != "" {
			say(p.Step)
		}
		if p.Grown != nil {
			grown = *p.Grown
		}
	})
	failedMidway := err != nil && !refusesGrowth(err)
	if grown.Was != grown.Size || failedMidway {
		s.AddEvent(ctx, core.AddEvent{EventKind: core.EventVolume, Service: request.Service, Node: s.Node, Reason: growthText(grown, by, err)})
	}
	switch {
	case err == nil:
		return grown, nil
	case refusesGrowth(err):
		return grown, rpc.Refuse("%v", err)
	case errors.Is(err, helper.ErrControl):
		return grown, &rpc.Error{Code: rpc.CodeUnknown, Message: err.Error() + "; repeat the command, which completes what is left"}
	}
	return grown, fmt.Errorf("%w. Repeat the command, which completes what is left", err)
}

// refusesGrowth reports whether nothing was changed, because the request can't be executed.
func refusesGrowth(err error) bool {
	return fault.HasCode(err, fault.CodeImageLarger, fault.CodeImageFeatures, fault.CodeImageUnfinished, fault.CodeVolumeFull)
}

// growthText returns the line for the history.
func growthText(grown Grown, by string, err error) string {
	text := "grow its volume, requested by " + by
	if grown.Size > 0 {
		text = fmt.Sprintf("grow its volume from %d to %d MiB, requested by %s", grown.Was>>20, grown.Size>>20, by)
	}
	if err != nil {
		return text + ": not completed: " + err.Error()
	}
	return text + ": done"
}
