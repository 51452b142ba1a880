package lun

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

const (
	// responseTimeout is the timeout for the first active path that responds, and stragglerTimeout for the others
	// after that.
	responseTimeout  = 4 * time.Second
	stragglerTimeout = time.Second
)

// Unit is a LUN on the paths that have responded when it was opened. It implements takeover.Unit.
type Unit struct {
	layout
	// NodeNumber is takeover.LUN.NodeNumber. A job sets it before it borrows the LUN.
	NodeNumber int

	spec  core.VolumeSpec
	id    string // see idOf
	run   string // directory for files that last until the next boot
	live  []path // the first one is active
	size  uint64 // as the target reports it now
	block uint32
}

func (u *Unit) fail(code fault.Code, format string, args ...any) error {
	return &fault.Failure{Code: code, Message: "LUN " + u.spec.Name() + " " + fmt.Sprintf(format, args...)}
}

// pathReport is what a path responds when the LUN is opened.
type pathReport struct {
	path
	names []string
	size  uint64
	block uint32
	err   error // the path can't be used
}

// examine determines the LUN behind a path, and whether the path is active.
func (p path) examine() pathReport {
	r := pathReport{path: p}
	r.names, r.err = p.identity()
	if r.err != nil {
		return r
	}
	if len(r.names) == 0 {
		r.err = fmt.Errorf("%s reports no identifier", p.block)
		return r
	}
	r.size, r.block, r.err = p.capacity()
	if r.err == nil && !errors.Is(p.testReady(), errNotReady) {
		return r
	}
	// A standby path needs the holder's key too, because the target can make it the active one at any time.
	if _, err := p.reserveIn(readKeys); err != nil {
		r.err = cmp.Or(r.err, fmt.Errorf("%s is not ready", p.block))
		return r
	}
	r.standby = true
	return r
}

// Open queries the identity of the LUN on each path, because the kernel only knows the result of its last scan.
func Open(ctx context.Context, spec core.VolumeSpec) (*Unit, error) {
	return open(ctx, spec, "/sys", "/run")
}

func open(ctx context.Context, spec core.VolumeSpec, sys, run string) (*Unit, error) {
	u := &Unit{layout: readLayout(sys, spec.LUN), spec: spec, id: idOf(spec), run: run}
	if len(u.paths) == 0 {
		return nil, u.fail(fault.CodeImageMissing, "is not on this node: check the login to its target, and `ls /dev/disk/by-id`")
	}
	var active, standby []path
	var problems []string
	for _, r := range examineAll(ctx, u.paths) {
		switch {
		case len(r.names) > 0 && !slices.Contains(r.names, spec.LUN):
			return nil, u.fail(fault.CodeImageStranger, "was replaced: its path %s now leads to %s. Correct the target, or remove the path with `rescan-scsi-bus.sh -r`",
				r.name, filepath.Base(r.names[0]))
		case r.standby:
			standby = append(standby, r.path)
		case r.err != nil:
			problems = append(problems, r.err.Error())
		default:
			active = append(active, r.path)
			u.size, u.block = r.size, r.block
		}
	}
	u.live = slices.Concat(active, standby)
	why := strings.Join(append(problems, "check the target, and the network or fabric to it"), "; ")
	switch {
	case len(u.live) == 0:
		return nil, u.fail(fault.CodeCephAway, "responds on none of its %d paths: %s", len(u.paths), why)
	case len(active) == 0:
		return nil, u.fail(fault.CodeCephAway, "has no active path on this node, and %d of %d are on standby or not ready: see `multipath -ll`; %s",
			len(standby), len(u.paths), why)
	case u.size <= Area || u.block < headerSize || u.block > Area:
		return nil, u.fail(fault.CodeImageEmpty, "has a size of %d bytes: its target has lost the storage behind it. Repair that, and create nothing on it", u.size)
	}
	return u, nil
}

