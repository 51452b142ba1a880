//go:build cgo

package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/opennebula/daemon"
	"github.com/keepone-ha/keepone/pkg/storage/rbd"
)

// helperStorageFence executes one daemon.FenceJob. The daemon kills it if it hangs.
func helperStorageFence(ctx context.Context, stdin io.Reader, stdout io.Writer) error {
	var job daemon.FenceJob
	if err := helper.ReadOrder(bufio.NewReader(stdin), &job); err != nil {
		return err
	}
	ctx, cancel := context.WithDeadline(ctx, job.Deadline)
	defer cancel()
	done, err := doFenceJob(ctx, job)
	if err != nil {
		done.Failure = fault.AsFailure(err)
	}
	return json.NewEncoder(stdout).Encode(done)
}

// doFenceJob leaves its connection open, because the process exits afterwards.
func doFenceJob(ctx context.Context, job daemon.FenceJob) (done daemon.FenceDone, err error) {
	conn, err := rbd.Control(job.Ceph)
	if err != nil {
		return done, err
	}
	defer conn.FollowMaps()() // the lost host may have had an OSD
	switch job.Action {
	case daemon.FenceListMonitors:
		done.Addresses, err = conn.MonitorAddresses()
	case daemon.FenceCheckPermissions:
		err = checkFencePermissions(conn, job.Pools)
	case daemon.FenceListClients, daemon.FencePingClients:
		done.Clients, err = conn.ImageClients(job.Images, job.Action == daemon.FencePingClients)
	case daemon.FenceBlock:
		err = conn.BlockHost(ctx, job.HostBlock)
	case daemon.FenceListBlocked:
		done.Addresses, err = conn.BlockedHosts(job.Addresses)
	case daemon.FenceUnblock:
		err = conn.UnblockHost(ctx, job.Addresses)
	default:
		err = fmt.Errorf("unknown action %q", job.Action)
	}
	return done, err
}

func checkFencePermissions(conn *rbd.Conn, pools []string) error {
	for _, pool := range pools {
		err := conn.CheckReadable(pool)
		if err != nil && !fault.HasCode(err, fault.CodeImageMissing) { // that pool is in another Ceph cluster
			return err
		}
	}
	return conn.CheckMayUnblock()
}
