package outage

import (
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

// Period is a part of an outage that is either planned or not. Its times are wall clocks, because cluster time
// stands still without a leader.
type Period struct {
	Kind     Kind
	From, To time.Time // To is zero if the period has not ended
	Planned  bool
	EndEvent uint64 // 0 if the period has not ended

	firstEvent uint64
}

// Periods returns the times in which a service did not respond. They may overlap. A suspected outage is left
// out, because it may turn out not to be one.
func (h History) Periods(service core.ServiceName) []Period {
	var periods []Period
	for _, o := range h.Outages {
		isOtherService := o.Service != "" && o.Service != service
		if isOtherService || o.IsSuspected() {
			continue
		}
		if o.Kind == Blackout && isPlannedAt(periods, o.End.ID) {
			continue // the service was not meant to run
		}
		periods = append(periods, o.periods()...)
	}
	return periods
}

// isPlannedAt reports whether a planned period was open at the time of the event with this ID.
func isPlannedAt(periods []Period, id uint64) bool {
	return slices.ContainsFunc(periods, func(p Period) bool {
		return p.Planned && isBetween(id, p.firstEvent, p.EndEvent)
	})
}

// periods divides an outage. An interruption is planned until its first fault.
func (o *Outage) periods() []Period {
	fault := o.firstFault
	if o.Drill { // the loss of the holder is intended
		fault = o.startFault
	}
	switch {
	case o.Kind == Stopped:
		return []Period{o.period(o.First, o.End, fault == nil)}
	case o.Kind != Interruption:
		return []Period{o.period(o.First, o.End, false)}
	case fault == nil:
		return []Period{o.period(o.First, o.End, true)}
	case fault.ID == o.First.ID:
		return []Period{o.period(o.First, o.End, false)}
	}
	return []Period{o.period(o.First, *fault, true), o.period(*fault, o.End, false)}
}

func (o *Outage) period(first, end history.Record, planned bool) Period {
	p := Period{Kind: o.Kind, From: first.Wall, To: end.Wall, Planned: planned, EndEvent: end.ID, firstEvent: first.ID}
	// The phases may reach back before the first event: those of a failover begin at the last heartbeat.
	if end.Phases != nil {
		began := end.Wall.Add(-end.Phases.Total().Truncate(time.Millisecond))
		if began.Before(p.From) {
			p.From = began
		}
	}
	return p
}
