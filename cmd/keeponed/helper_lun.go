//go:build cgo

package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/activate"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/lun"
	"github.com/keepone-ha/keepone/pkg/storage/rollback"
)

// holdLUN takes the LUN, and only then creates a device over it. thin is nil for a plain volume. The devices stay
// only if use returns true.
func holdLUN(ctx context.Context, plan helper.Plan, use func(held helper.Mapped, thin *lun.Thin) (keep bool, err error)) error {
	u, err := lun.Open(ctx, plan.Volume.Spec)
	if err != nil {
		return err
	}
	unlock, err := u.Lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	store, err := u.Storage(ctx)
	if err == nil {
		_, err = u.Volume(ctx)
	}
	if err == nil {
		err = store.Take(ctx, storage.CutOff{Volume: plan.Volume.Spec, Epoch: plan.Epoch}, func(ctx context.Context) error {
			return activate.Ready(ctx, activate.RunDir(plan.Run), guardLease{plan.Run}, plan)
		})
	}
	if err != nil {
		return err
	}
	header, err := u.Volume(ctx) // the last holder may have grown it until now
	if err != nil {
		return err
	}
	header = u.Own(header) // an older version may have written it without its owner
	header.Started = plan.Epoch
	if err := u.SetHeader(header); err != nil {
		return err
	}
	name := lun.DeviceName(release.DeviceMapperName(plan.Service, plan.Epoch))
	held := helper.Mapped{Address: u.Key(plan.Epoch).String()}
	var thin *lun.Thin
	keep := false
	held.Device, err = u.Attach(ctx, name, header.Size)
	if header.Group != "" {
		thin = new(u.Thin(header, name, held.Device))
	}
	if err == nil {
		keep, err = use(held, thin)
	}
	if !keep {
		err = errors.Join(err, lun.Remove(context.WithoutCancel(ctx), name))
	}
	return err
}

// mapLUN leaves no process.
func mapLUN(ctx context.Context, plan helper.Plan) (mapped helper.Mapped, err error) {
	err = holdLUN(ctx, plan, func(held helper.Mapped, thin *lun.Thin) (_ bool, err error) {
		if thin != nil {
			if err = rollback.Check(ctx, thin, plan.Rollback); err == nil {
				held.Device, err = thin.Activate(ctx)
			}
		}
		if err == nil {
			mapped, err = activate.BeginCache(ctx, plan).Over(ctx, held)
		}
		return err == nil, err
	})
	return mapped, err
}

// rollBackLUN executes the order in the LUN's first block. It leaves no device.
func rollBackLUN(ctx context.Context, plan helper.Plan, approve func(address string) error) error {
	return holdLUN(ctx, plan, func(held helper.Mapped, thin *lun.Thin) (bool, error) {
		if err := approve(held.Address); err != nil || thin == nil {
			return false, err
		}
		note, err := rollback.Carry(ctx, thin)
		if note != "" {
			fmt.Fprintln(os.Stderr, note) // mapper.log
		}
		return false, err
	})
}

// volumeOf returns the volume that a request is about, or the zero value.
func volumeOf(r helper.Request) core.VolumeSpec {
	switch {
	case r.Inspect != nil:
		return r.Inspect.Volume
	case r.Check != nil:
		return r.Check.Volume
	case r.CutOff != nil:
		return r.CutOff.Volume
	}
	return core.VolumeSpec{}
}

// handleLUN needs no Ceph.
func (c *controller) handleLUN(r helper.Request, answer *helper.Response) error {
	ctx, cancel := context.WithTimeout(context.Background(), r.Limit)
	defer cancel()
	u, err := lun.Open(ctx, volumeOf(r))
	switch {
	case err != nil:
	case r.Check != nil:
		answer.Checked, err = u.Check(ctx)
	case r.Inspect != nil:
		if err = c.tended.Tend(ctx, u); err == nil {
			answer.Image, err = u.Inspect(ctx)
		}
	default:
		answer.CutOff, err = cutOffLUN(ctx, u, *r.CutOff)
	}
	return err
}

func cutOffLUN(ctx context.Context, u *lun.Unit, order storage.CutOff) (*storage.CutOffDid, error) {
	unlock, err := u.Lock(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	storage, err := u.Storage(ctx)
	if err == nil {
		_, err = u.Content(ctx) // a LUN with foreign data gets no reservation
	}
	if err != nil {
		return nil, err
	}
	did, err := storage.CutOff(ctx, order)
	return &did, err
}
