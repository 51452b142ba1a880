package restart

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

const (
	// cutLimit bounds the cut-off of the lost clients. It is longer than Ceph needs after the loss of a monitor.
	// After that the VMs start anyway, and wait for their locks.
	cutLimit = 20 * time.Second
	// repeatAfter is the least time between two commands for a VM whose state has not changed, and between two
	// attempts to end the logins to a host.
	repeatAfter = 2 * time.Second
	// retryAfter is the least time between two starts of a VM on a host that runs.
	retryAfter = 10 * time.Second
)

// errChanged ends a pass whose facts are outdated. The next one reads them again.
var errChanged = errors.New("the cluster has changed during the pass")

// carryOut gives OpenNebula the orders of a plan.
func (r *Restarter) carryOut(ctx context.Context, state *core.State, s *survey, losses []*loss, p plan) error {
	if !r.unchanged(state, s) {
		return nil
	}
	var failed []error
	for _, h := range s.hosts {
		failed = append(failed, r.reportLost(ctx, s, h, p))
	}
	r.cutOff(ctx, state, s, losses, p)
	for _, vm := range s.inOrder(p) {
		if p[vm].order == "" || p[vm].order == orderLose {
			continue
		}
		switch err := r.command(ctx, state, s, vm, p[vm]); {
		case errors.Is(err, errChanged):
			return nil
		case err != nil:
			failed = append(failed, fmt.Errorf("%s VM %d: %w", p[vm].order, vm, err))
		}
	}
	// After the commands: an operation whose connection is ended fails, and its VM is RUNNING again.
	for _, h := range s.hosts {
		failed = append(failed, r.endLogins(ctx, s, h, p))
	}
	return errors.Join(failed...)
}

// unchanged reports whether no machine has been heard again, booted or been lost since state, and none that is off
// can have booted unheard.
func (r *Restarter) unchanged(state *core.State, s *survey) bool {
	if slices.ContainsFunc(s.hosts, func(h *host) bool { return h.isOff() && !r.powerReader().StillOff(h.machine) }) {
		return false
	}
	now, _ := r.Cluster.Watch()
	return r.mayAct(&now) && !slices.ContainsFunc(state.NodeNames(), func(name core.NodeName) bool {
		return now.Nodes[name].State != state.Nodes[name].State || now.Nodes[name].BootID != state.Nodes[name].BootID
	})
}

// reportLost has OpenNebula set those VMs of a host to UNKNOWN that have the order. Others keep their state.
func (r *Restarter) reportLost(ctx context.Context, s *survey, h *host, p plan) error {
	var others []int
	due := false
	for _, vm := range s.vms {
		switch {
		case vm.HostID != h.ID:
		case p[vm.ID].order == orderLose:
			due = true
		case !h.isOff():
			others = append(others, vm.ID)
		}
	}
	if !due {
		return nil
	}
	return r.Cloud.ReportLost(ctx, h.ID, others)
}

// endLogins ends what drivers still try on a host that is off.
func (r *Restarter) endLogins(ctx context.Context, s *survey, h *host, p plan) error {
	hangs := false
	for vm, v := range p {
		hangs = hangs || v.hangs && (s.details[vm].Last().HostID == h.ID || previous(s.details[vm]).HostID == h.ID)
	}
	if !hangs || !h.isOff() || clock.Since(ctx, r.logins[h.ID]) < repeatAfter {
		return nil
	}
	r.logins[h.ID] = clock.Now(ctx)
	return r.Machines.EndLogins(ctx, h.Name)
}

// isAsSurveyed reports whether OpenNebula still has the VM as in the survey (I3).
func (r *Restarter) isAsSurveyed(ctx context.Context, s *survey, vm int) (bool, error) {
	was := s.details[vm]
	is, err := r.Cloud.Details(ctx, vm)
	return err == nil && is.State == was.State && is.LCM == was.LCM && len(is.Placements) == len(was.Placements) && is.Last().HostID == was.Last().HostID, err
}

// command gives OpenNebula one order, unless the VM has changed.
func (r *Restarter) command(ctx context.Context, state *core.State, s *survey, vm int, v verdict) error {
	m, d := r.remember(s, vm), s.details[vm]
	since := clock.Since(ctx, m.ordered)
	if m.ordered.After(m.since) && since < repeatAfter || v.order != orderMigrate && v.order.starts() && m.tries > 0 && since < retryAfter {
		return nil
	}
	if same, err := r.isAsSurveyed(ctx, s, vm); !same {
		return err
	}
	if !r.unchanged(state, s) {
		return errChanged
	}
	m.ordered, m.started = clock.Now(ctx), v.order.starts()
	r.Log.Info("command for a VM of a lost host", "service", string(r.Service), "vm", vm, "state", stateOf(d), "host", d.Last().Host, "command", string(v.order))
	switch v.order {
	case orderRevive:
		return r.Cloud.ReportRunning(ctx, d.Last().HostID, vm, d.DeployID)
	case orderMigrate:
		return r.migrate(ctx, vm, v.target, m)
	case orderResume:
		m.tries++
		return r.Cloud.Act(ctx, vm, "resume")
	case orderRetry:
		m.tries++
		return r.Cloud.Recover(ctx, vm, oned.RecoverRetry)
	case orderSuccess:
		return r.Cloud.Recover(ctx, vm, oned.RecoverSuccess)
	case orderFailure:
		return r.Cloud.Recover(ctx, vm, oned.RecoverFailure)
	case orderRecreate:
		return r.Cloud.Recover(ctx, vm, oned.RecoverRecreate)
	case orderLose:
	}
	return nil
}

