package release

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// pauseLinkTimeout is the timeout for changing the links of a frozen container. A network card's driver may hold the
// kernel's lock on links when its switch fails. It is shorter than core.OverdueAfter.
const pauseLinkTimeout = 2 * time.Second

var errNoLease = errors.New("its lease has expired again")

// Pause freezes the record's container and takes its links down (I5). sinceBoot is the time for the mark. Pause may be
// repeated. After an error the container may still run, and the caller must contain it.
func Pause(ctx context.Context, runDir string, r Record, sinceBoot time.Duration) error {
	return system().sparingLaterRuns(runDir, r).pause(ctx, runDir, r, sinceBoot)
}

// Resume brings the links of a paused container up, and thaws it if hasLease still returns true (I4). sinceBoot is the
// time for the mark. After an error the caller must contain it.
func Resume(ctx context.Context, runDir string, r Record, sinceBoot time.Duration, hasLease func() bool) error {
	return system().sparingLaterRuns(runDir, r).resume(ctx, runDir, r, sinceBoot, hasLease)
}

// AbandonPaused makes sure that no run that is paused on this node continues. The guard kills it instead.
func AbandonPaused(runDir string) error {
	records, err := List(runDir)
	for _, r := range records {
		if r.Marks.IsPaused() {
			err = errors.Join(err, WriteTombstone(runDir, r.Service, r.Epoch, r.Run, LeaseEnded))
		}
	}
	return err
}

// IsFrozen reports whether the cgroup of the record's container is frozen. It returns false if that can't be read. It
// never waits.
func IsFrozen(r Record) bool { return system().cgroups.IsFrozen(r.Cgroups.Container) }

func (h *host) pause(ctx context.Context, runDir string, r Record, sinceBoot time.Duration) error {
	// The mark comes first, so that the next guard knows of the freeze if this one dies.
	if err := markTime(runDir, r, MarkPaused, sinceBoot); err != nil {
		return err
	}
	freezeErr := h.setFrozen(r, true)
	for _, link := range r.Network.Links {
		_ = h.setLinkDown(link) // I5: also if the freeze has failed. The result is checked below
	}
	if freezeErr != nil {
		return freezeErr
	}
	// I7: a stop that began before the freeze waits for the container to shut down.
	if err := checkNotStopped(runDir, r); err != nil {
		return err
	}
	// I5: the freeze reaches only the cgroup.
	if err := h.cgroups.KillOutsiders(r.Cgroups.Container, h.withCurrentInit(runDir, r).Init); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, pauseLinkTimeout)
	defer cancel()
	for _, link := range r.Network.Links {
		if err := h.waitLinkDown(ctx, link, pauseLinkTimeout); err != nil {
			return err
		}
	}
	h.unpinAddress(r.Network)
	return nil
}

func (h *host) resume(ctx context.Context, runDir string, r Record, sinceBoot time.Duration, hasLease func() bool) error {
	mayRun := func() error {
		if err := checkNotStopped(runDir, r); err != nil {
			return err
		}
		if !hasLease() {
			return errNoLease
		}
		return nil
	}
	if err := mayRun(); err != nil {
		return err
	}
	// The links come first, so that the container's programs never find their network down.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), pauseLinkTimeout)
	defer cancel()
	for _, link := range r.Network.Links {
		if err := h.setLinkUp(ctx, link); err != nil {
			return err
		}
	}
	if err := mayRun(); err != nil { // I4, I7: the links may have taken seconds
		return err
	}
	if err := h.setFrozen(r, false); err != nil {
		return err
	}
	return markTime(runDir, r, MarkResumed, sinceBoot)
}

func markTime(runDir string, r Record, kind MarkKind, sinceBoot time.Duration) error {
	return Mark(runDir, r.Service, r.Epoch, r.Run, kind, strconv.FormatInt(int64(sinceBoot), 10))
}

func checkNotStopped(runDir string, r Record) error {
	stopped, reason, err := HasTombstone(runDir, r.Service, r.Epoch, r.Run)
	if err == nil && stopped {
		return fmt.Errorf("it is being stopped: %s", reason)
	}
	return err
}

// setFrozen freezes or thaws the container. The key of the call names the run. A run is killed after a timeout, so no
// later call gets the result of this one.
func (h *host) setFrozen(r Record, frozen bool) error {
	key := fmt.Sprintf("set freeze of %s (epoch %d, run %d) to %t", r.Cgroups.Container, r.Epoch, r.Run, frozen)
	return h.calls.doOnce(key, callTimeout, func() error { return h.cgroups.SetFrozen(r.Cgroups.Container, frozen) })
}

// setLinkUp sets a link up if it exists. The record lists more links than most containers have.
func (h *host) setLinkUp(ctx context.Context, link string) error {
	index, err := h.links.Find(link)
	if err != nil || index == 0 {
		return err
	}
	return h.calls.doFresh(ctx, linkUpCall(link, index), func() error { return h.links.Up(index) })
}

func linkUpCall(link string, index int) string {
	return fmt.Sprintf("set link %s (%d) up", link, index)
}

// unpinAddress removes the bridge's static entry for the container, which would keep this node and its virtual machines
// from reaching a next holder. The announcement after the pause restores it. Errors are ignored, because Open vSwitch
// has no such entry, and no guarantee depends on it.
func (h *host) unpinAddress(n Network) {
	mac, err := parseMAC(n.MAC)
	if err != nil || len(n.Links) == 0 {
		return
	}
	index, err := h.links.Find(n.Links[0])
	if err != nil || index == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	_ = h.calls.doFresh(ctx, fmt.Sprintf("unpin %s from link %d", n.MAC, index), func() error { return h.links.Unpin(index, mac) })
}

// parseMAC does the work of net.ParseMAC, which would add the package net to the guard.
func parseMAC(text string) ([6]byte, error) {
	raw, err := hex.DecodeString(strings.NewReplacer(":", "", "-", "", ".", "").Replace(text))
	if err != nil || len(raw) != 6 {
		return [6]byte{}, fmt.Errorf("%q is not a MAC address", text)
	}
	return [6]byte(raw), nil
}
