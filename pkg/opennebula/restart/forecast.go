package restart

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/internal/power"
)

// Forecast returns what would become of the running VMs of a node if it were proven off now. It changes nothing.
func (r *Restarter) Forecast(ctx context.Context, node core.NodeName) (opennebula.Forecast, error) {
	forecast := opennebula.Forecast{Service: string(r.Service), Starts: map[string][]int{}, Waits: []opennebula.Wait{}}
	state, _ := r.Cluster.Watch()
	view, err := r.Cluster.LeaderView(ctx)
	if err != nil {
		return forecast, err
	}
	s, err := r.read(ctx, &state, r.powerReader().Machines(ctx, &state, view))
	if err != nil || s.hostOf(node) == nil {
		return forecast, err
	}
	lost := s.hostOf(node)
	lost.machine.State = power.Off
	if err := r.readDetails(ctx, s, func(vm oned.VM) bool { return vm.HostID == lost.ID && vm.State == oned.StateActive }); err != nil {
		return forecast, err
	}
	s.assumeHostsRespond()
	p, records := plan{}, map[int]*vmRecord{}
	for vm := range s.Details {
		records[vm] = &vmRecord{since: s.now}
		p[vm] = s.caseOf(vm, *records[vm]).decide()
	}
	s.place(p, records, len(p))
	for _, vm := range s.inOrder(p) {
		if target := p[vm].target; target != nil {
			forecast.Starts[target.Name] = append(forecast.Starts[target.Name], vm)
		}
	}
	forecast.Waits = append(forecast.Waits, s.waitsOf(p, s.inOrder(p))...)
	return forecast, nil
}

// assumeHostsRespond enters for each host that is up that it runs none of the VMs in question.
func (s *survey) assumeHostsRespond() {
	for _, h := range s.hosts {
		if h.isUp() {
			h.response = response{askedAt: s.now, domains: map[int]bool{}}
		}
	}
	s.asked = true
}
