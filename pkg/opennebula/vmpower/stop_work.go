package vmpower

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/cloud"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file contains what the nodes do for a round of switch_stop.go.

const (
	workListVMs     = "opennebula-list-guests"      // of a holder: listOrder → vmListing
	workPowerOffVMs = "opennebula-power-off-guests" // of a holder: powerOffOrder
	workHypervisor  = "hypervisor"                  // of any node: hypervisorOrder → hypervisorResponse
)

type listOrder struct {
	Service    core.ServiceName
	Priorities bool
}

// vmListing contains the hosts of a front-end, with their active VMs.
type vmListing struct{ Hosts []listedHost }

type listedHost struct {
	Name       string
	HasLibvirt bool
	Failed     bool // OpenNebula's monitoring does not reach it
	VMs        []listedVM
}

type listedVM struct {
	ID       int
	State    string // as `onevm show` prints it
	Priority int    `json:",omitempty"`
}

func (vm listedVM) state() vmstate.State { return vmstate.Named(vm.State) }

func (s *Server) listVMsHere(ctx context.Context, _ string, order listOrder, _ func(string)) (vmListing, error) {
	ctx, cancel := clock.WithTimeout(ctx, listingTimeout)
	defer cancel()
	client, err := s.Client(order.Service)
	if err != nil {
		return vmListing{}, err
	}
	inventory, err := cloud.Read(ctx, client)
	if err == nil && order.Priorities {
		err = inventory.ReadDetails(ctx, client, idsOf(inventory.VMs, isActive))
	}
	var tenants map[int]oned.Tenant
	if err == nil && oned.HasTenants(inventory.Details) {
		tenants, err = client.Tenants(ctx)
	}
	if err != nil {
		return vmListing{}, access.Unanswered(order.Service, err)
	}
	var listing vmListing
	for _, offer := range inventory.Hosts {
		host := listedHost{Name: offer.Name, HasLibvirt: offer.HasLibvirt(), Failed: offer.State.Failed()}
		for _, vm := range inventory.VMs {
			if isActive(vm) && vm.HostID == offer.ID {
				priority := priorityOnBattery(inventory.Details[vm.ID], tenants)
				host.VMs = append(host.VMs, listedVM{ID: vm.ID, State: vmstate.OfListed(vm).Name, Priority: priority})
			}
		}
		listing.Hosts = append(listing.Hosts, host)
	}
	return listing, nil
}

// priorityOnBattery returns the priority that is compared with shed_guests_below. An owner may give its VM up with a negative
// priority, but can't take a larger share of the battery than the operator has given to its group.
func priorityOnBattery(d oned.Details, tenants map[int]oned.Tenant) int {
	if d.Needs.Priority < 0 {
		return min(d.Needs.Priority, d.Rank(tenants))
	}
	return d.Rank(tenants)
}

// checkBasis returns an error for a request from a leader that was paused, and whose plan has changed since.
func (s *Server) checkBasis(basis opennebula.RowVersion) error {
	state := s.Cluster.State()
	if basis.IsOutdated(&state) {
		return errPlanChanged
	}
	return nil
}

var errPlanChanged = rpc.Refuse("the plan for the virtual machines has changed")

// powerOffOrder contains the VMs that OpenNebula has to shut down, and those that it has to power off.
type powerOffOrder struct {
	Service          core.ServiceName
	ShutDown, CutOff []int
	Basis            opennebula.RowVersion
}

func (s *Server) powerOffVMsHere(ctx context.Context, _ string, order powerOffOrder, _ func(string)) (struct{}, error) {
	ctx, cancel := clock.WithTimeout(ctx, switchTimeout)
	defer cancel()
	client, err := s.Client(order.Service)
	if err != nil {
		return struct{}{}, err
	}
	executor := cloud.Executor{API: client, Cluster: s.Cluster, Service: order.Service}
	var failures []error
	for _, vm := range slices.Concat(order.ShutDown, order.CutOff) {
		action := cloud.Action{VM: vm, Command: vmstate.PowerOff, Check: func() error { return s.checkBasis(order.Basis) }}
		if slices.Contains(order.CutOff, vm) {
			action.Command = vmstate.PowerOffHard
		}
		action.Seen, err = client.Details(ctx, vm)
		if err == nil {
			err = executor.Run(ctx, action)
		}
		if err != nil {
			failures = append(failures, fmt.Errorf("%s VM %d: %w", action.Command, vm, err))
		}
	}
	return struct{}{}, errors.Join(failures...)
}

// hypervisorOrder is a request for the libvirt of one machine. Without any VM it only lists those that run.
type hypervisorOrder struct {
	// Service and Host are set for a machine to which the front-end has to log in. Otherwise the machine is the node itself.
	Service           core.ServiceName
	Host              string
	ShutDown, Destroy []int
	Basis             opennebula.RowVersion
	Describe          bool `json:",omitempty"` // list them with their disks instead
}

type hypervisorResponse struct {
	Domains   libvirt.Domains
	Results   libvirt.Results
	Described []libvirt.VM `json:",omitempty"`
}

func (s *Server) hypervisorHere(ctx context.Context, _ string, order hypervisorOrder, _ func(string)) (hypervisorResponse, error) {
	ctx, cancel := clock.WithTimeout(ctx, libvirt.Limit)
	defer cancel()
	run := s.Hypervisor
	if order.Host != "" {
		run = libvirt.Remote(func(ctx context.Context, script string) ([]byte, error) {
			return s.Login(ctx, order.Service, order.Host, script)
		})
	}
	var response hypervisorResponse
	var err error
	if order.Describe {
		response.Described, err = libvirt.VMs(ctx, run)
		return response, err
	}
	if len(order.ShutDown)+len(order.Destroy) == 0 {
		response.Domains, err = libvirt.List(ctx, run)
		if errors.Is(err, libvirt.ErrNone) {
			return response, nil
		}
		return response, err
	}
	if err := s.checkBasis(order.Basis); err != nil {
		return response, err
	}
	if len(order.Destroy) > 0 {
		response.Results, err = libvirt.Destroy(ctx, run, order.Destroy)
	} else {
		response.Results, err = libvirt.ShutDown(ctx, run, order.ShutDown)
	}
	return response, err
}
