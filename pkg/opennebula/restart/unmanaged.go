package restart

import (
	"context"
	"errors"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/cloud"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/protection"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// Unmanaged is a cloud that keepone does not run.
type Unmanaged struct {
	// Cloud should be an *oned.Snapshot, because the details of every VM are read.
	Cloud Reader
	Hosts []oned.Offer
	// Reach returns a host as the front-end reaches it.
	Reach func(host string) libvirt.Host
	// Silent contains the IDs of the hosts that have not responded. They get no VM.
	Silent map[int]bool
	// CephStops contains why Ceph would accept no writes without a host, by its ID.
	CephStops map[int]string
}

// Protection returns what `keepone vm list` would show once keepone is installed, provided that every host has a BMC that works,
// and that the front-end survives. It changes nothing.
func (u Unmanaged) Protection(ctx context.Context) (opennebula.ProtectionReport, error) {
	s, err := u.read(ctx)
	if err != nil {
		return opennebula.ProtectionReport{}, err
	}
	forecast, err := forecastAll(ctx, s)
	if err != nil {
		return opennebula.ProtectionReport{}, err
	}
	for i := range forecast.Hosts {
		forecast.Hosts[i].Machine = hoststate.Machine{} // so that every host is inspected
	}
	inspector := protection.Inspector{Reach: u.reachUnlessSilent}
	in := protection.Input{Inspected: inspector.Inspect(ctx, forecast), Unmanaged: &protection.Unmanaged{CephStops: u.CephStops}}
	s.MissingLinks = s.MissingLinks.Update(forecast, in.Inspected.Links)
	s.Writes = in.Inspected.UpdateWrites(s.Writes, forecast)
	if in.Forecast, err = forecastAll(ctx, s); err != nil {
		return opennebula.ProtectionReport{}, err
	}
	return protection.Assess(in)
}

// read returns the inventory that a Restarter would have on a calm day.
func (u Unmanaged) read(ctx context.Context) (*decide.Inventory, error) {
	vms, err := u.Cloud.VMs(ctx)
	if err != nil {
		return nil, err
	}
	s := &decide.Inventory{Now: clock.Now(ctx), Asked: true, Requirements: decide.RequirementResults{}}
	s.Inventory = cloud.Inventory{VMs: vms, Details: map[int]oned.Details{}}
	var ids []int
	for _, vm := range vms {
		ids = append(ids, vm.ID)
	}
	if err := s.ReadDetails(ctx, u.Cloud, ids); err != nil {
		return nil, err
	}
	if err := new(placementRules).read(ctx, u.Cloud, s); err != nil {
		return nil, err
	}
	for _, offer := range u.Hosts {
		h := &decide.Host{Offer: offer, Machine: hoststate.Machine{Name: core.NodeName(offer.Name), State: hoststate.Up}}
		if !u.Silent[offer.ID] {
			h.Response = decide.Response{AskedAt: s.Now, Domains: libvirt.Domains{}}
		}
		s.Hosts = append(s.Hosts, h)
	}
	s.Storage.Copied = map[int]vmstate.HostFiles{}
	for _, vm := range ids { // keepone would keep a copy of them
		s.Storage.Copied[vm] = vmstate.HostFiles{Variables: true, Kernel: true}
	}
	return s, nil
}

var errSilentHost = errors.New("the front-end can't log in there")

func (u Unmanaged) reachUnlessSilent(name string) protection.Hypervisor {
	for _, h := range u.Hosts {
		if h.Name == name && u.Silent[h.ID] {
			return libvirt.Host{Run: func(context.Context, ...string) ([]byte, error) { return nil, errSilentHost }}
		}
	}
	return u.Reach(name)
}
