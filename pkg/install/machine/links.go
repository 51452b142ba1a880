package machine

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/install/dialogue"
	"github.com/keepone-ha/keepone/pkg/network/hostnet"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
)

// askLinks asks for this node's addresses for heartbeats.
func (m *Machine) askLinks(ctx context.Context, cluster core.Spec) ([]netip.Addr, error) {
	q := dialogue.Question{Key: "links", Text: "Addresses of this node for heartbeats, with commas", Check: func(text string) error {
		links, err := parseLinks(text)
		if err == nil {
			err = m.checkLinks(links, cluster)
		}
		return err
	}}
	if _, given := m.a.Given[q.Key]; !given {
		host, err := hostnet.Read()
		if err != nil {
			return nil, err
		}
		proposal, missing := proposeLinks(host, cluster)
		for _, text := range missing {
			m.c.Notice("%s", text)
		}
		q.Proposal, q.Source = proposalText(proposal)
	}
	text, err := m.a.Text(ctx, q)
	if err != nil {
		return nil, err
	}
	links, err := parseLinks(text)
	if err == nil {
		m.warnOfCephSource(ctx, links)
	}
	return links, err
}

// proposeLinks returns an address of the host for each link of the cluster, or a text for each one
// that it lacks. For the first node it returns one address of each network outside.
func proposeLinks(host hostnet.Host, cluster core.Spec) (links []hostnet.Link, missing []string) {
	if len(cluster.Nodes) == 0 {
		return host.Links(), nil
	}
	first := cluster.Nodes[0]
	for i, address := range first.Links {
		var others []netip.Addr
		for _, node := range cluster.Nodes {
			if i < len(node.Links) {
				others = append(others, node.Links[i])
			}
		}
		link, ok := host.LinkNear(others)
		if !ok {
			missing = append(missing, fmt.Sprintf("This machine has no address in the network of %s, which is link %d of %s. "+
				"Each node needs an address for each link: configure the network here, then repeat this command.", address, i+1, first.Name))
			continue
		}
		links = append(links, link)
	}
	if len(missing) > 0 {
		return nil, missing
	}
	return links, nil
}

func proposalText(links []hostnet.Link) (addresses, source string) {
	var texts, interfaces []string
	for _, link := range links {
		texts = append(texts, link.Address.String())
		interfaces = append(interfaces, link.Interface)
	}
	if len(texts) == 0 {
		return "", ""
	}
	return strings.Join(texts, ","), "interfaces " + strings.Join(interfaces, ", ")
}

// checkLinks refuses links that the cluster document would not accept, and on a terminal also those
// that this machine does not have. The command checks that again.
func (m *Machine) checkLinks(links []netip.Addr, cluster core.Spec) error {
	for _, node := range cluster.Nodes {
		if len(node.Links) != len(links) {
			return fmt.Errorf("node %s has the links %s: each node needs as many, in the same order", node.Name, phrase.List(node.Links))
		}
	}
	for _, link := range links {
		if used := usedBy(cluster, link); used != "" {
			return fmt.Errorf("%s is %s", link, used)
		}
	}
	if !m.a.Asks {
		return nil
	}
	local, err := LocalAddresses()
	if err != nil {
		return err
	}
	for _, link := range links {
		if !slices.Contains(local, link.WithZone("")) {
			return fmt.Errorf("this machine does not have the address %s. It has %s", link, phrase.List(local))
		}
	}
	return nil
}

// warnOfCephSource prints a warning if Ceph sees this node at an address that is not among its links. keepone
// could not cut off such a storage client.
func (m *Machine) warnOfCephSource(ctx context.Context, links []netip.Addr) {
	settings := config.DefaultNode().Ceph
	for _, host := range cephconf.MonHosts(cephconf.MonHost(ctx, settings.Conf, settings.User)) {
		monitor, err := netip.ParseAddr(host)
		if err != nil { // a name
			continue
		}
		from, err := hostnet.Source(monitor)
		if err == nil && !from.IsLoopback() && !slices.Contains(links, from) {
			m.c.Notice("This node reaches Ceph's monitor %s from %s, which is not among its links. "+
				"keepone identifies the Ceph clients of a node by its links and could not cut them off: use %s as a link.", monitor, from, from)
			return
		}
	}
}

func parseLinks(text string) ([]netip.Addr, error) {
	var links []netip.Addr
	for one := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == ' ' }) {
		addr, err := netip.ParseAddr(one)
		if err != nil {
			return nil, fmt.Errorf("%s is not an IP address", one)
		}
		if slices.Contains(links, addr) {
			return nil, fmt.Errorf("%s is listed twice", addr)
		}
		links = append(links, addr)
	}
	if len(links) == 0 {
		return nil, errors.New("at least one address is needed")
	}
	return links, nil
}

// LocalAddresses returns the addresses of this machine's interfaces.
func LocalAddresses() ([]netip.Addr, error) {
	found, err := net.InterfaceAddrs()
	if err != nil {
		return nil, fmt.Errorf("read this machine's addresses: %w", err)
	}
	var local []netip.Addr
	for _, address := range found {
		if prefix, err := netip.ParsePrefix(address.String()); err == nil {
			local = append(local, prefix.Addr().Unmap())
		}
	}
	return local, nil
}
