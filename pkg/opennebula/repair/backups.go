package repair

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/cloud"
	"github.com/keepone-ha/keepone/pkg/opennebula/reconcile"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// clockTolerance is how far the clock of Ceph may be behind that of the front-end.
const clockTolerance = time.Minute

// cleanUpBackups removes the snapshots of the interrupted backups that an order is about. OpenNebula 7 does that by itself, and
// uses other names. After a failure the order is still right, and the next backup reports the snapshot.
func (r *repair) cleanUpBackups(ctx context.Context, f reconcile.Finding) {
	var err error
	switch {
	case f.Order == reconcile.OrderFailure && f.State == "BACKUP" && !r.facts.IsOff(f.HostID):
		err = r.removeBackupSnapshots(ctx, f.VM, f.Host, f.State, r.facts.Details[f.VM].Last().Start)
	case f.Order == reconcile.OrderRetryJob: // this covers the VMs that were lost with their host
		job := r.facts.Jobs[slices.IndexFunc(r.facts.Jobs, func(job oned.BackupJob) bool { return job.ID == f.ObjectID })]
		for _, vm := range r.facts.VMs {
			if slices.Contains(job.Failed, vm.ID) && vmstate.OfListed(vm).Phase == vmstate.Running {
				err = errors.Join(err, r.removeBackupSnapshots(ctx, vm.ID, vm.Host, "RUNNING", job.Began))
			}
		}
	}
	if err != nil {
		r.server.Log.Warn("clean up after an interrupted backup", "service", string(r.service), "err", err)
	}
}

// removeBackupSnapshots does nothing if the VM has left the expected state, because a new backup may have begun.
func (r *repair) removeBackupSnapshots(ctx context.Context, vm int, host, expected string, began time.Time) error {
	if isOld, err := cloud.IsBeforeVersion7(ctx, r.client); err != nil || !isOld {
		return err
	}
	state, disks, err := r.client.CephDisks(ctx, vm)
	if err != nil || state != expected {
		return err
	}
	for image, options := range disks {
		err = errors.Join(err, r.server.LibvirtOverSSH(r.service, host).RemoveBackupSnapshot(ctx, image, options, began.Add(-clockTolerance)))
	}
	return err
}
