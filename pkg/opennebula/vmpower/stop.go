package vmpower

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// This file shuts VMs down because of an outage. The leader makes rounds: it reads the front-ends and the hypervisors,
// decides (switch_decide.go), records the VMs, and only then sends the requests.
//
// The requests go to libvirt, because OpenNebula's driver has 15 threads for the whole cloud, and each shutdown keeps one
// until its guest has stopped. OpenNebula notices by its monitoring that the VMs are off, or package restart tells it.

// These timeouts race the battery.
const (
	// firstListingTimeout is how long a front-end that hangs delays the first requests.
	firstListingTimeout = 3 * time.Second
	listingTimeout      = 10 * time.Second
	// domainsTimeout is how long a host that hangs delays the requests for the other hosts.
	domainsTimeout = 4 * time.Second
)

// stopMemory is what the leader keeps between the rounds of one shutdown. Another leader begins without it, which only
// repeats requests.
type stopMemory struct {
	shutdown  core.Time // opennebula.StopVMs.Began
	began     time.Time // of the first round
	rounds    int
	responded map[string]time.Time // the last response of each host
	byLogin   map[string]bool      // the nodes to which the front-end logs in
	vms       map[vmOnHost]*stopRecord
}

type vmOnHost struct {
	host string
	vm   int
}

// stopRecord describes the requests for one VM.
type stopRecord struct {
	first, next time.Time // of a shutdown request
	hasTPM      bool
	poweredOff  bool
}

// stopMemories holds the memory while no round uses it.
type stopMemories struct {
	mu   sync.Mutex
	last *stopMemory
}

func (m *stopMemories) take(shutdown core.Time, now time.Time) *stopMemory {
	m.mu.Lock()
	defer m.mu.Unlock()
	last := m.last
	m.last = nil
	if last != nil && last.shutdown == shutdown {
		return last
	}
	return &stopMemory{
		shutdown: shutdown, began: now,
		responded: map[string]time.Time{}, byLogin: map[string]bool{}, vms: map[vmOnHost]*stopRecord{},
	}
}

func (m *stopMemories) keep(memory *stopMemory) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.last = memory
}

// stopRound is one round.
type stopRound struct {
	ask    opennebula.StopVMs
	state  core.State
	view   core.View
	now    time.Time // when the hosts had responded
	memory *stopMemory
	clouds []*stopCloud
	hosts  []*stopHost
	result opennebula.Stopping
}

// stopCloud is a front-end during a round.
type stopCloud struct {
	service core.ServiceName
	holder  core.NodeName // empty unless the front-end runs or starts on a node that sends heartbeats
	listing *vmListing    // nil if it has not responded

	add      opennebula.Stopped // to its row
	powerOff powerOffOrder
	asked    []*stopRecord // of powerOff.ShutDown
}

// stopHost is a machine during a round.
type stopHost struct {
	listedHost
	cloud   *stopCloud    // nil for a node that may be a host of a front-end that has not responded
	machine core.NodeName // in the cluster document; may be empty
	node    core.NodeName // whose keeponed reaches its libvirt; empty: the front-end logs in
	domains libvirt.Domains
	isRead  bool
	// described contains the domains with their disks, if the round records those.
	described []libvirt.VM

	shutDown, destroy []int
}

// key identifies the machine in all rounds, whether its front-end responds or not.
func (h *stopHost) key() string {
	if h.machine != "" {
		return string(h.machine)
	}
	return h.Name
}

func (s *Server) stopVMs(ctx context.Context, _ requests.Caller, ask opennebula.StopVMs, _ func(any) error) (opennebula.Stopping, error) {
	r := &stopRound{ask: ask, state: s.Cluster.State()}
	r.view = s.OwnView(r.state)
	r.memory = s.stops.take(ask.Began, clock.Now(ctx))
	defer s.stops.keep(r.memory)
	r.memory.rounds++

	r.findClouds()
	s.readClouds(ctx, r)
	r.findHosts()
	s.readHosts(ctx, r)
	s.describeHosts(ctx, r)
	r.now = clock.Now(ctx)
	r.decide()
	for _, c := range r.clouds {
		if err := s.recordStopped(ctx, c, ask.Basis); err != nil {
			for _, record := range r.memory.vms {
				r.markUnsent(record)
			}
			return opennebula.Stopping{}, err
		}
	}
	s.sendStops(ctx, r)
	r.addPoweredOff()
	return r.result, nil
}

