// Package netif configures the node's network for a service. It announces the service's addresses
// after a failover, finds other hosts that have them, and removes links that a container left.
package netif

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// ErrNoLink means that a link does not exist.
var ErrNoLink = errors.New("no such link")

// Remove removes a link. It returns no error if the link does not exist.
func Remove(name string) error {
	link, err := find(name)
	if errors.Is(err, ErrNoLink) {
		return nil
	}
	if err == nil {
		err = netlink.LinkDel(link)
	}
	if err != nil && !errors.Is(err, errNoDevice) {
		return fmt.Errorf("remove link %s: %w", name, err)
	}
	return nil
}

func find(name string) (netlink.Link, error) {
	link, err := netlink.LinkByName(name)
	if _, missing := errors.AsType[netlink.LinkNotFoundError](err); missing {
		return nil, ErrNoLink
	}
	return link, err
}

// PinAddress binds the container's hardware address to its port of the node's bridge. An old holder
// uses the same hardware address. Without the entry, one frame of it would make the bridge send the
// container's traffic to the uplink. The entry disappears with the port.
func PinAddress(port string, mac net.HardwareAddr) error {
	link, err := find(port)
	if err != nil {
		return fmt.Errorf("pin %s to %s: %w", mac, port, err)
	}
	err = netlink.NeighSet(&netlink.Neigh{
		LinkIndex: link.Attrs().Index, Family: unix.AF_BRIDGE, HardwareAddr: mac,
		State: netlink.NUD_NOARP, Flags: netlink.NTF_MASTER | netlink.NTF_STICKY,
	})
	if err != nil {
		return fmt.Errorf("pin %s to %s: %w", mac, port, err)
	}
	return nil
}

// Announcement declares that the host with this MAC behind the bridge has the addresses.
type Announcement struct {
	Bridge    string
	MAC       net.HardwareAddr
	Addresses []netip.Addr
	// Contested means that an old holder's kernel still responds for the addresses, with the same MAC. Each of its
	// frames changes the tables of the switches, so announcements must outnumber them.
	Contested bool
	// OldHolderIsSilent reports whether an old holder is neither heard nor proven off. Its kernel may then respond at any
	// time. It may be nil.
	OldHolderIsSilent func() bool
}

// Announce sends an announcement now, and again for a minute with longer and longer pauses, since switches and
// routers lose frames while they learn. Each time it first calls good to check that the lease is live. Without a
// lease it sends nothing, since another node may have the addresses (I5). It keeps checking, because the lease is
// also unknown while the guard restarts. It passes errors to failed and continues. It returns early when ctx is
// done.
func Announce(ctx context.Context, a Announcement, good func() bool, failed func(error)) {
	announce(ctx, a.pauses(), good, failed, func() error { return send(a) })
}

// AnnounceInside is like Announce, but sends from the container's end of the veth pair whose host end is port. The frames
// then get the port's VLAN, and the bridge learns the MAC on the right port. Open vSwitch would otherwise learn it on
// the port from which the host sends. namespace opens the container's /proc/PID/ns/net for each announcement, because an open file
// would keep the namespace of a container that has exited.
func AnnounceInside(ctx context.Context, a Announcement, port string, namespace func() (*os.File, error), good func() bool, failed func(error)) {
	announce(ctx, a.pauses(), good, failed, func() error {
		hostEnd, err := find(port)
		if err != nil {
			return fmt.Errorf("find link %s: %w", port, err)
		}
		file, err := namespace()
		if err != nil {
			return err
		}
		defer func() { _ = file.Close() }()
		return inside(file, func() error {
			link, err := net.InterfaceByIndex(hostEnd.Attrs().ParentIndex)
			if err != nil {
				return fmt.Errorf("find the container's end of %s: %w", port, err)
			}
			return sendOn(link, a)
		})
	})
}

func (a Announcement) pauses() iter.Seq[time.Duration] {
	if a.OldHolderIsSilent != nil && a.OldHolderIsSilent() {
		return a.whileOldHolderIsSilent
	}
	if a.Contested { // by an unknown machine, so nothing tells when that is over
		return contested
	}
	return announcePauses
}

const (
	contestedPause = 50 * time.Millisecond
	// precautionPause applies for days if the old holder has lost its power together with its BMC. Switches with ARP
	// inspection disable a port that sends many ARP packets.
	precautionPause = 250 * time.Millisecond
)

// whileOldHolderIsSilent yields short pauses, and then announcePauses, which correct the old holder's last frames.
func (a Announcement) whileOldHolderIsSilent(yield func(time.Duration) bool) {
	pause := precautionPause
	if a.Contested {
		pause = contestedPause
	}
	for a.OldHolderIsSilent() {
		if !yield(pause) {
			return
		}
	}
	announcePauses(yield)
}

// announcePauses yields the pauses between announcements. They are short while a switch may still be learning, and
// add up to a minute.
func announcePauses(yield func(time.Duration) bool) {
	for _, pause := range []time.Duration{
		100 * time.Millisecond, 400 * time.Millisecond, time.Second, 2 * time.Second, 4 * time.Second,
		8 * time.Second, 15 * time.Second, 30 * time.Second,
	} {
		if !yield(pause) {
			return
		}
	}
}

// contested yields short pauses indefinitely, so that the announcements of an old holder's kernel are soon corrected.
func contested(yield func(time.Duration) bool) {
	for yield(contestedPause) {
	}
}

func announce(ctx context.Context, pauses iter.Seq[time.Duration], good func() bool, failed func(error), send func() error) {
	say := func() {
		if !good() {
			return
		}
		if err := send(); err != nil {
			failed(err)
		}
	}
	say()
	for pause := range pauses {
		timer := time.NewTimer(pause)
		select {
		case <-ctx.Done():
			timer.Stop()
			return
		case <-timer.C:
		}
		say()
	}
}
