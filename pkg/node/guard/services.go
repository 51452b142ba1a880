package guard

import (
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// services are the services that have a record on this node. They decide which of them must be
// contained, and when. They read no clock and have no effects.
type services struct {
	leases *Leases
	all    map[core.ServiceName]*service
}

type service struct {
	record     release.Record
	state      ServiceState
	containing bool          // it is being contained, paused or resumed
	noProcess  bool          // no process of it runs
	vacated    bool          // it is also unmounted and unmapped
	retryAt    boottime.Time // the next containment does not start before
	reasons    []string      // of the last containment
	pause      pause
	consents   consents
}

func (s *service) id() GrantID { return GrantID{s.record.Service, s.record.Epoch} }

func newServices(l *Leases) *services {
	return &services{leases: l, all: map[core.ServiceName]*service{}}
}

// update replaces the record of a service. seen is when the record was seen. It returns true if the
// grant is new.
func (s *services) update(r release.Record, seen boottime.Time) (isNew bool) {
	if r.Marks.Vacated {
		// Heartbeats still name it while no process runs: without a daemon, the cluster has not been informed that
		// it is vacated.
		s.all[r.Service] = &service{record: r, state: ServiceContained, vacated: true}
		return false
	}
	svc := s.all[r.Service]
	if svc == nil || svc.record.Epoch != r.Epoch || svc.record.Run != r.Run {
		svc = &service{containing: svc != nil && svc.containing, pause: inheritedPause(r.Marks)}
		s.all[r.Service] = svc
	}
	svc.record = r
	if r.Marks.Contained {
		svc.state, svc.reasons = ServiceContained, nil
	}
	return s.leases.NoteRecord(svc.id(), seen)
}

// removeMissing removes services without a record, except those that are being contained.
func (s *services) removeMissing(present map[core.ServiceName]bool) {
	for name, svc := range s.all {
		if !present[name] && !svc.containing {
			delete(s.all, name)
		}
	}
}

// updateProcesses notes which services have no process.
func (s *services) updateProcesses(hasNone func(release.Record) bool) {
	for _, svc := range s.all {
		svc.noProcess = hasNone(svc.record)
	}
}

// known reports whether the service has a record here and is not vacated.
func (s *services) known(name core.ServiceName) bool {
	svc := s.all[name]
	return svc != nil && !svc.vacated
}

// has reports whether the grant has a record here and is not vacated.
func (s *services) has(id GrantID) bool { return s.known(id.Service) && s.all[id.Service].id() == id }

// expired returns the records whose lease has expired, sorted by service (I5). The caller must contain or pause each
// one, and then call contained or finished.
func (s *services) expired(now boottime.Time) []release.Record {
	var records []release.Record
	for _, svc := range s.all {
		if due, isPending := s.due(svc); !isPending || now < due {
			continue
		}
		svc.containing = true
		records = append(records, svc.record)
	}
	slices.SortFunc(records, func(a, b release.Record) int {
		return compareGrants(GrantID{a.Service, a.Epoch}, GrantID{b.Service, b.Epoch})
	})
	return records
}

// due returns when a service must be contained or paused. isPending is false if that is done or under way.
func (s *services) due(svc *service) (at boottime.Time, isPending bool) {
	switch {
	case svc.state == ServiceContained || svc.containing:
		return 0, false
	case svc.pause.failed || svc.pause.inherited: // a lease alone does not let it continue
		return svc.retryAt, true
	case svc.state == ServicePaused:
		return 0, false
	}
	return max(s.leases.Deadline(svc.id()), svc.retryAt), true
}

// finished notes that the work on a run has finished, and returns its service. It returns nil if the run was vacated
// or replaced meanwhile.
func (s *services) finished(r release.Record) *service {
	svc := s.all[r.Service]
	if svc == nil || svc.vacated {
		return nil
	}
	svc.containing = false
	if svc.record.Epoch != r.Epoch || svc.record.Run != r.Run {
		return nil
	}
	return svc
}

// contained takes the result of a containment and returns the state of the service before and after
// it. A service that could not be contained is expired again after retryContain. known is false if
// a later run has replaced the one that was contained.
func (s *services) contained(r release.Record, result release.ContainResult, now boottime.Time) (before, after ServiceState, known bool) {
	svc := s.finished(r)
	if svc == nil {
		return 0, 0, false
	}
	before, svc.reasons = svc.state, result.Reasons
	if result.Done {
		svc.state = ServiceContained
	} else {
		svc.state, svc.retryAt = ServiceStuck, now.Add(retryContain)
	}
	return before, svc.state, true
}

// nextDeadline returns when the next service expires, or latest if that is earlier.
func (s *services) nextDeadline(latest boottime.Time) boottime.Time {
	for _, svc := range s.all {
		if due, isPending := s.due(svc); isPending {
			latest = min(latest, due)
		}
	}
	return latest
}

// needContainment reports whether a service has passed its deadline and is not contained yet.
func (s *services) needContainment(now boottime.Time) bool {
	for _, svc := range s.all {
		if svc.state == ServicePaused { // a late acknowledgement may have moved its deadline
			return true
		}
		if svc.state != ServiceContained && now >= s.leases.Deadline(svc.id()) {
			return true
		}
	}
	return false
}

// overdue reports whether a service should have been contained or paused overdueAfter ago. The watchdog is
// not petted then.
func (s *services) overdue(now boottime.Time) bool {
	for _, svc := range s.all {
		if svc.state == ServicePaused {
			continue
		}
		if svc.state != ServiceContained && now.Sub(s.leases.Deadline(svc.id())) > overdueAfter {
			return true
		}
	}
	return false
}

// held lists the services for a heartbeat, sorted by name. One without a process is contained.
func (s *services) held() []HeldService {
	held := make([]HeldService, 0, len(s.all))
	for _, svc := range s.all {
		if svc.vacated && !svc.noProcess {
			continue
		}
		state := svc.state
		if svc.noProcess && state == ServiceRunning {
			state = ServiceContained
		}
		held = append(held, HeldService{svc.id(), state})
	}
	slices.SortFunc(held, func(a, b HeldService) int { return compareGrants(a.GrantID, b.GrantID) })
	return held
}

// needWatchdog reports whether a service must be contained when its lease expires.
func (s *services) needWatchdog(now boottime.Time) bool {
	if s.leases.InMaintenance(now) {
		return false
	}
	for _, svc := range s.all {
		if svc.state != ServiceContained {
			return true
		}
	}
	return false
}
