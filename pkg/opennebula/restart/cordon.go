package restart

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

// This file keeps OpenNebula's own automation from sending VMs to a host that has fallen silent. OpenNebula would notice that only
// after minutes, and a cold migration stops its VM before it needs the target.

// plansEvery limits how often the plans are read while a machine is away. A plan starts its next migration when one has ended.
const plansEvery = time.Second

// cordons is what a Restarter remembers about the silent machines.
type cordons struct {
	// done contains those whose host was handled in their present silence. An operator may enable it again.
	done    map[core.NodeName]bool
	plansAt time.Time
}

// watchSilences forgets the machines that are heard again, and reports whether cordon is due. It never is while all machines are up.
func (k *hostKeeper) watchSilences(ctx context.Context, machines []hoststate.Machine) bool {
	isSilent := map[core.NodeName]bool{}
	isAnyAway, isAnyNew := false, false
	for _, m := range machines {
		isSilent[m.Name] = m.State == hoststate.Silent
		isAnyAway = isAnyAway || m.State == hoststate.Silent || m.State == hoststate.Off
		isAnyNew = isAnyNew || (m.State == hoststate.Silent && !k.cordons.done[m.Name])
	}
	maps.DeleteFunc(k.cordons.done, func(name core.NodeName, _ bool) bool {
		k.swept = k.swept && isSilent[name]
		return !isSilent[name]
	})
	return isAnyNew || (isAnyAway && clock.Since(ctx, k.cordons.plansAt) >= plansEvery)
}

// cordonIfDue logs a failure, because the restart of VMs matters more. hosts is nil if the pass has not read them. Reading them
// takes long in a large cloud.
func (k *hostKeeper) cordonIfDue(ctx context.Context, w *work, hosts []*decide.Host) {
	if !w.isCordonDue {
		return
	}
	k.cordons.plansAt = clock.Now(ctx)
	var err error
	if hosts == nil {
		var offers []oned.Offer
		offers, err = k.Cloud.Offers(ctx)
		hosts = matchHosts(&w.state, offers, w.machines)
	}
	if err == nil {
		err = k.cordon(ctx, w.machines, hosts)
	}
	if err != nil {
		k.Log.Debug("OpenNebula may still send VMs to a silent host", "service", string(k.Service), "err", err)
	}
}

// cordon disables the hosts of silent machines, and deletes the plans that involve a machine that is away. sweep enables a host
// again, unless it becomes a loss.
func (k *hostKeeper) cordon(ctx context.Context, machines []hoststate.Machine, hosts []*decide.Host) error {
	for _, h := range hosts {
		isNewlySilent := h.Machine.State == hoststate.Silent && !k.cordons.done[h.Machine.Name]
		if isNewlySilent && h.HasLibvirt() && h.State != oned.HostOffline {
			k.cordons.done[h.Machine.Name] = false // it may get its mark, although the next call fails
			if err := k.disableHost(ctx, h, "disabled a silent host in OpenNebula"); err != nil {
				return err
			}
		}
	}
	for _, m := range machines {
		if m.State == hoststate.Silent {
			k.cordons.done[m.Name] = true
		}
	}
	return k.deletePlans(ctx, hosts)
}

// deletePlans deletes each plan that would move a VM to or from a host that is away. A plan that is only a proposal stays while the
// host may be back in a moment.
func (k *hostKeeper) deletePlans(ctx context.Context, hosts []*decide.Host) error {
	plans := map[int]oned.Plan{}
	var failures []error
	for _, h := range hosts {
		if h.Machine.State != hoststate.Silent && !h.IsOff() {
			continue
		}
		plan, isRead := plans[h.Cluster]
		if !isRead {
			var err error
			plan, err = k.Cloud.Plan(ctx, h.Cluster)
			failures = append(failures, err)
			plans[h.Cluster] = plan
		}
		involvesHost := func(move oned.PlannedMove) bool { return move.Host == h.ID || slices.Contains(h.VMs, move.VM) }
		if (plan.IsRunning || h.IsOff()) && slices.ContainsFunc(plan.Open, involvesHost) {
			failures = append(failures, k.deletePlan(ctx, h))
			plans[h.Cluster] = oned.Plan{}
		}
	}
	return errors.Join(failures...)
}

func (k *hostKeeper) deletePlan(ctx context.Context, h *decide.Host) error {
	if err := k.Cloud.DeletePlan(ctx, h.Cluster); err != nil {
		return err
	}
	ctx, cancel := clock.WithTimeout(ctx, storeTimeout)
	defer cancel()
	_, err := k.Cluster.Propose(ctx, core.AddEvent{
		EventKind: core.EventRepair, Service: k.Service, Node: k.Node,
		Reason: fmt.Sprintf("onecluster plandelete %d: the plan would have migrated VMs to or from %s, which does not respond", h.Cluster, h.Machine.Name),
	})
	return err
}
