package repair

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/node/sshgate"
	"github.com/keepone-ha/keepone/pkg/opennebula/cloud"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

const (
	// holdEvery is the interval between two attempts to disable OpenNebula's hosts. The scheduler starts nothing in the
	// first 10 seconds: SCHED_INTERVAL of OpenNebula 6 and SCHED_MAX_WND_TIME of OpenNebula 7 are at least that by default.
	holdEvery = 500 * time.Millisecond
	// holdTimeout limits one attempt.
	holdTimeout = 30 * time.Second
)

// holdHosts disables the hosts of each front-end whose volume was rolled back or restored, as soon as the front-end
// responds. Its database may not show where the VMs run, and its scheduler would try to deploy pending VMs again, and leave them
// failed at the closed SSH gate. conclude enables the hosts again.
func (s *Server) holdHosts(ctx context.Context) {
	failures := map[core.ServiceName]time.Time{} // the first one of a series; zero: it is in the log
	gates := map[core.ServiceName]gateCheck{}
	for clock.Pause(ctx, holdEvery) == nil {
		state := s.Cluster.State()
		for _, spec := range state.Spec.Services {
			service := state.Services[spec.Name]
			gates[spec.Name] = s.checkGate(ctx, spec, service, gates[spec.Name])
			if !service.IsTurnedBack() || service.Grant.Node != s.Node || s.repairs.heldAt(spec.Name) == service.Grant.Epoch {
				delete(failures, spec.Name)
				continue
			}
			err := s.holdHostsOf(ctx, service)
			switch since, failing := failures[spec.Name]; {
			case err == nil:
				s.repairs.setHeld(spec.Name, service.Grant.Epoch)
				s.Log.Info("OpenNebula's hosts are disabled until keepone knows which virtual machines run where", "service", string(spec.Name))
			case !failing:
				failures[spec.Name] = clock.Now(ctx)
			case !since.IsZero() && service.Grant.Phase == core.PhaseRunning && clock.Since(ctx, since) > holdTimeout:
				failures[spec.Name] = time.Time{}
				s.Log.Warn("can't disable OpenNebula's hosts, so its database is not compared with them yet", "service", string(spec.Name), "err", err)
			}
		}
	}
}

// heldAt returns the epoch under which this daemon has disabled all hosts of a front-end, or 0.
func (r *repairs) heldAt(service core.ServiceName) core.Epoch {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.held[service]
}

func (r *repairs) setHeld(service core.ServiceName, epoch core.Epoch) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.held == nil {
		r.held = map[core.ServiceName]core.Epoch{}
	}
	r.held[service] = epoch
}

// holdHostsOf returns an error until it has disabled every host. An enabled host with the mark of this rollback or restore
// was enabled by an operator. The volume itself may contain the marks of an earlier one.
func (s *Server) holdHostsOf(ctx context.Context, service core.Service) error {
	ctx, cancel := clock.WithTimeout(ctx, holdTimeout)
	defer cancel()
	client, err := s.Client(service.Name)
	if err != nil {
		return err
	}
	hosts, err := client.Hosts(ctx)
	if err != nil {
		return err
	}
	held, err := client.HeldHosts(ctx)
	if err != nil {
		return err
	}
	mark := sshgate.Mark(service.TurnedBack)
	var failed error
	for _, h := range hosts {
		if held[h.ID] == mark || h.State == oned.HostDisabled || h.State == oned.HostOffline {
			continue
		}
		failed = cmp.Or(failed, client.HoldHost(ctx, h.ID, mark))
	}
	return failed
}

// conclude finishes the comparison that follows a rollback or restore, if every running VM is on the host that OpenNebula
// lists. OpenNebula may then start VMs again.
func (r *repair) conclude(ctx context.Context) error {
	if err := r.checkNames(); err != nil {
		return err
	}
	service := r.facts.State.Services[r.service]
	if !service.TurnedBack.Pending() {
		return r.resumeLostHold(ctx, service)
	}
	if !service.IsTurnedBack() || !r.isHere() {
		return nil
	}
	if !r.compared.Agrees() {
		r.reportRunning(ctx)
		return nil
	}
	if r.held != service.Grant.Epoch { // I3: the scheduler may have started a VM during the inspection
		return nil
	}
	if err := r.restVMs(ctx); err != nil {
		return err
	}
	if err := r.server.openGate(ctx, service); err != nil {
		return err
	}
	if err := r.releaseHosts(ctx); err != nil {
		return err
	}
	if err := r.server.Commit(ctx, core.Compared{Service: r.service, Epoch: service.Grant.Epoch}); err != nil {
		return err
	}
	r.server.AddEvent(ctx, core.AddEvent{
		EventKind: core.EventRepair, Service: r.service, Node: r.server.Node,
		Reason: "every running virtual machine is on the host that OpenNebula lists: its hosts are enabled again",
	})
	return nil
}

// reportRunning tells OpenNebula about the VMs that it lists as powered off on the hosts that run them. The hosts' own reports
// come only every 3 minutes, and nobody can start a VM meanwhile. They make up for a failure here.
func (r *repair) reportRunning(ctx context.Context) {
	for _, vm := range r.compared.ListedAsOff() {
		api, err := r.server.Cloud(r.service)
		if err == nil {
			err = api.ReportRunning(ctx, vm.HostID, vm.ID, r.facts.Details[vm.ID].DeployID)
		}
		if err != nil {
			r.server.Log.Warn("can't tell OpenNebula that a VM runs", "service", string(r.service), "vm", vm.ID, "err", err)
			return
		}
	}
}

// restVMs keeps the scheduler from starting VMs that were waiting for a host when the volume's state was saved. They may
// have run since, and a first deployment would recreate their disks.
func (r *repair) restVMs(ctx context.Context) error {
	for _, vm := range r.facts.VMs {
		var action vmstate.Command
		switch {
		case vm.Resched:
			action = vmstate.Unreschedule
		case vm.State == oned.StatePending && r.compared.IsFromBefore(vm):
			action = vmstate.Hold
		default:
			continue
		}
		d, err := r.client.Details(ctx, vm.ID)
		if err == nil {
			err = r.executor().Run(ctx, cloud.Action{VM: vm.ID, Command: action, Seen: d})
		}
		if err != nil {
			return r.unanswered(err)
		}
		r.server.AddEvent(ctx, core.AddEvent{
			EventKind: core.EventRepair, Service: r.service, Node: r.server.Node,
			Reason: fmt.Sprintf("onevm %s %d: VM %s was waiting for a host according to the older data on the volume, and may have run since", action, vm.ID, vm.Name),
			Facts:  &core.EventFacts{What: core.What(history.RepairOrdered), Command: fmt.Sprintf("onevm %s", action), VMs: []int{vm.ID}},
		})
	}
	return nil
}

// releaseHosts enables the hosts that holdHosts has disabled. Those that a drain has disabled meanwhile stay so.
func (r *repair) releaseHosts(ctx context.Context) error {
	held, err := r.client.HeldHosts(ctx)
	if err != nil {
		return r.unanswered(err)
	}
	drained, err := r.client.DrainedHosts(ctx)
	if err != nil {
		return r.unanswered(err)
	}
	for _, h := range r.facts.Hosts {
		if held[h.ID] != "" {
			if err := r.client.ReleaseHost(ctx, h.ID, h.State == oned.HostDisabled && !drained[h.ID]); err != nil {
				return r.unanswered(err)
			}
		}
	}
	return nil
}
