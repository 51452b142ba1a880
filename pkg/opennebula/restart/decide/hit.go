package decide

import (
	"cmp"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// IsHit reports whether a VM has stopped with the loss of its host, or was being migrated from there. heard is the
// host's last heartbeat.
func (s *Inventory) IsHit(vm int, d oned.Details, lost *Host, heard core.Time) bool {
	d = s.WithoutFutureTimes(d)
	phase := vmstate.Of(d).Phase
	placement := d.Last()
	down := s.Wall(lost.Machine.Down)
	switch {
	case phase == vmstate.Migrating && vmstate.Previous(d).HostID == lost.ID:
		placement = vmstate.Previous(d)
	case placement.HostID != lost.ID, phase == vmstate.Resting:
		return false
	case phase == vmstate.PoweredOff && hasFailedToResume(d):
		return s.wasResumedDuringLoss(d, lost, heard) && placement.Run.Before(down)
	case phase == vmstate.PoweredOff:
		// An earlier state of the database says nothing about a later loss.
		return vmstate.StoppedWithHost(vmstate.WithRealStart(d, placement), s.wallOfLastHeartbeat(lost, heard), down) && placement.RunEnd.After(s.Turned)
	}
	if lost.IsOff() {
		return true
	}
	// The host has booted. A VM that runs there, or that was started since, was not hit.
	return lost.lacks(vm) && vmstate.RunsSince(d, placement).Before(down)
}

// MeantToRunOn returns the VMs that a silent host has taken with it if it is lost: the active ones, and those whose start has
// failed since its last heartbeat.
func (s *Inventory) MeantToRunOn(silent *Host, heard core.Time) []int {
	vms := s.ActiveOn(silent)
	for vm, d := range s.Details {
		isOffThere := silent != nil && d.State == oned.StatePoweroff && d.Last().HostID == silent.ID
		if isOffThere && hasFailedToResume(d) && s.wasResumedDuringLoss(s.WithoutFutureTimes(d), silent, heard) {
			vms = append(vms, vm)
		}
	}
	slices.Sort(vms)
	return vms
}

// resumeTime is how long before a host's last heartbeat a start may have begun that the loss has broken.
const resumeTime = 30 * time.Second

func (s *Inventory) wasResumedDuringLoss(d oned.Details, lost *Host, heard core.Time) bool {
	began := d.Last().Run
	return began.After(s.wallOfLastHeartbeat(lost, heard).Add(-resumeTime)) && began.After(s.Turned)
}

// NoAction is the action of a placement that no operation has closed.
const NoAction oned.Action = 0

// hasFailedToResume reports whether a VM is powered off because its start has failed, which OpenNebula does not record as an
// action. A start fails if its host is silent for long enough, or if it continues on a host that is back and still cut off.
func hasFailedToResume(d oned.Details) bool {
	// After any other action, the last placement may belong to an operation on a VM that is off.
	beforeStart := []oned.Action{NoAction, oned.ActionPoweroff, oned.ActionPoweroffHard, oned.ActionMonitor}
	return d.Last().Action == NoAction && slices.Contains(beforeStart, vmstate.Previous(d).Action)
}

// WithoutFutureTimes returns the details with each time that lies in the future replaced by one long ago. OpenNebula has recorded
// such a time before this clock was set back, as an empty clock battery does in a blackout.
func (s *Inventory) WithoutFutureTimes(d oned.Details) oned.Details {
	future := cmp.Or(s.ReadAt, s.Now).Add(time.Second)
	d.Placements = slices.Clone(d.Placements)
	for i := range d.Placements {
		p := &d.Placements[i]
		for _, recorded := range []*time.Time{&p.Start, &p.Prolog, &p.Run, &p.RunEnd, &p.Epilog} {
			if recorded.After(future) {
				*recorded = time.Unix(1, 0)
			}
		}
	}
	return d
}
