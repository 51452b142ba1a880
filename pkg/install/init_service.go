package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/install/bridge"
	"github.com/keepone-ha/keepone/pkg/install/dialogue"
	"github.com/keepone-ha/keepone/pkg/network/segment"
	"github.com/keepone-ha/keepone/pkg/storage/lun"
)

// Answers that leave something out.
const (
	noService = "none"
	noGateway = "none"
)

// serviceKeys are the answers that describeService may need.
var serviceKeys = []string{
	"service", "lun", "thin", "image", "mapper", "bridge", "create-bridge", "bridge-port", "vlan",
	"address", "address-taken", "gateway", "backup", "backup-key-file",
	"oneadmin-password", // it has no effect, because keepone reads the login from the container
	"ceph-monitors", "ceph-admin-key", "ceph-pool", "ceph-create-pool", "ceph-user",
}

// describeService asks for the front-end's service. It returns nil if there is to be none yet.
func (f *firstNode) describeService(ctx context.Context) (*core.ServiceSpec, error) {
	name, err := f.a.Text(ctx, dialogue.Question{
		Key: "service", Text: "Name of the front-end's service, or none to add it later", Proposal: "one", Check: checkServiceName,
	})
	if err != nil || name == noService {
		return nil, err
	}
	service := &core.ServiceSpec{Name: core.ServiceName(name), Volume: core.VolumeSpec{FS: "ext4"}}
	if service.Volume.LUN, err = f.offerLUN(ctx); err == nil && service.Volume.LUN == "" {
		err = f.describeImage(ctx, name, &service.Volume)
	} else if err == nil {
		service.Volume.Thin, err = f.a.AgreeOr(ctx, "thin", "Use a thin volume of LVM? It has snapshots, and backups while the front-end runs", "no")
	}
	if err != nil {
		return nil, err
	}
	if service.Network, err = f.describeNetwork(ctx); err != nil {
		return nil, err
	}
	service.Probes = []core.ProbeSpec{firstProbe}
	service.Backup, err = f.askForBackups(ctx, service.Volume)
	return service, err
}

func (f *firstNode) describeImage(ctx context.Context, service string, volume *core.VolumeSpec) (err error) {
	if err := f.findCeph(ctx); err != nil {
		return err
	}
	if volume.Pool, err = f.choosePool(ctx); err != nil {
		return err
	}
	if volume.Image, err = f.a.Detected(dialogue.Question{Key: "image", Text: "Name of the image", Proposal: service, Source: "name of the service"}); err != nil {
		return err
	}
	volume.Mapper, err = f.a.Detected(mapperQuestion())
	return err
}

// offerLUN asks for a LUN if the node sees one and has no Ceph. It returns "" for Ceph. It never proposes a LUN,
// because one that looks empty here may be in use elsewhere.
func (f *firstNode) offerLUN(ctx context.Context) (string, error) {
	const useCeph = "ceph"
	found := lun.List(cmp.Or(f.sys, "/sys"))
	if len(found) == 0 || isFile(f.node.Ceph.Conf) {
		return "", nil
	}
	if f.a.Asks {
		f.c.Notice("\nThis node has no Ceph. The front-end can also be on a LUN that every node reaches:")
		for _, one := range found {
			f.c.Show("  %s  %s, paths: %d\n", one.Name, terminal.Size(one.Size), one.Paths)
		}
	}
	answer, err := f.a.Text(ctx, dialogue.Question{Key: "lun", Text: "LUN of the front-end, or ceph", Proposal: useCeph, Check: func(answer string) error {
		if answer != useCeph && !slices.ContainsFunc(found, func(one lun.Found) bool { return one.Name == answer }) {
			return fmt.Errorf("this node has no LUN %s that is not in use: write it as %s", answer, found[0].Name)
		}
		return nil
	}})
	if answer == useCeph {
		answer = ""
	}
	return answer, err
}

func checkServiceName(name string) error {
	const most = 12 // as the cluster document allows
	if len(name) > most || strings.ToLower(name) != name {
		return fmt.Errorf("%s is not a valid name: use at most %d lower-case letters and digits", name, most)
	}
	return checkName(name)
}

// mapperQuestion proposes that each node chooses its client, because the other nodes may have other kernels, and the
// key's type may change.
func mapperQuestion() dialogue.Question {
	return dialogue.Question{
		Key: "mapper", Text: "Client that maps the image", Proposal: core.MapperAuto, Source: "each node uses krbd if it can, otherwise librbd",
		Check: func(name string) error {
			if !slices.Contains([]string{core.MapperAuto, core.MapperKernel, core.MapperLibrary}, name) {
				return errors.New("it must be auto, krbd or librbd")
			}
			return nil
		},
	}
}

// describeNetwork asks for the bridge, the VLAN, the front-end's address and its gateway.
func (f *firstNode) describeNetwork(ctx context.Context) (core.NetworkSpec, error) {
	var network core.NetworkSpec
	var err error
	if network.Bridge, err = bridge.Choose(ctx, f.a); err != nil {
		return network, err
	}
	if network.VLAN, err = bridge.ChooseVLAN(ctx, f.a, network.Bridge); err != nil {
		return network, err
	}
	where := segment.Of(network)
	// The check of the address adds a port to Open vSwitch, and the operator may still cancel. keeponed adds its own.
	defer func() { _ = segment.RemoveProbePorts(context.WithoutCancel(ctx), nil) }()
	own, gateway, err := bridge.OwnNetwork(ctx, where)
	if err != nil {
		f.c.Notice("The network of %s is not known: %v.", where, err)
	}
	address, err := f.frontendAddress(ctx, where, own, gateway)
	if err != nil {
		return network, err
	}
	network.Addresses = []netip.Prefix{address}
	network.Gateway, err = f.frontendGateway(ctx, address, gateway)
	return network, err
}

