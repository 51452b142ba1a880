package lun

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

// DeviceName returns the name of the device over the LUN, below a service's own one.
func DeviceName(top string) string { return top + deviceSuffix }

// JobDevice returns the name of the device of a job.
func (u *Unit) JobDevice() string { return jobPrefix + u.id }

// Key returns the key of this node as a holder.
func (u *Unit) Key(epoch core.Epoch) takeover.Key {
	return takeover.NewKey(u.spec.Owner, hostName(), epoch, true)
}

func hostName() string {
	name, _ := os.Hostname() // it only shows people whose key it is
	return name
}

// Storage returns the LUN for a takeover. It needs the Lock. A key would let an old device of this node write
// again, so there must be none (I6).
func (u *Unit) Storage(ctx context.Context) (takeover.LUN, error) {
	for _, device := range u.own {
		// The device of a job that was killed is not in use, unless it is still mounted. A backup is cut off.
		if name := u.read(device, "dm/name"); name != u.JobDevice() || Remove(ctx, name) != nil {
			return takeover.LUN{}, fmt.Errorf("this node still has the device %s over the LUN, so it does not register a key", name)
		}
	}
	u.own = nil
	return takeover.LUN{Unit: u, Node: hostName(), NodeNumber: u.NodeNumber}, nil
}

// base returns the device of multipathd, or else an active path, with at least the size.
func (u *Unit) base(ctx context.Context, size uint64) (string, error) {
	if err := u.growBase(ctx, size); err != nil {
		return "", err
	}
	return "/dev/" + u.baseDevice(), nil
}

// Base returns the device with the whole LUN, for reading. It has the size in the header.
func (u *Unit) Base(ctx context.Context, h Header) (string, error) { return u.base(ctx, h.Size) }

// Attach creates a device for the volume after the Area, or gives it a new size. It needs the Lock, and a key.
func (u *Unit) Attach(ctx context.Context, name string, size uint64) (device string, err error) {
	if err := u.refreshCacheMode(ctx); err != nil { // the new device inherits the mode
		return "", err
	}
	return u.attach(ctx, name, size)
}

func (u *Unit) attach(ctx context.Context, name string, size uint64, options ...string) (device string, err error) {
	base, err := u.base(ctx, size)
	if err != nil {
		return "", err
	}
	steps := [][]string{append([]string{"create", name, "--uuid", name, "--noudevrules"}, options...)} // udev is not to look for file systems or LVM
	if at := slices.IndexFunc(u.own, func(device string) bool { return u.read(device, "dm/name") == name }); at >= 0 {
		if u.read(u.own[at], "dm/suspended") != "0" {
			return "", errors.New("the volume waits for a path of its LUN")
		}
		steps = [][]string{{"reload", name}, {"resume", "--noflush", "--nolockfs", "--noudevrules", name}}
		base = "/dev/" + u.list(u.own[at], "slaves/*")[0]
	}
	steps[0] = append(steps[0], "--table", fmt.Sprintf("0 %d linear %s %d", (size-Area)/512, base, Area/512))
	for _, step := range steps {
		if _, err := program.Run(ctx, append([]string{"dmsetup"}, step...)...); err != nil {
			return "", fmt.Errorf("create a device on %s: %w", base, err)
		}
	}
	device = u.named(name)
	if device == "" {
		return "", fmt.Errorf("the device %s was removed immediately", name)
	}
	return "/dev/" + device, nil
}

// removeTimeout is the timeout for Remove, which also runs after its caller's deadline.
const removeTimeout = time.Minute

// Remove removes a device that Attach has created, with the devices of LVM over it. An LVM device that a process
// has open is cut off. The key stays.
func Remove(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	l := layout{sys: "/sys"}
	device := l.named(name)
	if device == "" {
		return nil
	}
	if err := l.removeAbove(ctx, device); err != nil {
		return err
	}
	return l.dmsetup(ctx, name, "remove", "--retry")
}

func (l layout) removeAbove(ctx context.Context, device string) error {
	for _, holder := range l.list(device, "holders/*") {
		name, uuid := l.read(holder, "dm/name"), l.read(holder, "dm/uuid")
		if name != "" && !strings.HasPrefix(uuid, "LVM-") {
			return fmt.Errorf("the device %s still uses the LUN", name)
		}
		if err := l.removeAbove(ctx, holder); err != nil {
			return err
		}
		if name == "" || l.dmsetup(ctx, name, "remove") == nil {
			continue
		}
		if err := errors.Join(l.dmsetup(ctx, name, "wipe_table", "--noflush", "--nolockfs"), l.dmsetup(ctx, name, "remove", "--deferred")); err != nil {
			return err
		}
	}
	return nil
}

// dmsetup succeeds also if the device is gone.
func (l layout) dmsetup(ctx context.Context, name string, args ...string) error {
	if _, err := program.Run(ctx, append(append([]string{"dmsetup"}, args...), name)...); err != nil && l.named(name) != "" {
		return err
	}
	return nil
}