// findClouds lists the front-ends that can have VMs, also those that are stopped.
func (r *stopRound) findClouds() {
	for _, spec := range r.state.Spec.Services {
		service := r.state.Services[spec.Name]
		if !opennebula.MayHaveVMs(&r.state, spec.Name) {
			continue
		}
		c := &stopCloud{service: spec.Name}
		if g := service.Grant; g != nil && !service.Stopped && r.hearsHolder(g) {
			c.holder = g.Node
		}
		r.clouds = append(r.clouds, c)
	}
}

func (r *stopRound) isHeard(node core.NodeName) bool { return r.view.Nodes[node].Live != core.LiveDown }

func (r *stopRound) hearsHolder(g *core.Grant) bool {
	return r.isHeard(g.Node) && r.view.Nodes[g.Node].BootID == g.BootID
}

func askNode[Out any](ctx context.Context, s *Server, node core.NodeName, timeout time.Duration, work string, order any) (Out, error) {
	ctx, cancel := clock.WithTimeout(ctx, timeout)
	defer cancel()
	return requests.Ask[Out](ctx, s.Server, requests.Caller{Name: "keepone"}, node, work, order, func(string) {})
}

func (s *Server) readClouds(ctx context.Context, r *stopRound) {
	timeout := listingTimeout
	if r.memory.rounds == 1 {
		timeout = firstListingTimeout
	}
	var reading clock.Group
	for _, c := range r.clouds {
		if c.holder == "" {
			continue
		}
		reading.Go(ctx, func(ctx context.Context) {
			order := listOrder{Service: c.service, Priorities: r.ask.Shed != nil}
			if listing, err := askNode[vmListing](ctx, s, c.holder, timeout, workListVMs, order); err == nil {
				c.listing = &listing
			}
		})
	}
	reading.Wait()
}

// findHosts lists the machines that may run VMs of the round.
func (r *stopRound) findHosts() {
	claims := map[core.NodeName]int{}
	for _, c := range r.clouds {
		if c.listing == nil {
			continue
		}
		for _, listed := range c.listing.Hosts {
			machine, _ := opennebula.MachineOf(&r.state, listed.Name)
			claims[machine]++
			r.hosts = append(r.hosts, &stopHost{listedHost: listed, cloud: c, machine: machine})
		}
	}
	for _, h := range r.hosts {
		switch {
		case claims[h.machine] > 1: // only a login finds out which machine this host is
			h.machine = ""
		case r.state.Spec.Node(h.machine) != nil && r.isHeard(h.machine):
			h.node = h.machine
		}
	}
	r.hosts = slices.DeleteFunc(r.hosts, func(h *stopHost) bool { return (h.node == "" && len(h.VMs) == 0) || !r.includes(h) })
	if r.ask.Shed != nil || len(r.unreadClouds()) == 0 {
		return
	}
	for _, node := range r.state.NodeNames() {
		if claims[node] == 0 && r.isHeard(node) {
			r.hosts = append(r.hosts, &stopHost{listedHost: listedHost{Name: string(node), HasLibvirt: true}, machine: node, node: node})
		}
	}
}

// includes reports whether the round is for the VMs of a host.
func (r *stopRound) includes(h *stopHost) bool {
	switch {
	case r.ask.Shed == nil:
		return true
	case r.state.Spec.Node(h.machine) != nil:
		return slices.Contains(r.ask.Shed.Nodes, h.machine)
	}
	return r.ask.Shed.Standalone
}

func (r *stopRound) unreadClouds() []*stopCloud {
	return slices.DeleteFunc(slices.Clone(r.clouds), func(c *stopCloud) bool { return c.listing != nil })
}

// askHypervisor sends a request to the libvirt of a host.
func (s *Server) askHypervisor(ctx context.Context, h *stopHost, timeout time.Duration, order hypervisorOrder) (hypervisorResponse, error) {
	node := h.node
	if node == "" {
		node = h.cloud.holder
		order.Service, order.Host = h.cloud.service, h.Name
	}
	return askNode[hypervisorResponse](ctx, s, node, timeout, workHypervisor, order)
}

func (s *Server) readHosts(ctx context.Context, r *stopRound) {
	var reading clock.Group
	for _, h := range r.hosts {
		if !h.HasLibvirt {
			h.isRead = !h.Failed
			continue
		}
		if r.isProvenOff(h) {
			continue
		}
		if r.memory.byLogin[h.key()] && h.cloud != nil {
			h.node = ""
		}
		reading.Go(ctx, func(ctx context.Context) {
			response, err := s.askHypervisor(ctx, h, domainsTimeout, hypervisorOrder{})
			h.domains, h.isRead = response.Domains, err == nil
		})
	}
	reading.Wait()
	// A node can send heartbeats while its keeponed is stopped, so the next round tries the other way to a silent one.
	for _, h := range r.hosts {
		if !h.isRead {
			r.memory.byLogin[h.key()] = h.node != ""
		}
	}
}

