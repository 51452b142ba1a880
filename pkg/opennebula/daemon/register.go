package daemon

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/plugin"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/network/netif"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/faststart/driver"
	"github.com/keepone-ha/keepone/pkg/opennebula/hostfence"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
)

// Register adds this feature to a daemon.
func Register(d *plugin.Daemon) {
	a := accessOf(d)
	j := NewJobs(a, partsOf(d, a))
	j.Setup.Register(d)
	j.Fencer.Register(d)
	j.Power.Register(d)
	d.Loops = append(d.Loops, func(ctx context.Context) {
		j.Fencer.WatchPorts(ctx, libvirt.Host{Run: libvirt.Here}, netif.HeldPorts{})
	})
	d.WhenCurrent(j.KeepReconciled)
	watchDatabases(d)
	d.Own = append(d.Own, func(own *api.Own) { opennebula.OwnRepairs.Set(&own.Extra, j.Repairs.RepairsLeft()) })
	d.CephAddresses = opennebula.CephAddressesOf
	d.DataInCeph = opennebula.DataInCeph
	d.ProofsInUse = opennebula.ProofsInUse
}

// accessOf returns the real containers and the hypervisor of a daemon.
func accessOf(d *plugin.Daemon) *access.Daemon {
	crashLog := &libvirt.CrashLog{}
	d.WhenCurrent(crashLog.FollowGuests)
	a := &access.Daemon{
		Server: d.Requests, FrontEnds: frontEndsOf(d), OwnView: d.View, IsOff: d.Power.IsOff,
		IsPlanActive: func(state *core.State) bool {
			return slices.ContainsFunc(d.PlannedWork, func(isActive func(*core.State) bool) bool { return isActive(state) })
		},
		ListVMs:     func(ctx context.Context) ([]libvirt.VM, error) { return libvirt.AllVMs(ctx, libvirt.Here) },
		ListDomains: func(ctx context.Context) (libvirt.Domains, error) { return libvirt.List(ctx, libvirt.Here) },
		ListCrashes: func(context.Context) ([]libvirt.Crash, error) { return crashLog.Crashes(time.Now()) },
	}
	a.Operations = access.RealOperations{Daemon: a}
	a.Cloud = func(service core.ServiceName) (restart.Cloud, error) { return a.Client(service) }
	return a
}

// partsOf returns the real Ceph, hosts and keys of a daemon.
func partsOf(d *plugin.Daemon, a *access.Daemon) Parts {
	locks := helperLocks{d.Helpers, d.Ceph}
	keyOf := func(host core.NodeName) ([]byte, error) {
		state := a.Cluster.State()
		return d.Keys.HostKeyOf(host, state.HostKeyGeneration(host))
	}
	return Parts{
		Locks:       locks,
		Fences:      access.StorageFences{Ceph: helperFence{d.Helpers, d.Ceph}, Local: libvirt.Host{Run: libvirt.Here}, Remote: a.HostOverSSH},
		Ceph:        hostfence.Ceph{Ask: d.AskCeph, LockedImages: locks.lockedImages},
		Guards:      hostfence.Guards{KeyOf: keyOf, Port: d.File.Ports.Heartbeat},
		Prober:      localProber{libvirt.Host{Run: libvirt.Here}},
		Hypervisor:  libvirt.Here,
		ListForeign: listForeignHere,

		HasFewProcessors: runtime.NumCPU() <= driver.FewProcessors,
	}
}

// listForeignHere returns the domains of this node that OpenNebula has not created.
func listForeignHere(ctx context.Context) ([]string, error) {
	names, err := libvirt.Foreign(ctx, libvirt.Here)
	if err != nil && libvirt.IsUnused(libvirt.RunDir) {
		return nil, libvirt.ErrNone
	}
	return names, err
}

// frontEndsOf returns the access to the containers of a daemon's node.
func frontEndsOf(d *plugin.Daemon) access.FrontEnds {
	return access.FrontEnds{
		Client: func(service core.ServiceSpec, login core.ProbeSpec) (*oned.Client, error) {
			return newClient(d, service, login)
		},
		Run: func(ctx context.Context, service core.ServiceName, as oned.User, argv []string, in io.Reader) (int, string, error) {
			return d.Containers.ExecAs(ctx, service, as.UID, as.GID, argv, in)
		},
		StreamLowPriority: d.Containers.StreamLowPriority,
		Program:           func() ([]byte, error) { return os.ReadFile(filepath.Join(d.Programs, "keepone-host")) },
	}
}

// newClient returns a client for the OpenNebula in a service's container on this node.
func newClient(d *plugin.Daemon, service core.ServiceSpec, login core.ProbeSpec) (*oned.Client, error) {
	if len(service.Network.Addresses) == 0 {
		return nil, fmt.Errorf("service %s has no address", service.Name)
	}
	var password string
	if login.User != "" {
		var err error
		if password, err = d.Keys.Unseal(login.Password); err != nil {
			return nil, fmt.Errorf("read the password of %s: %w", login.User, err)
		}
	}
	state := d.Requests.Cluster.State()
	setup, _ := opennebula.Restarts(&state, service.Name)
	return oned.New(oned.Options{
		MonitorPort: setup.MonitorPort, Login: d.Containers.Login(service.Name),
		Host: service.Network.Addresses[0].Addr(), Port: login.Port, Path: login.Path, User: login.User, Password: password,
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			return d.Containers.DialOned(ctx, service.Name, network, address)
		},
	}), nil
}
