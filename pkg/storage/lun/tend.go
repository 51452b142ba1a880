package lun

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

// Tended remembers for each LUN on which paths the holder's key was found.
type Tended map[string]string

// Tend gives the key of a holder on this node to paths that lack it, because writes on them would fail. It also
// removes the keys that earlier holders have left.
func (t Tended) Tend(ctx context.Context, u *Unit) error {
	device, own := u.holder()
	if device == "" {
		return nil
	}
	r, err := u.live[0].reservation()
	if errors.Is(err, takeover.ErrNoReservations) {
		return nil
	}
	if err != nil {
		return err
	}
	replaced := r.Holder != 0 && !slices.Contains(r.Keys, own)
	if !u.isSuspended(device) && (replaced || t.isFullyRegistered(u, own, r)) {
		return nil
	}
	unlock, err := u.Lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if now, key := u.holder(); now != device || key != own {
		return nil
	}
	if u.isSuspended(device) || r.Holder != own || !u.isOnEachPath(own, r) {
		delete(t, u.spec.LUN)
		return u.rejoin(ctx, u.read(device, "dm/name"), own)
	}
	if err := (takeover.LUN{Unit: u}).RemoveOldKeys(ctx, own); err != nil {
		return err
	}
	if t[u.spec.LUN] == u.describePaths(own) {
		return nil
	}
	if err := u.refreshCacheMode(ctx); err != nil { // a path that is new was scanned without the key
		return err
	}
	t[u.spec.LUN] = u.describePaths(own)
	return nil
}

// isFullyRegistered reports whether the holder's key is on the same paths as at the last call, and no older key is left.
func (t Tended) isFullyRegistered(u *Unit, own takeover.Key, r takeover.Reservation) bool {
	registered := len(slices.DeleteFunc(slices.Clone(r.Keys), func(key takeover.Key) bool { return key != own }))
	if t[u.spec.LUN] != u.describePaths(own) { // a path that has come back may lack the key
		return false
	}
	holdsAllPaths := r.Holder == own && registered >= len(u.live)
	// I6: a node with an older key could still write.
	hasOlderKey := slices.ContainsFunc(r.Keys, own.Supersedes)
	if !holdsAllPaths || hasOlderKey {
		return false
	}
	// tgt ties a key to one login, and still lists it after the next login. A target with APTPL is spared the
	// test, because it stores each registration.
	return r.Lasting || u.isOnEachPath(own, r)
}

// describePaths returns a string that changes with the key, the paths that respond, and their cache modes.
func (u *Unit) describePaths(own takeover.Key) string {
	var paths []string
	for _, p := range u.live {
		paths = append(paths, fmt.Sprint(p.name, u.sendsFlushes(p.name)))
	}
	slices.Sort(paths)
	return fmt.Sprint(own, paths)
}

// isOnEachPath replaces the key by itself. That fails on a path that does not have it, and registers none.
func (u *Unit) isOnEachPath(own takeover.Key, r takeover.Reservation) bool {
	return !slices.ContainsFunc(u.live, func(p path) bool { return p.reserveOut(register, own, own, r.Lasting) != nil })
}

func (l layout) isSuspended(device string) bool { return l.read(device, "dm/suspended") == "1" }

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

// rejoin suspends writes while it registers the key, because this holder may have been cut off a moment ago (I6).
// After an error they wait until the next call succeeds.
func (u *Unit) rejoin(ctx context.Context, name string, own takeover.Key) error {
	_, err := program.Run(ctx, "dmsetup", "suspend", "--noflush", "--nolockfs", "--noudevsync", name)
	if err == nil {
		err = takeover.LUN{Unit: u}.Rejoin(ctx, own)
	}
	if err == nil {
		_, err = program.Run(ctx, "dmsetup", "resume", "--noudevsync", name)
	}
	if err != nil {
		return fmt.Errorf("register the holder's key again: %w", err)
	}
	return nil
}