// examineAll returns the reports of the paths that respond in time, sorted by name.
func examineAll(ctx context.Context, paths []path) (reports []pathReport) {
	running := slices.DeleteFunc(slices.Clone(paths), func(p path) bool { return !p.running })
	responses := make(chan pathReport, len(running))
	for _, p := range running {
		go func() { responses <- p.examine() }() // returns with the kernel's timeout
	}
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	hasActive := false
	for range running {
		r, _, err := clock.Receive(ctx, responses)
		if err != nil {
			break
		}
		reports = append(reports, r)
		if r.err == nil && !r.standby && !hasActive {
			hasActive = true
			defer time.AfterFunc(stragglerTimeout, cancel).Stop()
		}
	}
	slices.SortFunc(reports, func(a, b pathReport) int { return strings.Compare(a.name, b.name) })
	return reports
}

// onActivePath runs a command for blocks on the first path that is ready for it, and moves that path to the front.
// The target may have switched its controllers since Open.
func (u *Unit) onActivePath(command func(path) error) (err error) {
	for i, p := range u.live {
		err = command(p)
		if !errors.Is(err, errNotReady) {
			u.live[0], u.live[i] = u.live[i], u.live[0]
			return err
		}
	}
	return err
}

// Lock keeps other processes of this node from changing keys and devices, and reads the devices again.
func (u *Unit) Lock(ctx context.Context) (unlock func(), err error) {
	f, err := os.OpenFile(u.runFile("lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock the LUN: %w", err)
	}
	for unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil {
		if err := clock.Pause(ctx, 10*time.Millisecond); err != nil {
			return nil, errors.Join(fmt.Errorf("wait for another process that uses the LUN: %w", err), f.Close())
		}
	}
	u.layout = readLayout(u.sys, u.spec.LUN)
	return func() { _ = f.Close() }, nil
}

func (u *Unit) runFile(suffix string) string {
	return filepath.Join(u.run, "keepone-lun-"+u.id+"."+suffix)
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
	can, _, err := u.live[0].persistence()
	for _, p := range u.live {
		if err == nil {
			err = p.reserveOut(registerAndIgnore, 0, key, can)
		}
	}
	if err != nil && can {
		return fmt.Errorf("%w. Check that the target can store reservations: see /usr/share/doc/keepone/how-to/luns.md, Target requirements", err)
	}
	return err
}

// Preempt implements takeover.Unit. It uses the plain PREEMPT only on a target for which CanAbort is false, so that
// a fence never takes it for a proof (I6).
func (u *Unit) Preempt(ctx context.Context, own, other takeover.Key) error {
	err := u.live[0].reserveOut(preemptAndAbort, own, other, false)
	if !errors.Is(err, errUnsupported) {
		return err
	}
	aborts, untested := u.CanAbort(ctx, own)
	if aborts || untested != nil {
		return errors.Join(err, untested)
	}
	return u.live[0].reserveOut(preempt, own, other, false)
}

// CanAbort implements takeover.AbortTester.
func (u *Unit) CanAbort(_ context.Context, own takeover.Key) (bool, error) {
	return u.live[0].supports(preemptAndAbort, own)
}

// Reserve implements takeover.Unit.
func (u *Unit) Reserve(_ context.Context, own takeover.Key) error {
	return u.live[0].reserveOut(reserve, own, 0, false)
}

// Header returns nil if the LUN has none.
func (u *Unit) Header() (*Header, error) {
	block := make([]byte, u.block)
	err := u.onActivePath(func(p path) error { return p.readFirst(block) })
	if errors.Is(err, takeover.ErrConflict) {
		return nil, u.fail(fault.CodeImageStranger, "is reserved by another machine, which blocks reads by other machines: see `sg_persist -r %s`", u.spec.LUN)
	}
	if err != nil {
		return nil, err
	}
	h, err := parseHeader(block)
	if err != nil {
		return nil, u.fail(fault.CodeImageFeatures, "can't be used: %v", err)
	}
	return h, nil
}

// SetHeader fails unless this node is registered.
func (u *Unit) SetHeader(h Header) error {
	block := make([]byte, u.block)
	err := h.encode(block)
	if err == nil {
		err = u.onActivePath(func(p path) error { return p.writeFirst(block) })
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

// Undisturbed returns a check that fails once another node or grant has taken the LUN (I8).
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
			return errors.New("the service has started or moved in the meantime: repeat the command")
		}
		return err
	}, err
}
