package hostfence

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// This file finds out whether the VMs of a silent machine work, for those that Ceph knows nothing about (I10). Every other node
// probes their addresses, and reports whether their disk files still change.

// workVMSigns is the work of any node: signsRequest → signsResponse.
const workVMSigns = "vm-signs"

const (
	// signsTimeout limits each query of the nodes. A probe takes 0.3 s.
	signsTimeout = 2 * time.Second
	// addressesProbed keeps a node below 15 requests per second, at which switches with ARP inspection disable its port.
	addressesProbed = 4
)

// Prober observes the VMs of other machines from this node.
type Prober interface {
	// IsConnected reports whether this node has a way into the network of an address.
	IsConnected(oned.Address) bool
	// Responds reports whether the machine with the address's MAC responds for its IP.
	Responds(context.Context, oned.Address) (bool, error)
	// Stamps returns a string for each file that this node has, which changes when the file is written.
	Stamps(ctx context.Context, files []string) (map[string]string, error)
}

type signsRequest struct {
	Machine core.NodeName
	VMs     []tracedVM
}

type signsResponse struct {
	Signs []vmSign
	// HasChecked means that the node has probed an address, or reads a file. Otherwise the lack of signs says nothing.
	HasChecked bool
	Failure    string `json:",omitempty"` // of a probe
}

// vmSign shows that a VM works. Either Address or File is set.
type vmSign struct {
	VM      int
	Address string `json:",omitempty"`
	File    string `json:",omitempty"`
}

// withSigns returns the impact that query finds in Ceph, together with the signs of the VMs outside of Ceph. The two have separate
// records of recent work, because a storage fence does not affect the latter.
func (s *Server) withSigns(ctx context.Context, state *core.State, i core.Intervention, vms []tracedVM, query func() core.Impact) core.Impact {
	var outside core.Impact
	join := func() {}
	if len(vms) > 0 {
		join = clock.Go(ctx, func(ctx context.Context) {
			found := s.findSigns(ctx, state, signsRequest{Machine: i.Machine, VMs: vms})
			check := s.checkOf(ctx, state, i.Service, i.Machine)
			outside = s.workingOutside.note(check, s.failedProbes.limit(check, found))
		})
	}
	onCeph := query()
	impact := s.workingVMs.note(s.checkOf(ctx, state, i.Service, i.Machine), onCeph)
	join()
	impact.RespondingAddress = outside.RespondingAddress
	impact.ChangingFile = outside.ChangingFile
	impact.Failure = cmp.Or(impact.Failure, outside.Failure)
	impact.WorkedRecently = impact.WorkedRecently || outside.WorkedRecently
	return impact
}

// findSigns queries the other nodes. The result is a failure only if a node has failed, and no other one could check.
func (s *Server) findSigns(ctx context.Context, state *core.State, request signsRequest) core.Impact {
	nodes := s.observersOf(state, request.Machine)
	responses := make([]signsResponse, len(nodes))
	s.onEach(ctx, nodes, func(ctx context.Context, at int) {
		var err error
		responses[at], err = requests.Ask[signsResponse](ctx, s.Server, requests.Caller{Name: "keepone"}, nodes[at], workVMSigns, request, func(string) {})
		if err != nil && !rpc.IsRefused(err) { // an older version refuses the work
			responses[at].Failure = "it does not respond"
		}
	})
	var signs []vmSign
	var failure error
	hasChecked := false
	for at, response := range responses {
		signs = append(signs, response.Signs...)
		hasChecked = hasChecked || response.HasChecked
		if response.Failure != "" && failure == nil {
			failure = fmt.Errorf("%s can't probe its VMs: %s", nodes[at], response.Failure)
		}
	}
	signs = s.withoutMovedVMs(ctx, nodes, signs)
	switch {
	case len(signs) > 0:
		return core.Impact{RespondingAddress: signs[0].Address, ChangingFile: signs[0].File}
	case hasChecked:
		return core.Impact{}
	}
	return failedImpact(failure)
}

// observersOf returns the nodes whose daemon can check the VMs of a machine.
func (s *Server) observersOf(state *core.State, machine core.NodeName) []core.NodeName {
	view := s.OwnView(*state)
	return slices.DeleteFunc(state.NodeNames(), func(name core.NodeName) bool {
		isAvailable := name == s.Node || (view.Nodes[name].Live == core.LiveOnline && view.Nodes[name].Daemon)
		return name == machine || !isAvailable
	})
}

