package restart

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file selects what a pass reads. While the VMs of a host that is off are being started, passes list only those VMs,
// so that their cost does not grow with the cloud. A pass that lists all VMs follows before the Restarter rests, because a
// host's list of its VMs may be incomplete in a damaged database.

const (
	// selectFor is the longest time between two passes that list all VMs, while VMs are being started.
	selectFor = 30 * time.Second
	// detailsValid is how long the details of a VM that waits for its turn are reused. They are read again before its command.
	detailsValid = 5 * time.Second
)

// selection is what a Restarter remembers about its readings.
type selection struct {
	needsAll   bool      // the next pass lists all VMs
	since      time.Time // of the first pass after the last complete list; zero if there was none
	waiting    map[int]waitingVM
	alsoListed []int // whatever the losses are

	// These describe the present pass.
	isPartial bool         // it has listed only the VMs that concern the losses
	isReused  map[int]bool // VMs whose details are those of an earlier pass
	took      time.Duration
}

// waitingVM is a VM that could have started, if it were not for starts_per_host.
type waitingVM struct {
	listed  oned.VM
	details oned.Details
	readAt  time.Time
}

// listVMs adds the short form of the VMs to an inventory that has the hosts.
func (r *cloudReader) listVMs(ctx context.Context, state *core.State, s *decide.Inventory, losses []*loss) error {
	if r.maySelect(state, s, losses) {
		vms, err := r.Cloud.VMSet(ctx, opennebula.SortedSet(slices.Concat(concernedVMs(s, losses), r.selection.alsoListed)))
		if err == nil {
			s.VMs = vms
			r.selection.isPartial = true
			if r.selection.since.IsZero() {
				r.selection.since = s.Now
			}
			return nil
		}
	}
	var err error
	s.VMs, err = r.Cloud.VMs(ctx)
	r.selection.since = time.Time{}
	return err
}

// maySelect reports whether the pass has nothing to do but to start the VMs of hosts that are off.
func (r *cloudReader) maySelect(state *core.State, s *decide.Inventory, losses []*loss) bool {
	isOverdue := !r.selection.since.IsZero() && s.Now.Sub(r.selection.since) > selectFor
	if r.selection.needsAll || isOverdue {
		return false
	}
	if len(losses) == 0 || opennebula.StoppedOf(state, r.Service).IsDue() {
		return false
	}
	// I3: a host that is back is checked for VMs that OpenNebula lists elsewhere, and a storage fence for any sign of life.
	if slices.ContainsFunc(losses, func(l *loss) bool { return l.machine.State != hoststate.Off || l.machine.IsCutOff() }) {
		return false
	}
	return !slices.ContainsFunc(s.Hosts, func(h *decide.Host) bool { return h.Machine.State == hoststate.Silent })
}

// concernedVMs returns the VMs of the losses, those of the lost hosts, and those that are being migrated. OpenNebula counts
// the last ones on both hosts.
func concernedVMs(s *decide.Inventory, losses []*loss) []int {
	var vms []int
	for _, l := range losses {
		vms = slices.Concat(vms, l.Pending, l.Left, l.remaining.VMs)
	}
	seen := map[int]bool{}
	for _, h := range s.Hosts {
		isLost := h.IsOff() || h.SharesNameOf != ""
		for _, vm := range h.VMs {
			if isLost || seen[vm] {
				vms = append(vms, vm)
			}
			seen[vm] = true
		}
	}
	return opennebula.SortedSet(vms)
}

// planNextReading decides what the next pass lists, and returns the pace with which it has to follow.
func (r *cloudReader) planNextReading(s *decide.Inventory, p decide.Plan, next pace) pace {
	r.selection.needsAll = next != paceBusy
	for vm, decided := range p {
		// Whether a driver has stopped depends on the operations of all VMs, and so does a report about a host that is up.
		reportsLiveHost := decided.Command == vmstate.ReportLost && !s.Host(s.Details[vm].Last().HostID).IsOff()
		if decided.Hangs || reportsLiveHost {
			r.selection.needsAll = true
		}
	}
	r.rememberWaiting(s, p)
	if r.selection.isPartial {
		return paceBusy
	}
	return next
}

// rememberWaiting keeps the details of the VMs that wait for their turn.
func (r *cloudReader) rememberWaiting(s *decide.Inventory, p decide.Plan) {
	waiting := map[int]waitingVM{}
	for _, vm := range s.VMs {
		decided := p[vm.ID]
		waitsForTurn := decided.Target != nil && decided.Command == vmstate.None && vmstate.OfListed(vm).Phase == vmstate.Unknown
		if !waitsForTurn && !decided.IsDeferred {
			continue
		}
		readAt := s.Now
		if r.selection.isReused[vm.ID] {
			readAt = r.selection.waiting[vm.ID].readAt
		}
		waiting[vm.ID] = waitingVM{listed: vm, details: s.Details[vm.ID], readAt: readAt}
	}
	r.selection.waiting = waiting
}

// readDetails reads the VMs for which wanted returns true, and what their placement depends on.
func (r *cloudReader) readDetails(ctx context.Context, s *decide.Inventory, wanted func(oned.VM) bool) error {
	began := clock.Now(ctx)
	defer func() { r.selection.took += clock.Since(ctx, began) }()
	var vms []int
	reused := map[int]oned.Details{}
	if r.selection.isReused == nil {
		r.selection.isReused = map[int]bool{}
	}
	for _, vm := range s.VMs {
		known, isKnown := r.selection.waiting[vm.ID]
		switch {
		case !wanted(vm):
		case isKnown && known.listed == vm && s.Now.Sub(known.readAt) < detailsValid:
			reused[vm.ID] = known.details
			r.selection.isReused[vm.ID] = true
		default:
			vms = append(vms, vm.ID)
		}
	}
	if len(vms)+len(reused) == 0 {
		return nil
	}
	maps.Copy(s.Details, reused)
	var err error
	if len(vms) > 0 {
		err = s.ReadDetails(ctx, r.Cloud, vms)
	} else {
		err = s.ReadStorage(ctx, r.Cloud)
	}
	if err != nil {
		return err
	}
	r.readCopies(ctx, s)
	s.ReadAt = clock.Now(ctx)
	return r.rules.read(ctx, r.Cloud, s)
}
