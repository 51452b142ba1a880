package decide

import (
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file keeps a VM that harms its host from being carried from host to host (I11). keepone can't tell which of several VMs
// is the cause, so each one that it has started there shortly before is a suspect, and the operator decides.

// SuspectAfterLoss makes a VM a suspect if keepone had started it on its host shortly before that host's last heartbeat.
// wasStarting means that the VM was still wanted then, so that no restart of it is recorded yet.
func (s *Inventory) SuspectAfterLoss(vm int, lost *Host, heard core.Time, wasStarting bool) {
	var sinceStart time.Duration
	details, restart := s.Details[vm], s.NewestRestarts[vm]
	last := vmstate.WithRealStart(details, details.Last())
	switch {
	case wasStarting && last.HostID == lost.ID && !last.Run.IsZero():
		sinceStart = s.Wall(heard).Sub(last.Run)
	case restart.To == lost.Name:
		sinceStart = s.timeUntilLoss(restart.Instant(), lost, heard)
	default:
		return
	}
	if sinceStart >= 0 && sinceStart < opennebula.Probation {
		s.Suspects[vm] = opennebula.Suspicion{Host: lost.Name}
	}
}

// timeUntilLoss returns how long after a restart its host was last heard. It is 0 if the restart was recorded after that.
func (s *Inventory) timeUntilLoss(restart opennebula.Instant, lost *Host, heard core.Time) time.Duration {
	lastHeard := opennebula.Instant{At: heard, Wall: s.wallOfLastHeartbeat(lost, heard)}
	// The restart has the holder's wall clock, and the history that of the leaders. If theirs is behind, only the distance between two
	// events shows the time that cluster time has skipped. That distance is wrong if two leaders disagree, so it has a limit.
	distance := lastHeard.Wall.Sub(s.EarliestWall(restart.At))
	if distance < -opennebula.Probation { // the later leader's clock is behind, so only the holder's clock is of use
		lastHeard.Wall = s.Wall(heard)
	}
	byHistory := min(distance, s.Instant().Sub(restart))
	return max(lastHeard.Sub(restart), byHistory, 0)
}

// suspectAfterCrash makes suspects of the other VMs that keepone has started on a host shortly before a VM died there.
func (s *Inventory) suspectAfterCrash(crash opennebula.Crash) {
	h := s.HostOf(crash.Machine)
	for vm, restart := range s.NewestRestarts {
		_, isSuspect := s.Suspects[vm]
		isNeighbor := vm != crash.VM && restart.To == h.Name && slices.Contains(h.VMs, vm)
		wasThereFirst := s.Wall(restart.At).Before(crash.At)
		mayBeCause := isNeighbor && wasThereFirst && s.IsOnProbation(vm)
		if mayBeCause && !isSuspect {
			s.Suspects[vm] = opennebula.Suspicion{Host: h.Name, Victim: crash.Name, Since: s.Instant()}
		}
	}
}

// diedBesideSuspect reports whether a VM has died on a host on which an earlier restart may have killed a VM. Its own start
// there could kill the next one, although no log shows a lack of memory.
func (c vmCase) diedBesideSuspect() bool {
	isFirstStart := c.Cause == Crashed && c.Request == nil && !c.record.HasBegun()
	if !isFirstStart || !c.isWhereItCrashed() {
		return false
	}
	return slices.ContainsFunc(c.own.VMs, func(vm int) bool {
		suspicion := c.Suspects[vm]
		return vm != c.VM && suspicion.Victim != "" && suspicion.Host == c.own.Name
	})
}

// IsOnProbation reports whether keepone has restarted the VM so recently that a failure on its host would make it a suspect.
func (s *Inventory) IsOnProbation(vm int) bool {
	restart, isKnown := s.NewestRestarts[vm]
	return isKnown && s.Instant().Sub(restart.Instant()) < opennebula.Probation
}

// SuspectsAfter returns the suspects once a plan is carried out. One that is down stays a suspect until it runs.
func (s *Inventory) SuspectsAfter(p Plan) opennebula.Suspects {
	after := opennebula.Suspects{}
	for vm, suspicion := range s.Suspects {
		decided, isWanted := p[vm]
		switch {
		case isWanted && !decided.IsOver():
			suspicion.Since = opennebula.Instant{}
			after[vm] = suspicion
		case !isWanted && suspicion.Expires():
			after[vm] = suspicion
		}
	}
	return after
}

// unlessSuspect withholds the start of a suspect.
func (c vmCase) unlessSuspect(d Decision) Decision {
	suspicion, isSuspect := c.Suspects[c.VM]
	if !isSuspect {
		return d
	}
	return c.withholdStart(d, WaitFor(opennebula.ForOperator, "%s", suspicion.Text()).because(opennebula.ReasonSuspect))
}

// withChoice adds what limits the choice of the VM's host.
func (c vmCase) withChoice(d Decision) Decision {
	if !d.Moves {
		return d
	}
	if host := c.chosenHost(); host != "" {
		d.Choice = Choice{Only: host, isByOperator: true}
		return d
	}
	_, isSuspect := c.Suspects[c.VM]
	hasCrashedAgain := c.Cause == Crashed && c.IsOnProbation(c.VM)
	d.avoidsVoters = c.LacksVoter && (isSuspect || hasCrashedAgain)
	d.lacksMemory = c.Crash.LacksMemory
	return d
}
