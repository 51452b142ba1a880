package lun

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"

	"github.com/keepone-ha/keepone/pkg/drive"
	"github.com/keepone-ha/keepone/pkg/node/activate/takeover"
	"github.com/keepone-ha/keepone/pkg/node/worker"
)

// Content returns the header, or nil for an empty LUN. It refuses a LUN that something else uses, or has written.
func (u *Unit) Content(ctx context.Context) (*Header, error) {
	if len(u.foreign) > 0 {
		return nil, u.fail(worker.CodeImageStranger, "is used on this node by %s", u.foreign[0])
	}
	h, err := u.Header()
	if h != nil || err != nil {
		return h, err
	}
	// The kernel keeps old blocks of a path for as long as multipathd has it open.
	if _, err := drive.Run(ctx, "blockdev", "--flushbufs", u.live[0].block); err != nil {
		return nil, fmt.Errorf("find out what is on the LUN: %w", err)
	}
	const nothingFound = 2
	out, err := drive.Output(ctx, "blkid", "--probe", "--output", "value", "--match-tag", "TYPE", "--match-tag", "PTTYPE", u.live[0].block)
	switch ran, is := errors.AsType[*drive.Error](err); {
	case is && ran.Code == nothingFound:
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("find out what is on the LUN: %w", err)
	}
	return nil, u.fail(worker.CodeImageStranger, "has other data (%s): check that it is the right LUN. If that data may go, erase it with `wipefs --all %s`",
		strings.Join(strings.Fields(string(out)), ", "), u.spec.LUN)
}

// Volume returns the header of a complete volume, and refuses every other LUN.
func (u *Unit) Volume(ctx context.Context) (Header, error) {
	switch h, err := u.Content(ctx); {
	case err != nil:
		return Header{}, err
	case h == nil:
		return Header{}, u.fail(worker.CodeImageMissing, "is empty. If it had a volume, check its target. Otherwise run `keepone volume create` or `keepone volume restore`")
	case h.Making != "":
		return *h, u.fail(worker.CodeImageUnfinished, "is incomplete: a job began to fill it at %s. If that was interrupted, repeat its command", h.Making)
	case h.WWN != u.spec.WWN():
		return *h, u.fail(worker.CodeImageCopy, "is a copy of wwn-0x%.32s, and may be older. To use it, run `keepone volume claim`", h.WWN)
	default:
		return *h, u.Fits(h.Size)
	}
}

// Fits refuses a LUN that is smaller than a volume.
func (u *Unit) Fits(size uint64) error {
	if u.size < size {
		return u.fail(worker.CodeVolumeFull, "has %d MiB, and the volume needs %d MiB: grow it on its target", u.size>>20, (size+1<<20-1)>>20)
	}
	return nil
}

// Inspect returns the state of the LUN, with why no node can start from it.
func (u *Unit) Inspect(ctx context.Context) (*worker.Image, error) {
	h, problem := u.Volume(ctx)
	seen := &worker.Image{Size: cmp.Or(h.ThinSize, h.Size), Epoch: h.Epoch}
	r, err := u.live[0].reservation()
	if err != nil && !errors.Is(err, takeover.ErrNoReservations) {
		return nil, err
	}
	for _, key := range r.Keys {
		if key.Related(takeover.NewKey(u.spec.Owner, "", 0, false)) {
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

// Check loads the kernel's modules, so that a failover needs no root disk for them. It finds out whether a holder
// can be cut off.
func (u *Unit) Check(ctx context.Context) (*worker.Checked, error) {
	if _, err := drive.Run(ctx, "modprobe", "--all", "sg", "dm-multipath", "dm-round-robin"); err != nil {
		return nil, fmt.Errorf("a LUN needs the kernel modules sg and dm-multipath: %w", err)
	}
	if u.spec.Thin {
		if _, err := drive.Run(ctx, "modprobe", "dm-thin-pool"); err != nil {
			return nil, fmt.Errorf("a thin volume needs the kernel module dm-thin-pool: %w", err)
		}
		for program, deb := range map[string]string{"lvm": "lvm2", "thin_check": "thin-provisioning-tools"} {
			if _, err := exec.LookPath(program); err != nil {
				return nil, fmt.Errorf("a thin volume needs the program %s: install %s", program, deb)
			}
		}
	}
	switch can, _, err := u.live[0].lasts(); {
	case errors.Is(err, takeover.ErrNoReservations):
		return &worker.Checked{NoCutOff: err.Error()}, nil
	case err == nil && !can:
		return &worker.Checked{NoCutOff: "the target forgets its reservations without power (no APTPL)"}, nil
	default:
		return &worker.Checked{}, err
	}
}