func (r *stopRound) isProvenOff(h *stopHost) bool {
	return r.state.Nodes[h.machine].State == core.NodeFenced && !r.isHeard(h.machine)
}

// lastResponse returns when a host has last responded, or else when the shutdown began.
func (r *stopRound) lastResponse(h *stopHost) time.Time {
	if at, has := r.memory.responded[h.key()]; has {
		return at
	}
	return r.memory.began
}

// recordStopped adds the VMs of a round to the row of their front-end. No VM is shut down before that is committed.
func (s *Server) recordStopped(ctx context.Context, c *stopCloud, basis opennebula.RowVersion) error {
	if c.add.IsEmpty() {
		return nil
	}
	return s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		if basis.IsOutdated(state) {
			return nil, errPlanChanged
		}
		row, isChanged := withStopped(state, c.service, c.add)
		if !isChanged {
			return nil, nil
		}
		row.Since = s.Cluster.Now()
		command, err := opennebula.PutStopped(state, c.service, row)
		command.Service = c.service
		return command, err
	})
}

// sendStops sends the requests of a round. A later round repeats those that fail.
func (s *Server) sendStops(ctx context.Context, r *stopRound) {
	var sending clock.Group
	for _, h := range r.hosts {
		for _, order := range []hypervisorOrder{{ShutDown: h.shutDown}, {Destroy: h.destroy}} {
			if len(order.ShutDown)+len(order.Destroy) == 0 {
				continue
			}
			order.Basis = r.ask.Basis
			sending.Go(ctx, func(ctx context.Context) { s.sendToHypervisor(ctx, r, h, order) })
		}
	}
	for _, c := range r.clouds {
		order := c.powerOff
		if len(order.ShutDown)+len(order.CutOff) == 0 {
			continue
		}
		order.Service, order.Basis = c.service, r.ask.Basis
		sending.Go(ctx, func(ctx context.Context) {
			if _, err := askNode[struct{}](ctx, s, c.holder, switchTimeout, workPowerOffVMs, order); err != nil {
				s.Log.Warn("OpenNebula has not shut down some virtual machines", "service", string(c.service), "err", err)
				for _, record := range c.asked {
					r.markUnsent(record)
				}
			}
		})
	}
	sending.Wait()
}

// sendToHypervisor changes only the records of the order's VMs, so it can run for several orders at the same time.
func (s *Server) sendToHypervisor(ctx context.Context, r *stopRound, h *stopHost, order hypervisorOrder) {
	response, err := s.askHypervisor(ctx, h, libvirt.Limit, order)
	if err != nil {
		s.Log.Warn("libvirt has not shut down the virtual machines", "host", h.Name, "err", err)
		for _, vm := range order.ShutDown {
			r.markUnsent(r.memory.vms[vmOnHost{h.key(), vm}])
		}
		return
	}
	for _, vm := range slices.Concat(order.ShutDown, order.Destroy) {
		record := r.memory.vms[vmOnHost{h.key(), vm}]
		switch result := response.Results[vm]; {
		case result.Outcome == libvirt.HasTPM:
			*record = stopRecord{hasTPM: true}
		case result.Outcome != libvirt.Accepted:
			s.Log.Warn("libvirt has not shut down a virtual machine", "host", h.Name, "vm", vm, "cause", result.Cause)
			if !r.ask.Hard { // after the deadline, a VM whose requests keep failing must not hold up the shutdown
				r.markUnsent(record)
			}
		case len(order.Destroy) > 0:
			record.poweredOff = true
		default:
			record.next = r.now.Add(repeatShutdownAfter)
		}
	}
}

// markUnsent resets the first request of a VM if this round has failed to deliver it. Otherwise a later round would power
// off a guest that was never asked to shut down.
func (r *stopRound) markUnsent(record *stopRecord) {
	if record.first.Equal(r.now) {
		record.first = time.Time{}
	}
}

func (r *stopRound) addPoweredOff() {
	for key, record := range r.memory.vms {
		if record.poweredOff {
			r.result.PoweredOff = append(r.result.PoweredOff, key.vm)
		}
	}
	slices.Sort(r.result.PoweredOff)
}
