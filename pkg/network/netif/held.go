package netif

import (
	"errors"
	"fmt"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// heldMark begins the alias of a port that keepone has taken down. The kernel keeps it for exactly as long as the port exists, so
// no restart loses it, and a later port with the same name does not inherit it.
const heldMark = "keepone-down "

// HeldPorts takes the ports of VMs down and up. A port stays in its bridge with its VLANs and filters, and the guest keeps its carrier.
type HeldPorts struct{}

// Hold takes a port down. It ignores one that is gone, or that somebody else has taken down.
func (HeldPorts) Hold(name string) error {
	return changePort("take down", name, func(link netlink.Link) error {
		port := link.Attrs()
		if port.RawFlags&unix.IFF_UP == 0 {
			return nil
		}
		// The mark comes first, so that no port is ever down without it.
		if err := netlink.LinkSetAlias(link, heldMark+strings.TrimPrefix(port.Alias, heldMark)); err != nil {
			return err
		}
		return netlink.LinkSetDown(link)
	})
}

// Held returns the ports that Hold has taken down, in any process.
func (HeldPorts) Held() ([]string, error) {
	all, err := dump(netlink.LinkList)
	if err != nil {
		return nil, fmt.Errorf("list links: %w", err)
	}
	var names []string
	for _, link := range all {
		if strings.HasPrefix(link.Attrs().Alias, heldMark) {
			names = append(names, link.Attrs().Name)
		}
	}
	return names, nil
}

// Release undoes Hold.
func (HeldPorts) Release(name string) error {
	return changePort("bring up", name, func(link netlink.Link) error {
		alias, isHeld := strings.CutPrefix(link.Attrs().Alias, heldMark)
		if !isHeld {
			return nil
		}
		if err := netlink.LinkSetUp(link); err != nil {
			return err
		}
		return netlink.LinkSetAlias(link, alias)
	})
}

// changePort returns no error for a port that has disappeared with its VM.
func changePort(verb, name string, change func(netlink.Link) error) error {
	link, err := find(name)
	if err == nil {
		err = change(link)
	}
	if err != nil && !errors.Is(err, ErrNoLink) && !errors.Is(err, errNoDevice) {
		return fmt.Errorf("%s port %s: %w", verb, name, err)
	}
	return nil
}
