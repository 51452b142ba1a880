package outage

import "time"

// The event about a time without a leader is committed some seconds after the first leader's other events.
const (
	recordedLate = 10 * time.Second
	// noticedWithin is how long that leader may need to notice the losses of that time.
	noticedWithin = 30 * time.Second
	// A loss that was noticed more than sameCause before that time is an incident of its own.
	sameCause = time.Minute
)

// Began returns the wall clock at which users lost the service. For a Blackout that is the earliest possible time.
func (o *Outage) Began() time.Time {
	began := o.First.Wall.Add(-o.First.Silence())
	if o.ManagerStop.ID != 0 && o.ManagerStop.Wall.Before(began) {
		began = o.ManagerStop.Wall
	}
	if o.End.Phases == nil {
		return began
	}
	if byPhases := o.End.Wall.Add(-o.End.Phases.Total()); byPhases.Before(began) {
		return byPhases
	}
	return began
}

// Leaderless returns the Blackout or the NoQuorum outage that has caused a loss, or nil. No leader has seen such a loss begin, so
// its own events cover only its end. noticed is when a leader noticed the loss. ended is zero if the loss has not ended.
func (h History) Leaderless(noticed, ended time.Time) *Outage {
	for _, o := range h.Outages {
		if o.Kind != Blackout && o.Kind != NoQuorum {
			continue
		}
		wasOverBefore := !ended.IsZero() && ended.Before(o.leaderSince().Add(-recordedLate))
		hasOwnCause := noticed.Before(o.Began().Add(-sameCause))
		if !wasOverBefore && !hasOwnCause && noticed.Before(o.leaderSince().Add(noticedWithin)) {
			return o
		}
	}
	return nil
}

// leaderSince returns when the cluster had a leader again.
func (o *Outage) leaderSince() time.Time {
	if o.End.Phases == nil {
		return o.End.Wall
	}
	return o.Began().Add(o.End.Phases.Detect)
}
