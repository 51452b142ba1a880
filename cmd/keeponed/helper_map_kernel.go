//go:build cgo

package main

import (
	"context"
	"errors"

	"github.com/keepone-ha/keepone/pkg/node/activate"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/krbd"
	"github.com/keepone-ha/keepone/pkg/storage/rbd"
)

// mapKernel maps through the kernel. No process stays, so this function does what the data client
// would do.
func mapKernel(ctx context.Context, plan helper.Plan) (helper.Mapped, error) {
	cache := activate.BeginCache(ctx, plan)
	control, err := rbd.Control(plan.Volume.Ceph)
	if err != nil {
		return helper.Mapped{}, err
	}
	defer control.Close()
	defer control.FollowMaps()()
	if err := prepare(ctx, control, plan, false); err != nil {
		return helper.Mapped{}, err
	}
	if err := activate.Ready(ctx, activate.RunDir(plan.Run), guardLease{plan.Run}, plan); err != nil {
		return helper.Mapped{}, err
	}
	known, err := control.Settle(ctx, plan.Volume.Spec)
	if err != nil {
		return helper.Mapped{}, err
	}
	from := krbd.Cluster{Options: control.MapOptions(), Monitors: control.Monitors(), OSDMap: known}
	mapImage := func() (helper.Mapped, error) {
		image, err := acquireKernel(ctx, control, plan, from)
		if err != nil {
			return helper.Mapped{}, err
		}
		mapped, err := cache.Over(ctx, image)
		if err != nil {
			return helper.Mapped{}, errors.Join(err, krbd.Unmap(context.WithoutCancel(ctx), image.Device))
		}
		return mapped, nil
	}
	inspect := func() (*storage.Image, error) { return control.Inspect(plan.Volume.Spec) }
	return activate.TrackKernelLock(plan, mapImage, inspect)
}

// acquireKernel maps the image with its lock, and unmaps it again if a later grant exists.
func acquireKernel(ctx context.Context, control *rbd.Conn, plan helper.Plan, from krbd.Cluster) (helper.Mapped, error) {
	device, address, err := krbd.Map(ctx, plan.Volume, from)
	if err != nil {
		return helper.Mapped{}, err
	}
	// The lock is held. A higher epoch now means that a later grant exists (I1, I2).
	seen, err := control.Inspect(plan.Volume.Spec)
	if err == nil {
		err = rbd.Fit(plan.Volume.Spec, seen, plan.Epoch)
	}
	if err != nil {
		return helper.Mapped{}, errors.Join(err, krbd.Unmap(context.WithoutCancel(ctx), device))
	}
	return helper.Mapped{Device: device, Address: address}, nil
}
