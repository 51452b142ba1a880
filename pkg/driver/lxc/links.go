//go:build cgo

package lxc

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"strings"

	golxc "github.com/lxc/go-lxc"
	"github.com/vishvananda/netlink"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/driver/lxc/lxcspec"
)

// linkItems returns the configuration of the container's links. The service's own link replaces
// lxc.net.0.
func linkItems(c *golxc.Container, o Options) ([][2]string, error) {
	if err := c.ClearConfigItem("lxc.net.0"); err != nil {
		return nil, fmt.Errorf("clear container's link: %w", err)
	}
	hosts := lxcspec.HostLinks(o.Link)
	get := func(key string) string { return strings.Join(c.ConfigItem(key), "\n") }
	more, err := moreLinks(get, o.name(), hosts)
	if err != nil {
		return nil, err
	}
	if len(hosts) > 0 {
		if err := removeLinks(hosts[1:]); err != nil { // the first was removed before this start
			return nil, err
		}
	}
	bridges := []string{o.Network.Bridge}
	for i := 1; i < len(hosts); i++ {
		bridges = append(bridges, get(fmt.Sprintf("lxc.net.%d.link", i)))
	}
	if err := removeStalePorts(hosts, bridges); err != nil {
		return nil, err
	}
	return append(network(o.Network, o.Link), more...), nil
}

// moreLinks returns the configuration of the links that the volume's config has besides the
// service's own: lxc.net.1 and so on. Containment takes a link down at its host end (I5). So each
// link must be a veth pair whose host end has the name in the record. get reads the config.
func moreLinks(get func(key string) string, service string, hosts []string) (set [][2]string, err error) {
	left := len(strings.Fields(get("lxc.net"))) // lxc.net lists the types of the links
	for i := 1; left > 0; i++ {
		if i >= len(hosts) {
			return nil, fail(fault.CodeContainerConfig, "the container's config has more links than lxc.net.0 to lxc.net.%d: remove the others", lxcspec.MaxLinks-1)
		}
		key := fmt.Sprintf("lxc.net.%d.", i)
		kind := get(key + "type")
		if kind == "" { // the config leaves this number out
			continue
		}
		left--
		if kind == "empty" {
			continue
		}
		if kind != "veth" {
			return nil, fail(fault.CodeContainerConfig, "the container's config contains %stype = %s: keepone can't cut off this kind of link. "+
				"Use veth, with %[1]slink = BRIDGE", key, kind)
		}
		set = append(set, [2]string{key + "veth.pair", hosts[i]})
		if get(key+"name") == "" {
			set = append(set, [2]string{key + "name", fmt.Sprintf("eth%d", i)})
		}
		if get(key+"hwaddr") == "" { // the same on every node, so that ARP tables of other hosts stay right
			set = append(set, [2]string{key + "hwaddr", hardwareAddress(service, i)})
		}
	}
	return set, nil
}

// hardwareAddress returns a locally administered address for the service and the number of the
// link.
func hardwareAddress(service string, link int) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s/%d", service, link))
	return net.HardwareAddr(append([]byte{0x02}, sum[:5]...)).String()
}

// removeLinks removes the links of the last container. The kernel removes them late, with the
// network namespace.
func removeLinks(names []string) error {
	for _, name := range names {
		link, err := netlink.LinkByName(name)
		if _, missing := errors.AsType[netlink.LinkNotFoundError](err); missing {
			continue
		}
		if err == nil {
			err = netlink.LinkDel(link)
		}
		if err != nil {
			return fmt.Errorf("remove link %s: %w", name, err)
		}
	}
	return nil
}
