//go:build cgo

package rbd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/ceph/go-ceph/rbd"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

const (
	// blocklistFor is how long a client stays cut off. It must outlast every pause that an old holder can wake
	// from: a short entry led to corruption in tests. Entries are left to expire, because a new mapping has a new
	// address.
	blocklistFor = 10 * 365 * 24 * time.Hour
	// blocklistMin is the shortest remaining time of an entry that is not renewed.
	blocklistMin = 2 * 365 * 24 * time.Hour
)

// Image is one image through a control connection. It implements takeover.Image.
type Image struct {
	conn   *Conn
	volume core.VolumeSpec
	img    *rbd.Image
	self   []string
}

// Open opens the image for changes. others are the addresses of this holder's own clients besides the connection.
func (c *Conn) Open(volume core.VolumeSpec, others ...string) (*Image, error) {
	self, err := c.Address()
	if err != nil {
		return nil, err
	}
	img, err := c.open(volume, false)
	if err != nil {
		return nil, err
	}
	return &Image{conn: c, volume: volume, img: img, self: append(others, self)}, nil
}

// Close closes the image, not the connection.
func (i *Image) Close() error { return classify(i.img.Close(), "close image") }

// RaiseEpoch implements takeover.Image.
func (i *Image) RaiseEpoch(ctx context.Context, to core.Epoch) (core.Epoch, error) {
	ioctx, err := i.conn.pool(i.volume)
	if err != nil {
		return 0, err
	}
	return raiseEpoch(ctx, ioctx, i.img, to)
}

// Clients implements takeover.Image.
func (i *Image) Clients(context.Context) (takeover.Clients, error) {
	var c takeover.Clients
	owners, err := i.img.LockGetOwners()
	switch {
	case errno(err) == unix.EBUSY:
		return c, i.lockedByHand()
	case err != nil && !isNoOwner(err):
		return c, classify(err, "list lock owners")
	}
	for _, o := range owners {
		c.Owners = append(c.Owners, normalizeAddress(o.Owner))
	}
	if len(c.Owners) > 0 {
		if c.Job, err = readJobClient(i.img); err != nil {
			return c, err
		}
	}
	c.Watchers, err = watchers(i.img, i.self)
	return c, err
}

// lockedByHand names a lock that was not taken by librbd, such as one from `rbd lock add`. It has no client that
// could be cut off, and librbd does not break such locks.
func (i *Image) lockedByHand() error {
	name := i.volume.Name()
	_, lockers, err := i.img.ListLockers()
	if err != nil || len(lockers) == 0 {
		return fail(fault.CodeImageStranger, "image %s has a lock that was created by hand: see `rbd lock ls %[1]s`, remove it with `rbd lock rm`", name)
	}
	l := lockers[0]
	return fail(fault.CodeImageStranger, "image %s has a lock %q that %s created by hand at %s: see `rbd lock ls %[1]s`; if it is not needed: `rbd lock rm %[1]s '%[2]s' %[3]s`",
		name, l.Cookie, l.Client, normalizeAddress(l.Addr))
}

func watchers(img *rbd.Image, self []string) ([]string, error) {
	listed, err := img.ListWatchers()
	if err != nil {
		return nil, classify(err, "list watchers")
	}
	var others []string
	for _, w := range listed {
		if !slices.Contains(self, normalizeAddress(w.Addr)) {
			others = append(others, normalizeAddress(w.Addr))
		}
	}
	slices.Sort(others)
	return slices.Compact(others), nil
}

func isNoOwner(err error) bool { return errors.Is(err, rbd.ErrNotFound) || errno(err) == unix.ENOENT }

// Break implements takeover.Image.
func (i *Image) Break(_ context.Context, owner string) error {
	err := i.img.LockBreak(rbd.LockModeExclusive, owner)
	switch errno(err) {
	case unix.ENOENT, unix.EBUSY: // not locked, or by another client: the next check shows it
		return nil
	}
	return classify(err, "break lock")
}

// Blocklist implements takeover.Image.
func (i *Image) Blocklist(ctx context.Context, addresses []string) (uint64, error) {
	if err := i.conn.blocklist(ctx, addresses); err != nil {
		return 0, err
	}
	epoch, err := i.conn.osdmapEpoch()
	if err != nil {
		return 0, err
	}
	// From here on this client's reads make an OSD learn of the blocklist before it responds.
	return epoch, i.conn.Barrier(ctx)
}

