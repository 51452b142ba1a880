package lun

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive"
	"github.com/keepone-ha/keepone/pkg/node/activate/takeover"
)

// DeviceName returns the name of the device over the LUN, below a service's own one.
func DeviceName(top string) string { return top + deviceSuffix }

// JobDevice returns the name of the device of a job.
func (u *Unit) JobDevice() string { return jobPrefix + u.spec.WWN() }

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
			return takeover.LUN{}, fmt.Errorf("this node still has the device %s over the LUN, so it takes no key", name)
		}
	}
	u.own = nil
	return takeover.LUN{Unit: u, Node: hostName()}, nil
}

// base returns the device of multipathd, or else the first path. It has the kernel read the size again if the
// LUN has grown.
func (u *Unit) base(ctx context.Context, size uint64) (string, error) {
	small := func(device string) bool {
		sectors, _ := strconv.ParseUint(u.read(device, "size"), 10, 64) // 0 is too small
		return sectors < size/512
	}
	for _, p := range u.live {
		if small(p.name) {
			if err := os.WriteFile(filepath.Join(u.sys, "block", p.name, "device/rescan"), []byte("1"), 0); err != nil {
				return "", fmt.Errorf("read the size of %s again: %w", p.name, err)
			}
		}
	}
	if u.multipath == "" {
		return u.live[0].block, nil
	}
	if small(u.multipath) {
		if _, err := drive.Run(ctx, "multipathd", "resize", "map", u.read(u.multipath, "dm/name")); err != nil {
			return "", fmt.Errorf("grow the multipath device: %w", err)
		}
	}
	return "/dev/" + u.multipath, nil
}

// Base returns the device with the whole LUN, for reading.
func (u *Unit) Base(ctx context.Context, h Header) (string, error) { return u.base(ctx, h.Size) }

// Attach creates a device for the volume behind the Area, or gives it a new size. It needs the Lock.
func (u *Unit) Attach(ctx context.Context, name string, size uint64) (device string, err error) {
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
		steps, base = [][]string{{"reload", name}, {"resume", "--noflush", "--nolockfs", "--noudevrules", name}}, "/dev/"+u.list(u.own[at], "slaves/*")[0]
	}
	steps[0] = append(steps[0], "--table", fmt.Sprintf("0 %d linear %s %d", (size-Area)/512, base, Area/512))
	for _, step := range steps {
		if _, err := drive.Run(ctx, append([]string{"dmsetup"}, step...)...); err != nil {
			return "", fmt.Errorf("lay a device over %s: %w", base, err)
		}
	}
	if device = u.named(name); device == "" {
		return "", fmt.Errorf("the device %s was removed at once", name)
	}
	return "/dev/" + device, nil
}

// removeLimit bounds Remove, which also runs after its caller's time has ended.
const removeLimit = time.Minute

// Remove removes a device of Attach, with the devices of LVM over it. One of those that a process has open is cut
// off. The key stays.
func Remove(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, removeLimit)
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
	if _, err := drive.Run(ctx, append(append([]string{"dmsetup"}, args...), name)...); err != nil && l.named(name) != "" {
		return err
	}
	return nil
}

// Tended remembers for each LUN on which paths the holder's key was found.
type Tended map[string]string

// Tend gives the key of a holder on this node to paths that lack it. Writes on them would fail.
func (t Tended) Tend(ctx context.Context, u *Unit) error {
	device, own := u.holder()
	if device == "" {
		return nil
	}
	r, err := u.live[0].reservation()
	if errors.Is(err, takeover.ErrNoReservations) {
		return nil
	}
	paths, suspended := fmt.Sprint(own, u.live), u.read(device, "dm/suspended") == "1"
	registered := len(slices.DeleteFunc(r.Keys, func(k takeover.Key) bool { return k != own }))
	replaced := r.Holder != 0 && r.Holder != own && registered == 0
	if err != nil || !suspended && (replaced || t[u.spec.LUN] == paths && r.Holder == own && registered >= len(u.live)) {
		return err
	}
	unlock, err := u.Lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if now, key := u.holder(); now != device || key != own {
		return nil
	}
	// To replace a key by itself fails on a path that does not have it, and registers none.
	lacks := slices.ContainsFunc(u.live, func(p path) bool { return p.reserveOut(register, own, own, r.Lasting) != nil })
	if lacks || r.Holder != own || u.read(device, "dm/suspended") == "1" {
		return u.rejoin(ctx, u.read(device, "dm/name"), own)
	}
	t[u.spec.LUN] = paths
	return nil
}

// holder returns the device of a service on this node, and its key.
func (u *Unit) holder() (device string, key takeover.Key) {
	for _, device := range u.own {
		name, is := strings.CutSuffix(u.read(device, "dm/uuid"), deviceSuffix)
		if epoch, err := strconv.ParseUint(name[strings.LastIndexByte(name, '-')+1:], 10, 32); is && err == nil {
			return device, u.Key(core.Epoch(epoch))
		}
	}
	return "", 0
}

// rejoin holds the writes back while the key is registered: this holder may have been cut off a moment ago (I6).
// After an error they wait until the next call succeeds.
func (u *Unit) rejoin(ctx context.Context, name string, own takeover.Key) error {
	_, err := drive.Run(ctx, "dmsetup", "suspend", "--noflush", "--nolockfs", "--noudevsync", name)
	if err == nil {
		err = takeover.LUN{Unit: u}.Rejoin(ctx, own)
	}
	if err == nil {
		_, err = drive.Run(ctx, "dmsetup", "resume", "--noudevsync", name)
	}
	if err != nil {
		return fmt.Errorf("register the holder's key again: %w", err)
	}
	return nil
}
