//go:build cgo

package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"maps"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/opennebula/daemon"
	"github.com/keepone-ha/keepone/pkg/storage/rbd"
)

// helperLocks executes one daemon.LocksJob. The daemon kills it if it hangs.
func helperLocks(ctx context.Context, stdin io.Reader, stdout io.Writer) error {
	var job daemon.LocksJob
	if err := helper.ReadOrder(bufio.NewReader(stdin), &job); err != nil {
		return err
	}
	done := daemon.LocksDone{Owners: map[string][]string{}}
	if err := doLocksJob(ctx, job, done.Owners); err != nil {
		done.Failure = fault.AsFailure(err)
	}
	return json.NewEncoder(stdout).Encode(done)
}

// doLocksJob continues after an image that it can't read, and returns the first error. The connection closes when
// the process exits.
func doLocksJob(ctx context.Context, job daemon.LocksJob, owners map[string][]string) (failed error) {
	conn, err := rbd.Control(job.Ceph)
	if err != nil {
		return err
	}
	defer conn.FollowMaps()() // the lost host may have had OSDs
	if len(job.CutOffAt) > 0 {
		return cutOffMachine(ctx, conn, job, owners)
	}
	if len(job.ListAt) > 0 {
		return listLocks(ctx, conn, job, owners)
	}
	for _, pool := range job.Pools {
		failed = cmp.Or(failed, conn.CheckReadable(pool))
	}
	found, err := conn.AllLockOwners(job.Images)
	maps.Copy(owners, found)
	failed = cmp.Or(failed, err)
	return cmp.Or(failed, conn.BlocklistAll(ctx, job.Blocklist))
}

// listLocks adds the clients of one machine's VMs to owners.
func listLocks(ctx context.Context, conn *rbd.Conn, job daemon.LocksJob, owners map[string][]string) error {
	for _, pool := range job.Pools {
		found, err := conn.VMLocksAt(ctx, pool, job.ListAt)
		if err != nil && !fault.HasCode(err, fault.CodeImageMissing) { // that pool is in another Ceph cluster
			return err
		}
		maps.Copy(owners, found)
	}
	return nil
}

// cutOffMachine blocklists the clients of one machine's VMs, and then adds them to owners.
func cutOffMachine(ctx context.Context, conn *rbd.Conn, job daemon.LocksJob, owners map[string][]string) error {
	all := map[string][]string{}
	var clients []string
	for _, pool := range job.Pools {
		found, err := conn.VMLocksAt(ctx, pool, job.CutOffAt)
		if err != nil {
			return err
		}
		for image, ofImage := range found {
			all[image] = ofImage
			clients = append(clients, ofImage...)
		}
	}
	slices.Sort(clients)
	if err := conn.BlocklistAll(ctx, slices.Compact(clients)); err != nil {
		return err
	}
	maps.Copy(owners, all)
	return nil
}
