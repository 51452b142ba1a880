package driver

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
)

// This file decides when a driver loads. Each one needs about 0.3 s of a processor, and several hundred files.

// FewProcessors is the number up to which other work would delay the start of oned. With more, that work gains the time of the start.
const FewProcessors = 4

// StartLock is a file that is locked while the drivers should leave the processors to a starting oned.
type StartLock string

// OnedStart is that file in a container.
const OnedStart StartLock = "/run/keepone-oned-start"

// Hold holds the drivers back until release is called, or this process exits.
func (l StartLock) Hold() (release func(), err error) {
	file, err := os.OpenFile(string(l), os.O_RDONLY|os.O_CREATE, 0o644) //nolint:gosec // the drivers run as oneadmin
	if err != nil {
		return nil, fmt.Errorf("hold the drivers back: %w", err)
	}
	if err := unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil { //nolint:gosec // a descriptor is small
		return nil, errors.Join(fmt.Errorf("hold the drivers back: lock %s: %w", l, err), file.Close())
	}
	return func() { _ = file.Close() }, nil
}

func (l StartLock) isHeld() bool {
	file, err := os.Open(string(l))
	if err != nil {
		return false
	}
	defer func() { _ = file.Close() }()
	return errors.Is(unix.Flock(int(file.Fd()), unix.LOCK_SH|unix.LOCK_NB), unix.EWOULDBLOCK) //nolint:gosec // a descriptor is small
}

// AwaitTurn returns when the driver should load. That is at once if oned has sent it a request.
func (d Driver) AwaitTurn(ctx context.Context) error {
	for began := time.Now(); d.shouldWait(time.Since(began)); {
		n, err := d.unread()
		if err != nil || n > len(request) {
			return err
		}
		if err := clock.Pause(ctx, turnInterval); err != nil {
			return err
		}
	}
	return nil
}

func (d Driver) shouldWait(waited time.Duration) bool {
	if isRarelyUsed(d.Name) { // the restart of VMs after a failover needs the processors
		return waited < d.Limits.Defer
	}
	return waited < d.Limits.Hold && d.Start.isHeld()
}

// isRarelyUsed reports whether a driver is that of the marketplaces, of external address management, or of hosts without KVM.
func isRarelyUsed(name string) bool {
	words := strings.Fields(name)
	switch words[0] {
	case "one_market", "one_ipam":
		return true
	case "one_vmm_exec", "one_im_ssh":
		return slices.Contains(words, "lxc") || slices.Contains(words, "qemu")
	}
	return false
}
