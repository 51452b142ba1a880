package volume

import (
	"context"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// MethodListBackups lists the backups of a service at the destination in the cluster document: ListBackups → BackupList.
const MethodListBackups = "backup-list"

// ListBackups requests the backups of one service.
type ListBackups struct {
	Service core.ServiceName
}

// ListJob is the request to the helper that reads a destination. It is a process of its own, because a share may hang.
type ListJob struct {
	Ceph    storage.Ceph
	Service core.ServiceName
	Place   core.BackupPlace
}

// ListResult is the only line of that helper.
type ListResult struct {
	List    BackupList
	Failure *fault.Failure `json:",omitempty"`
}

// listTimeout allows for restic with a remote repository.
const listTimeout = 30 * time.Second

func (s *Server) listBackups(ctx context.Context, _ requests.Caller, request ListBackups, _ func(any) error) (BackupList, error) {
	state := s.Cluster.State()
	spec := state.Spec.Service(request.Service)
	switch {
	case spec == nil:
		return BackupList{}, requests.NoService(request.Service)
	case spec.Backup.Place.To == "":
		return BackupList{}, rpc.Refuse("the cluster document has no [service.backup] destination for %s", request.Service)
	}
	place, err := s.openPlace(spec.Backup.Place)
	if err != nil {
		return BackupList{}, err
	}
	ctx, cancel := clock.WithTimeout(ctx, listTimeout)
	defer cancel()
	list, err := s.Jobs.List(ctx, ListJob{Ceph: s.Jobs.Ceph, Service: request.Service, Place: place})
	switch {
	case err != nil && ctx.Err() != nil:
		return BackupList{}, fmt.Errorf("%s has not responded within %s", spec.Backup.Place, listTimeout)
	case err != nil:
		return BackupList{}, rpc.Refuse("%s", publicText(err.Error())) // every caller with read access gets this
	}
	return list, nil
}

// runList runs the helper that reads a destination, and kills it when ctx is done.
func runList(ctx context.Context, h helper.Helpers, job ListJob) (BackupList, error) {
	child, err := helper.StartJob[ListResult](ctx, h, "backup-list", job)
	if err != nil {
		return BackupList{}, fmt.Errorf("start backup helper: %w", err)
	}
	defer child.Kill()
	result, err := child.Next(ctx, func(r ListResult) helper.Outcome { return helper.Outcome{Done: true, Failure: r.Failure} })
	return result.List, err
}
