package container

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/network/segment"
	"github.com/keepone-ha/keepone/pkg/node/agent"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// network implements agent.Net with pkg/network/segment.
type network struct {
	runDir string
	warn   func(string, error)
}

// Network returns this machine's network, for the services with records below runDir. Non-fatal errors are passed to warn.
func Network(runDir string, warn func(what string, err error)) agent.Net {
	return network{runDir, warn}
}

func (n network) Duplicate(ctx context.Context, spec core.NetworkSpec) (agent.AddressOwner, error) {
	var found agent.AddressOwner
	mac, err := net.ParseMAC(spec.MAC)
	if err != nil || spec.Bridge == "" {
		return found, nil
	}
	for _, prefix := range spec.Addresses {
		who, err := segment.Of(spec).FindDuplicate(ctx, prefix.Addr())
		if err != nil {
			return found, fmt.Errorf("check for a duplicate of address %s: %w", prefix.Addr(), err)
		}
		if who == nil {
			continue
		}
		if who.String() == mac.String() {
			// The kernel of the old holder still responds, although it was fenced. So the addresses must be
			// announced again and again.
			n.warn("check for duplicate addresses", fmt.Errorf("an old holder's kernel still responds on %s with the service's MAC", prefix.Addr()))
			found.OldHolder = true
			continue
		}
		found.Other = fmt.Sprintf("address %s is in use by %s on this link: remove it there, or change the service's address", prefix.Addr(), who)
		return found, nil
	}
	return found, nil
}

func (n network) Announce(ctx context.Context, a agent.Announcement, good, oldHolderIsSilent func() bool) {
	spec := a.Network
	mac, err := net.ParseMAC(spec.MAC)
	if err != nil || spec.Bridge == "" {
		return
	}
	var addrs []netip.Addr
	for _, prefix := range spec.Addresses {
		addrs = append(addrs, prefix.Addr())
	}
	where := segment.Of(spec)
	if r, err := n.recordOf(a.Link); err == nil {
		where = segmentOf(r)
	}
	namespace := func() (*os.File, error) {
		r, err := n.recordOf(a.Link) // after a reboot it has another init
		if err != nil {
			return nil, err
		}
		return openNetwork(r)
	}
	what := segment.Container{Port: a.Link, MAC: mac, Addresses: addrs, Contested: a.Contested, OldHolderIsSilent: oldHolderIsSilent, Namespace: namespace}
	where.Announce(ctx, what, good, func(err error) { n.warn("announce addresses", err) })
}

// recordOf returns the record of the run that has the link.
func (n network) recordOf(link string) (release.Record, error) {
	records, err := release.List(n.runDir)
	for _, r := range records {
		if slices.Contains(r.Network.Links, link) {
			return r, nil
		}
	}
	return release.Record{}, errors.Join(fmt.Errorf("no container has the link %s", link), err)
}
