//go:build cgo

package jobs

import (
	"bufio"
	"context"
	"encoding/json"
	"io"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
	"github.com/keepone-ha/keepone/pkg/volume/backup/place"
)

// runBackupList executes one ListJob, and prints its ListResult. It changes nothing at the destination.
func runBackupList(ctx context.Context, stdin io.Reader, stdout io.Writer) error {
	var job volume.ListJob
	if err := helper.ReadOrder(bufio.NewReader(stdin), &job); err != nil {
		return err
	}
	var list backup.List
	store, err := place.Open(ctx, job.Place, cephClient(job.Ceph))
	if err == nil {
		list, err = store.List(ctx, job.Service)
	}
	result := volume.ListResult{List: volume.NewBackupList([]backup.List{list})}
	if err != nil {
		result.Failure = &fault.Failure{Code: fault.CodeBackupTarget, Message: place.Explain(job.Place, err)}
	}
	return json.NewEncoder(stdout).Encode(result)
}