// onEach runs a query for each index of nodes, all at the same time and within signsTimeout.
func (s *Server) onEach(ctx context.Context, nodes []core.NodeName, query func(ctx context.Context, at int)) {
	ctx, cancel := clock.WithTimeout(ctx, signsTimeout)
	defer cancel()
	var queries clock.Group
	for at := range nodes {
		queries.Go(ctx, func(ctx context.Context) { query(ctx, at) })
	}
	queries.Wait()
}

// withoutMovedVMs removes the signs of the VMs that run on one of the nodes. A VM may have migrated since it was recorded.
func (s *Server) withoutMovedVMs(ctx context.Context, nodes []core.NodeName, signs []vmSign) []vmSign {
	if len(signs) == 0 {
		return nil
	}
	var mu sync.Mutex
	s.onEach(ctx, nodes, func(ctx context.Context, at int) {
		domains, _ := s.Domains(ctx, "", nodes[at], "") // without a response the sign counts, which spares the machine
		mu.Lock()
		defer mu.Unlock()
		signs = slices.DeleteFunc(signs, func(sign vmSign) bool { return domains.Has(sign.VM) })
	})
	return signs
}

func (s *Server) signsHere(ctx context.Context, _ string, request signsRequest, _ func(string)) (signsResponse, error) {
	ctx, cancel := clock.WithTimeout(ctx, signsTimeout)
	defer cancel()
	probes := s.chooseProbes(request.VMs)
	var probing clock.Group
	for i := range probes {
		probing.Go(ctx, func(ctx context.Context) {
			probes[i].responds, probes[i].err = s.Prober.Responds(ctx, probes[i].Address)
		})
	}
	probing.Wait()
	var response signsResponse
	for _, p := range probes {
		if p.err != nil {
			response.Failure = p.err.Error()
			continue
		}
		response.HasChecked = true
		if p.responds {
			response.Signs = append(response.Signs, vmSign{VM: p.vm, Address: p.IP.String()})
		}
	}
	state := s.Cluster.State()
	changedSince := clock.Now(ctx).Add(-state.GuestsAfter(""))
	for _, vm := range request.VMs {
		for _, file := range vm.Files {
			seen, isRead := s.diskFiles.get(request.Machine, file)
			response.HasChecked = response.HasChecked || isRead
			if seen.isWritten(changedSince) {
				response.Signs = append(response.Signs, vmSign{VM: vm.ID, File: file})
			}
		}
	}
	return response, nil
}

// probe is one address that this node checks.
type probe struct {
	oned.Address
	vm       int
	responds bool
	err      error
}

// chooseProbes returns the addresses that this node probes. It prefers different VMs, because a single guest may have crashed.
func (s *Server) chooseProbes(vms []tracedVM) []probe {
	var first, further []probe
	for _, vm := range vms {
		list := &first
		for _, address := range vm.Addresses {
			if s.Prober.IsConnected(address) {
				*list = append(*list, probe{Address: address, vm: vm.ID})
				list = &further
			}
		}
	}
	all := append(first, further...)
	return all[:min(len(all), addressesProbed)]
}

// failedProbes remembers since when no node could check the VMs of a machine.
type failedProbes struct {
	mu       sync.Mutex
	machines map[core.NodeName]failureSeries
}

type failureSeries struct{ first, last time.Time }

// limit removes the failure from a result once such failures have lasted for guests_after. The VMs of a machine that hangs must not
// stay down because of a fault on another node.
func (f *failedProbes) limit(check vmCheck, impact core.Impact) core.Impact {
	f.mu.Lock()
	defer f.mu.Unlock()
	if impact.Failure == "" {
		delete(f.machines, check.machine)
		return impact
	}
	series, isKnown := f.machines[check.machine]
	if !isKnown || !check.follows(series.last) {
		series.first = check.at
	}
	series.last = check.at
	if f.machines == nil {
		f.machines = map[core.NodeName]failureSeries{}
	}
	f.machines[check.machine] = series
	if check.at.Sub(series.first) >= check.patience {
		impact.Failure = ""
	}
	return impact
}