// blocklist adds the addresses that are not blocklisted for long enough, and verifies the result.
// Adding does not extend an existing entry (OSDMap inserts), so a shorter one, such as an
// operator's for an hour, is removed first. What the client writes in between counts like its
// earlier writes: no client takes the lock before this has succeeded (I6).
func (c *Conn) blocklist(ctx context.Context, addresses []string) error {
	for try := 0; ; try++ {
		listed, err := c.blocklisted()
		if err != nil {
			return err
		}
		missing := slices.DeleteFunc(slices.Clone(addresses), func(a string) bool {
			return time.Until(listed[normalizeAddress(a)]) > blocklistMin
		})
		if len(missing) == 0 {
			return nil
		}
		if try > 1 {
			return fail(fault.CodeUnknown, "Ceph added %v to the blocklist but does not list it", missing)
		}
		for _, a := range missing {
			if err := checkDeadline(ctx); err != nil {
				return fmt.Errorf("blocklist %s: %w", a, err)
			}
			if until, short := listed[normalizeAddress(a)]; short && try > 0 {
				if err := c.blocklistRemove(a, until); err != nil {
					return err
				}
			}
			if err := c.blocklistAdd(a, blocklistFor); err != nil {
				return err
			}
		}
	}
}

// blocklistRemove removes an entry that expires too soon. The caps of 'profile rbd' do not allow it.
func (c *Conn) blocklistRemove(address string, until time.Time) error {
	_, err := c.command(map[string]any{"prefix": "osd blocklist", "blocklistop": "rm", "addr": address})
	if no := errno(err); no == unix.EACCES || no == unix.EPERM {
		return fail(fault.CodeNoCap, "%s is on Ceph's blocklist only until %s, and Ceph extends no entry: run `ceph osd blocklist rm %s`, then keepone adds it again permanently",
			address, until.UTC().Format(time.RFC3339), address)
	}
	return classify(err, "take "+address+" off Ceph's blocklist")
}

func (c *Conn) blocklistAdd(address string, expire time.Duration) error {
	_, err := c.command(map[string]any{
		"prefix": "osd blocklist", "blocklistop": "add", "addr": address, "expire": seconds(expire),
	})
	return classify(err, "add "+address+" to Ceph's blocklist")
}

// seconds is a JSON number that Ceph parses as a float. Ceph refuses a number without a decimal point.
func seconds(d time.Duration) json.RawMessage {
	return json.RawMessage(strconv.FormatFloat(d.Seconds(), 'f', 1, 64))
}

// blocklisted returns the expiry of each address on the monitors' current blocklist.
func (c *Conn) blocklisted() (map[string]time.Time, error) {
	out, err := c.command(map[string]any{"prefix": "osd blocklist ls", "format": "json"})
	if err != nil {
		return nil, classify(err, "list Ceph's blocklist")
	}
	return parseBlocklist(out)
}

func parseBlocklist(out []byte) (map[string]time.Time, error) {
	entries, err := ceph.ParseBlocklist(out) // an entry that it leaves out is renewed
	if err != nil {
		return nil, err
	}
	listed := map[string]time.Time{}
	for _, e := range entries {
		listed[normalizeAddress(e.Address)] = e.Until
	}
	return listed, nil
}

func normalizeAddress(address string) string {
	if a, ok := takeover.ParseAddress(address); ok {
		return a.String()
	}
	return address
}

func (c *Conn) osdmapEpoch() (uint64, error) {
	out, err := c.command(map[string]any{"prefix": "osd stat", "format": "json"})
	if err != nil {
		return 0, classify(err, "read osdmap epoch")
	}
	var stat struct{ Epoch uint64 }
	if err := ceph.Unmarshal(out, &stat); err != nil {
		return 0, fmt.Errorf("read osdmap epoch: %w", err)
	}
	return stat.Epoch, nil
}

// CatchUp returns when this client's monitor has the osdmap that the monitor of another client has now.
//
// I6: two clients may use different monitors. One that was left out of an election reports an old osdmap as the latest
// until its lease expires, so Barrier alone could miss a blocklist entry that the other client has seen.
func (c *Conn) CatchUp(ctx context.Context, other *Conn) error {
	known, err := other.osdmapEpoch()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- takeover.AwaitOSDMap(ctx, known, c.osdmapEpoch) }() // a data connection has no timeout
	select {
	case err = <-done:
	case <-ctx.Done():
		c.hung = true
		err = ctx.Err()
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return fail(fault.CodeCephAway, "timed out waiting for osdmap %d from Ceph's monitors", known)
	}
	return err
}

// Settle returns the epoch of an osdmap that includes all earlier commits, once the OSD of the image's header has
// it too. The kernel's client learns of it there.
func (c *Conn) Settle(ctx context.Context, volume core.VolumeSpec) (epoch uint64, err error) {
	if epoch, err = c.osdmapEpoch(); err != nil {
		return 0, err
	}
	if err := c.Barrier(ctx); err != nil {
		return 0, err
	}
	_, err = c.Inspect(volume)
	return epoch, err
}

func (c *Conn) command(args map[string]any) ([]byte, error) {
	text, err := json.Marshal(args)
	if err != nil {
		return nil, fmt.Errorf("encode command: %w", err)
	}
	out, _, err := c.conn.MonCommand(text)
	if err != nil {
		return out, refusedByMon{err}
	}
	return out, nil
}
