package lun

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

// Content returns the header, or nil for an empty LUN. It refuses a LUN that something else uses, or has written.
// The header of another cluster or service is returned with the error.
func (u *Unit) Content(ctx context.Context) (*Header, error) {
	h, err := u.ContentOfAnyOwner(ctx)
	if h == nil {
		return nil, err
	}
	return h, u.checkOwner(*h)
}

// checkOwner refuses the volume of another cluster or service. A target without reservations, or one that has lost
// them, has no key that would show the owner (I8).
func (u *Unit) checkOwner(h Header) error {
	if h.Owner == "" || h.Owner == ownerTag(u.spec.Owner) {
		return nil
	}
	return u.fail(fault.CodeImageStranger, "contains the volume of %q, not that of %q: check that it is the right LUN. "+
		"If that service no longer uses it, run `keepone volume claim`", h.Owner, u.spec.Owner)
}

// ContentOfAnyOwner is Content for a claim.
func (u *Unit) ContentOfAnyOwner(ctx context.Context) (*Header, error) {
	if len(u.foreign) > 0 {
		return nil, u.fail(fault.CodeImageStranger, "is used on this node by %s", u.foreign[0])
	}
	h, err := u.Header()
	if h != nil || err != nil {
		return h, err
	}
	// Header has moved an active path to the front: blkid would find nothing on a standby path. The kernel keeps
	// old blocks of a path for as long as multipathd keeps it open.
	if _, err := program.Run(ctx, "blockdev", "--flushbufs", u.live[0].block); err != nil {
		return nil, fmt.Errorf("find out what is on the LUN: %w", err)
	}
	const nothingFound = 2
	out, err := program.Output(ctx, "blkid", "--probe", "--output", "value", "--match-tag", "TYPE", "--match-tag", "PTTYPE", u.live[0].block)
	switch ran, is := errors.AsType[*program.Error](err); {
	case is && ran.Code == nothingFound:
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("find out what is on the LUN: %w", err)
	}
	return nil, u.fail(fault.CodeImageStranger, "contains other data (%s): check that it is the right LUN. If that data is not needed, erase it with `wipefs --all %s`",
		strings.Join(strings.Fields(string(out)), ", "), u.spec.LUN)
}

// Volume returns the header of a complete volume, and refuses every other LUN.
func (u *Unit) Volume(ctx context.Context) (Header, error) {
	switch h, err := u.Content(ctx); {
	case err != nil && h != nil:
		return *h, err
	case err != nil:
		return Header{}, err
	case h == nil:
		return Header{}, u.fail(fault.CodeImageMissing, "is empty. If it had a volume, check its target. Otherwise run `keepone volume create` or `keepone volume restore`")
	case h.Making != "":
		return *h, u.incomplete(*h)
	case h.WWN != u.id:
		return *h, u.fail(fault.CodeImageCopy, "is a copy of %s, and may be older. To use it, run `keepone volume claim`", describeID(h.WWN))
	default:
		return *h, u.Fits(h.Size)
	}
}

// Fits refuses a LUN that is smaller than a volume.
func (u *Unit) Fits(size uint64) error {
	if u.size < size {
		return u.fail(fault.CodeVolumeFull, "has %d MiB, and the volume needs %d MiB: grow it on its target", u.size>>20, (size+1<<20-1)>>20)
	}
	return nil
}

// Inspect returns the state of the LUN, including the reason why this node can't start from it. It also gives this
// node's devices the size of a volume that has grown, so that a failover does not depend on that.
func (u *Unit) Inspect(ctx context.Context) (*storage.Image, error) {
	h, problem := u.Volume(ctx)
	if problem == nil {
		problem = u.followGrowth(ctx, h.Size)
	}
	if problem == nil {
		problem = u.checkLeftovers(h)
	}
	seen := &storage.Image{Size: cmp.Or(h.ThinSize, h.Size), Epoch: h.Epoch}
	r, err := u.live[0].reservation()
	if err != nil && !errors.Is(err, takeover.ErrNoReservations) {
		return nil, err
	}
	for _, key := range r.Keys {
		if u.isOwn(key) {
			seen.Epoch = max(seen.Epoch, key.Epoch())
		} else if problem == nil {
			problem = errors.New(takeover.Stranger(key))
		}
	}
	if problem != nil {
		seen.Problem = problem.Error()
	}
	return seen, nil
}

// isOwn reports whether a key is of this LUN's service.
func (u *Unit) isOwn(key takeover.Key) bool { return key.Related(u.Key(0)) }

// Check loads the kernel's modules, so that a failover needs no root disk for them. It finds out whether a holder
// can be cut off.
func (u *Unit) Check(ctx context.Context) (*storage.Checked, error) {
	if _, err := program.Run(ctx, "modprobe", "--all", "sg", "dm-multipath", "dm-round-robin"); err != nil {
		return nil, fmt.Errorf("a LUN needs the kernel modules sg and dm-multipath: %w", err)
	}
	if u.spec.Thin {
		if _, err := program.Run(ctx, "modprobe", "dm-thin-pool"); err != nil {
			return nil, fmt.Errorf("a thin volume needs the kernel module dm-thin-pool: %w", err)
		}
		for program, deb := range map[string]string{"lvm": "lvm2", "thin_check": "thin-provisioning-tools"} {
			if _, err := exec.LookPath(program); err != nil {
				return nil, fmt.Errorf("a thin volume needs the program %s: install %s", program, deb)
			}
		}
	}
	return u.checkTarget(ctx)
}
