package restart

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// cutTimeout limits the cut-off of the lost clients. It is longer than Ceph needs after the loss of a monitor. After
// that the VMs start anyway, and wait for their locks.
const cutTimeout = 20 * time.Second

// cutOff puts the lost clients of the VMs that are about to start on Ceph's blocklist. Otherwise their first write
// would wait for half a minute. If a BMC was wrong, it also keeps the old copy from writing.
func (snd *sender) cutOff(ctx context.Context, state *core.State, s *decide.Inventory, losses []*loss, p decide.Plan) {
	for _, l := range losses {
		if l.host == nil {
			continue
		}
		var due []int
		vms := l.trackedVMs()
		if l.host.IsOff() { // the host may have died before its VMs had shut down
			vms = opennebula.SortedSet(slices.Concat(vms, l.Left, s.DueOn(l.host))) // an operator may start those that were left off
		}
		for _, vm := range vms {
			decided, planned := p[vm]
			isAboutToStart := (decided.Target != nil && !decided.IsDeferred) || decided.Command.Starts()
			isOnLostHost := planned && s.Details[vm].Last().HostID == l.host.ID
			if isAboutToStart && isOnLostHost && !snd.vms[vm].Cut {
				due = append(due, vm)
			}
		}
		if len(due) == 0 {
			continue
		}
		err := snd.cutOffClients(ctx, state, s, l.host, due)
		for _, vm := range due {
			snd.vms[vm].Cut = true
		}
		snd.noteCut(ctx, l, err)
	}
}

func (snd *sender) cutOffClients(ctx context.Context, state *core.State, s *decide.Inventory, lost *decide.Host, vms []int) error {
	if lost.Machine.IsCutOff() { // a storage fence includes the lock owners
		return nil
	}
	cutEarlier := snd.Preparer.cutClients(ctx, lost.Machine)
	var images []string
	for _, vm := range vms {
		for _, image := range s.Details[vm].Needs.Images {
			if len(cutEarlier[image]) == 0 {
				images = append(images, image)
			}
		}
	}
	if len(images) == 0 {
		return nil
	}
	ctx, cancel := clock.WithTimeout(ctx, cutTimeout)
	defer cancel()
	owners, failed := snd.Locks.Owners(ctx, images)
	var addresses []string
	for _, vm := range vms {
		var clients []string
		for _, image := range s.Details[vm].Needs.Images {
			clients = append(clients, owners[image]...)
		}
		clients = slices.DeleteFunc(clients, func(client string) bool { return isOfOtherNode(state, s, lost, client) })
		if len(clients) == 0 {
			continue
		}
		now, err := snd.Cloud.Details(ctx, vm)
		failed = errors.Join(failed, err)
		if err == nil && !mayHaveStarted(s.Details[vm], now, lost) {
			addresses = append(addresses, clients...)
		}
	}
	if len(addresses) == 0 || !snd.unchanged(state, s) {
		return failed
	}
	slices.Sort(addresses)
	return errors.Join(failed, snd.Locks.Blocklist(ctx, slices.Compact(addresses)))
}

// mayHaveStarted reports whether a VM may have been started since the inventory, so that the clients of its disks may be
// those of the new copy. On a host that is back, OpenNebula can start it without a new placement.
func mayHaveStarted(surveyed, now oned.Details, lost *decide.Host) bool {
	if len(now.Placements) != len(surveyed.Placements) {
		return true
	}
	return !lost.IsOff() && vmstate.Of(now) != vmstate.Of(surveyed)
}

// isOfOtherNode reports whether a client of Ceph, IP:PORT/NONCE, has the address of another node that is not off.
func isOfOtherNode(state *core.State, s *decide.Inventory, lost *decide.Host, client string) bool {
	address, _, _ := strings.Cut(client, "/")
	at, err := netip.ParseAddrPort(address)
	return err == nil && slices.ContainsFunc(state.Spec.Nodes, func(n core.NodeSpec) bool {
		h := s.HostOf(n.Name)
		mayRun := h == nil || !h.IsOff()
		return n.Name != lost.Machine.Name && mayRun && slices.Contains(n.Links, at.Addr().Unmap())
	})
}

// noteCut stores when the first VMs of a loss could start, and why their locks are left.
func (snd *sender) noteCut(ctx context.Context, l *loss, failure error) {
	if failure != nil {
		snd.Log.Warn("the first write of restarted VMs may wait for 30 s", "service", string(snd.Service), "host", l.host.Name, "err", failure)
	}
	ctx, cancel := clock.WithTimeout(ctx, storeTimeout)
	defer cancel()
	key := opennebula.LossKey(snd.Service, l.machine.Name)
	_, _ = table.Commit(ctx, snd.Cluster, func(s *core.State) (core.Command, error) { // only texts for operators depend on it
		row, has := opennebula.Losses.Get(s, key)
		if !has || (row.Value.Times.Ready != 0 && failure == nil) {
			return nil, nil
		}
		if row.Value.Times.Ready == 0 {
			row.Value.Times.Ready = snd.Cluster.Now()
		}
		if failure != nil {
			row.Value.Uncut = core.Truncate(strings.ReplaceAll(failure.Error(), "\n", "; "), decide.MaxReason)
		}
		return opennebula.Losses.Put(s, key, row.Value)
	})
}
