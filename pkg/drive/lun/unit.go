// Package lun has a volume on a LUN of iSCSI, Fibre Channel or SAS: its paths, its persistent reservations, its first
// block, and the device over it. Package takeover has the order of a takeover. Calls can hang in the kernel, so only
// helper processes make them.
package lun

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/activate/takeover"
	"github.com/keepone-ha/keepone/pkg/node/worker"
)

const (
	// answerLimit is for the first path that answers, and stragglerLimit for the others after that.
	answerLimit    = 4 * time.Second
	stragglerLimit = time.Second
)

// Unit is a LUN on the paths that have answered when it was opened. It implements takeover.Unit.
type Unit struct {
	layout
	spec  core.VolumeSpec
	live  []path
	size  uint64 // as the target reports it now
	block uint32
}

func (u *Unit) fail(code worker.Code, format string, args ...any) error {
	return &worker.Failure{Code: code, Message: "LUN " + u.spec.Name() + " " + fmt.Sprintf(format, args...)}
}

// Open asks each path what it leads to now. The kernel only knows what it was at the last scan.
func Open(ctx context.Context, spec core.VolumeSpec) (*Unit, error) {
	u := &Unit{layout: readLayout("/sys", spec.WWN()), spec: spec}
	if len(u.paths) == 0 {
		return nil, u.fail(worker.CodeImageMissing, "is not on this node: check the login to its target, and `ls /dev/disk/by-id`")
	}
	type answer struct {
		path
		names []string
		size  uint64
		block uint32
		err   error
	}
	answers, asked := make(chan answer, len(u.paths)), 0
	for _, p := range slices.DeleteFunc(slices.Clone(u.paths), func(p path) bool { return !p.running }) {
		asked++
		go func() { // ends with the kernel's timeout
			a := answer{path: p}
			if a.names, a.err = p.identity(); a.err == nil {
				a.size, a.block, a.err = p.capacity()
			}
			answers <- a
		}()
	}
	ctx, cancel := context.WithTimeout(ctx, answerLimit)
	defer cancel()
	why := "check the target, and the network or fabric to it"
	for range asked {
		a, _, err := clock.Receive(ctx, answers)
		if err != nil {
			break
		}
		if len(a.names) > 0 && !slices.Contains(a.names, spec.WWN()) {
			return nil, u.fail(worker.CodeImageStranger, "was replaced: its path %s now leads to wwn-0x%s. Correct the target, or remove the path with `rescan-scsi-bus.sh -r`", a.name, a.names[0])
		}
		if a.err != nil || len(a.names) == 0 {
			why = fmt.Sprint(errors.Join(a.err, errors.New(why)))
			continue
		}
		if u.live, u.size, u.block = append(u.live, a.path), a.size, a.block; len(u.live) == 1 {
			defer time.AfterFunc(stragglerLimit, cancel).Stop()
		}
	}
	slices.SortFunc(u.live, func(a, b path) int { return strings.Compare(a.name, b.name) })
	switch {
	case len(u.live) == 0:
		return nil, u.fail(worker.CodeCephAway, "answers on none of its %d paths: %s", len(u.paths), strings.ReplaceAll(why, "\n", "; "))
	case u.size <= Area || u.block < headerSize || u.block > Area:
		return nil, u.fail(worker.CodeImageEmpty, "has a size of %d bytes: its target has lost the storage behind it. Repair that, and create nothing on it", u.size)
	}
	return u, nil
}

// Lock keeps other processes of this node from changing keys and devices, and reads the devices again.
func (u *Unit) Lock(ctx context.Context) (unlock func(), err error) {
	f, err := os.OpenFile("/run/keepone-lun-"+u.spec.WWN()+".lock", os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock the LUN: %w", err)
	}
	for unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil {
		if err := clock.Pause(ctx, 10*time.Millisecond); err != nil {
			return nil, errors.Join(fmt.Errorf("wait for another process that uses the LUN: %w", err), f.Close())
		}
	}
	u.layout = readLayout(u.sys, u.spec.WWN())
	return func() { _ = f.Close() }, nil
}

// Reservations implements takeover.Unit.
func (u *Unit) Reservations(context.Context) (all []takeover.Reservation, err error) {
	for _, p := range u.live {
		r, err := p.reservation()
		if err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	return all, nil
}

// Register implements takeover.Unit. It waits for each path: a key that arrived later could let a holder write
// that was cut off meanwhile (I6).
func (u *Unit) Register(_ context.Context, key takeover.Key) error {
	can, _, err := u.live[0].lasts()
	for _, p := range u.live {
		if err == nil {
			err = p.reserveOut(registerAndIgnore, 0, key, can)
		}
	}
	if err != nil && can {
		return fmt.Errorf("%w. Check that the target can store reservations: see /usr/share/doc/keepone/lun.md.gz", err)
	}
	return err
}

// Preempt implements takeover.Unit.
func (u *Unit) Preempt(_ context.Context, own, other takeover.Key) error {
	return u.live[0].reserveOut(preemptAndAbort, own, other, false)
}

// Reserve implements takeover.Unit.
func (u *Unit) Reserve(_ context.Context, own takeover.Key) error {
	return u.live[0].reserveOut(reserve, own, 0, false)
}

// Header returns nil if the LUN has none.
func (u *Unit) Header() (*Header, error) {
	block := make([]byte, u.block)
	if err := u.live[0].readFirst(block); errors.Is(err, takeover.ErrConflict) {
		return nil, u.fail(worker.CodeImageStranger, "is reserved by another machine, which lets no other one read it: see `sg_persist -r %s`", u.spec.LUN)
	} else if err != nil {
		return nil, err
	}
	h, err := parseHeader(block)
	if err != nil {
		return nil, u.fail(worker.CodeImageFeatures, "can't be used: %v", err)
	}
	return h, nil
}

// SetHeader fails unless this node is registered.
func (u *Unit) SetHeader(h Header) error {
	block := make([]byte, u.block)
	err := h.encode(block)
	if err == nil {
		err = u.live[0].writeFirst(block)
	}
	if err != nil {
		return fmt.Errorf("write the first block of the LUN: %w", err)
	}
	return nil
}

// Epoch implements takeover.Unit.
func (u *Unit) Epoch(context.Context) (core.Epoch, error) {
	h, err := u.Header()
	if h == nil {
		return 0, err
	}
	return h.Epoch, nil
}

// SetEpoch implements takeover.Unit. A LUN without a volume is left as it is: its key has the epoch.
func (u *Unit) SetEpoch(_ context.Context, epoch core.Epoch) error {
	h, err := u.Header()
	if h == nil {
		return err
	}
	h.Epoch = max(h.Epoch, epoch)
	return u.SetHeader(*h)
}

// Undisturbed returns a check that fails once another node or grant has had the LUN (I8).
func (u *Unit) Undisturbed() (check func() error, err error) {
	read := func() (string, error) {
		r, err := u.live[0].reservation()
		epoch, unread := u.Epoch(context.Background())
		return fmt.Sprint(r.Holder, epoch), errors.Join(err, unread)
	}
	before, err := read()
	return func() error {
		now, err := read()
		if err == nil && now != before {
			return errors.New("the service has started or moved meanwhile: repeat the command")
		}
		return err
	}, err
}