// migrate moves a VM. If OpenNebula refuses the host, the next pass chooses another one.
func (r *Restarter) migrate(ctx context.Context, vm int, target *host, m *vmMemory) error {
	err := r.Cloud.Migrate(ctx, vm, target.ID)
	var refused *xmlrpc.Refusal
	if errors.As(err, &refused) {
		m.refused[target.ID] = refusal{at: clock.Now(ctx), text: "OpenNebula refuses to move it: " + core.Truncate(refused.Text, maxReason)}
		m.ordered, m.started = time.Time{}, false
		return nil
	}
	return err
}

// cutOff puts the lost clients of the VMs that are about to start on Ceph's blocklist. Otherwise their first write
// would wait for half a minute. If a BMC was wrong, it also keeps the old copy from writing.
func (r *Restarter) cutOff(ctx context.Context, state *core.State, s *survey, losses []*loss, p plan) {
	for _, l := range losses {
		var due []int
		for _, vm := range l.Pending {
			v, planned := p[vm]
			if planned && s.details[vm].Last().HostID == l.host.ID && (v.target != nil || v.order == orderResume || v.order == orderRetry) && !r.remember(s, vm).cut {
				due = append(due, vm)
			}
		}
		if len(due) == 0 {
			continue
		}
		err := r.cutOffClients(ctx, state, s, l.host, due)
		for _, vm := range due {
			r.vms[vm].cut = true
		}
		r.noteCut(ctx, l, err)
	}
}

func (r *Restarter) cutOffClients(ctx context.Context, state *core.State, s *survey, lost *host, vms []int) error {
	var images, addresses []string
	for _, vm := range vms {
		images = append(images, s.details[vm].Needs.Images...)
	}
	if len(images) == 0 {
		return nil
	}
	ctx, cancel := clock.WithTimeout(ctx, cutLimit)
	defer cancel()
	owners, failed := r.Locks.Owners(ctx, images)
	for _, vm := range vms {
		var found []string
		for _, image := range s.details[vm].Needs.Images {
			found = append(found, owners[image]...)
		}
		if found = slices.DeleteFunc(found, func(a string) bool { return isOfOtherNode(state, s, lost, a) }); len(found) == 0 {
			continue
		}
		// The VM has not been started since the survey, so these are no clients of a new copy. On a host that is
		// back OpenNebula may be starting it without a change of its state.
		now, err := r.Cloud.Details(ctx, vm)
		was := s.details[vm]
		if failed = errors.Join(failed, err); err == nil && len(now.Placements) == len(was.Placements) && (lost.isOff() || stateOf(now) == stateOf(was)) {
			addresses = append(addresses, found...)
		}
	}
	if len(addresses) == 0 || !r.unchanged(state, s) {
		return failed
	}
	slices.Sort(addresses)
	return errors.Join(failed, r.Locks.Blocklist(ctx, slices.Compact(addresses)))
}

// isOfOtherNode reports whether a client of Ceph, IP:PORT/NONCE, has the address of another node that is not off.
func isOfOtherNode(state *core.State, s *survey, lost *host, client string) bool {
	address, _, _ := strings.Cut(client, "/")
	at, err := netip.ParseAddrPort(address)
	return err == nil && slices.ContainsFunc(state.Spec.Nodes, func(n core.NodeSpec) bool {
		h := s.hostOf(n.Name)
		return n.Name != lost.machine.Name && slices.Contains(n.Links, at.Addr().Unmap()) && (h == nil || !h.isOff())
	})
}

// noteCut stores when the first VMs of a loss could start, and why their locks are left.
func (r *Restarter) noteCut(ctx context.Context, l *loss, failure error) {
	if failure != nil {
		r.Log.Warn("the first write of restarted VMs may wait for 30 s", "service", string(r.Service), "host", l.host.Name, "err", failure)
	}
	ctx, cancel := clock.WithTimeout(ctx, storeLimit)
	defer cancel()
	key := opennebula.LossKey(r.Service, l.machine.Name)
	_, _ = table.Commit(ctx, r.Cluster, func(s *core.State) (core.Command, error) { // only texts for operators depend on it
		row, has := opennebula.Losses.Get(s, key)
		if !has || row.Value.Times.Ready != 0 && failure == nil {
			return nil, nil
		}
		if row.Value.Times.Ready == 0 {
			row.Value.Times.Ready = r.Cluster.Now()
		}
		if failure != nil {
			row.Value.Uncut = core.Truncate(strings.ReplaceAll(failure.Error(), "\n", "; "), maxReason)
		}
		return opennebula.Losses.Put(s, key, row.Value)
	})
}