// frontendAddress asks for the front-end's address until it is a free one. An address that is in
// use is accepted if it is that of a front-end which this cluster will replace.
func (f *firstNode) frontendAddress(ctx context.Context, where segment.Segment, own []netip.Prefix, gateway netip.Addr) (netip.Prefix, error) {
	q := dialogue.Question{Key: "address", Text: "Address of the front-end, where its users reach it", Check: func(text string) error {
		address, err := withPrefix(text, own)
		if err != nil {
			return err
		}
		return f.addressProblem(address, own, gateway)
	}}
	if len(own) > 0 {
		q.Source = fmt.Sprintf("a free one in the network of %s, %s", where, own[0].Masked())
	}
	f.monitors = f.cephMonitors(ctx)
	for {
		text, err := f.a.Text(ctx, q)
		if err != nil {
			return netip.Prefix{}, err
		}
		address, err := withPrefix(text, own)
		if err != nil {
			return address, err
		}
		if !hasBridge(where.Bridge) { // the missing bridge has been reported
			f.c.Notice("Make sure that no other machine has the address %s. keepone can't check that without the bridge.", address.Addr())
			return address, nil
		}
		owner, err := where.FindDuplicate(ctx, address.Addr())
		if err != nil {
			f.c.Notice("keepone could not check whether %s is free: %v.", address.Addr(), err)
		}
		if owner == nil {
			return address, nil
		}
		taken, err := f.a.Doubt(ctx, "address-taken", fmt.Sprintf("%s is in use by %s. Is that the front-end which this cluster will replace?", address.Addr(), owner))
		switch {
		case err != nil || taken:
			return address, err
		case !f.a.Asks:
			return address, fmt.Errorf("%w: the address %s is in use by %s. If that is the front-end which this cluster will replace, set address-taken = true in the file of --answers",
				console.ErrRefused, address.Addr(), owner)
		}
	}
}

// hasBridge reports whether this machine has an interface of that name.
func hasBridge(name string) bool {
	_, err := net.InterfaceByName(name)
	return err == nil
}

// addressProblem refuses an address that a container can't have here.
func (f *firstNode) addressProblem(address netip.Prefix, own []netip.Prefix, gateway netip.Addr) error {
	addr := address.Addr()
	isOwn := func(p netip.Prefix) bool { return p.Addr() == addr }
	switch {
	case address.Masked().Addr() == addr && !address.IsSingleIP(), addr == config.Broadcast(address):
		return fmt.Errorf("%s is the address of the whole network", addr)
	case slices.ContainsFunc(own, isOwn), slices.Contains(f.plan.node.Links, addr):
		return fmt.Errorf("%s is the address of this node. The front-end needs its own, which moves with it", addr)
	case addr == gateway:
		return fmt.Errorf("%s is the address of the gateway", addr)
	case f.plan.node.BMC != nil && f.plan.node.BMC.Address == addr.String():
		return fmt.Errorf("%s is the address of this node's BMC", addr)
	case slices.Contains(f.monitors, addr.String()):
		return fmt.Errorf("%s is the address of a Ceph monitor. The front-end needs its own, which moves with it", addr)
	}
	return nil
}

// cephMonitors returns the addresses of Ceph's monitors, which often run on the nodes to be added.
func (f *firstNode) cephMonitors(ctx context.Context) []string {
	if f.ceph.later {
		return nil
	}
	monitors, _ := f.ceph.asked.Monitors(ctx) // reportMonitors has reported a failure
	return monitors
}

func (f *firstNode) frontendGateway(ctx context.Context, address netip.Prefix, known netip.Addr) (netip.Addr, error) {
	q := dialogue.Question{Key: "gateway", Text: "Gateway of the front-end, or none", Proposal: noGateway, Check: func(text string) error {
		gateway, err := netip.ParseAddr(text)
		switch {
		case text == noGateway:
			return nil
		case err != nil:
			return fmt.Errorf("%s is not an IP address", text)
		case !address.Contains(gateway) || gateway == address.Addr():
			return fmt.Errorf("%s is not another host in the front-end's network, %s", gateway, address.Masked())
		}
		return nil
	}}
	if known.IsValid() && address.Contains(known) {
		q.Proposal, q.Source = known.String(), "default route of this node"
	}
	text, err := f.a.Text(ctx, q)
	if err != nil || text == noGateway {
		return netip.Addr{}, err
	}
	return netip.ParseAddr(text)
}

// withPrefix returns an address with a prefix length. If the answer has none, it uses the length of the network
// that contains the address.
func withPrefix(text string, networks []netip.Prefix) (netip.Prefix, error) {
	if text == "" {
		return netip.Prefix{}, errors.New("an address is needed")
	}
	if prefix, err := netip.ParsePrefix(text); err == nil {
		return prefix, nil
	}
	addr, err := netip.ParseAddr(text)
	if err != nil {
		return netip.Prefix{}, fmt.Errorf("%s is not an IP address", text)
	}
	for _, network := range networks {
		if network.Contains(addr) {
			return netip.PrefixFrom(addr, network.Bits()), nil
		}
	}
	if len(networks) > 0 {
		return netip.Prefix{}, fmt.Errorf("%s is not in the bridge's network, %s. If it is in another one, add the length of its prefix, such as %[1]s/24", text, networks[0])
	}
	return netip.Prefix{}, fmt.Errorf("add the length of the network's prefix, such as %s/24", text)
}
