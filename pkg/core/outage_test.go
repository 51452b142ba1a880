package core

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
)

// interrupted returns a State in which service one answers again at 42 s, under a grant of 40 s.
// Its lease had ended at 10 s.
func interrupted(t *testing.T, kind EventKind, before ...Event) (State, LeaseEnd) {
	t.Helper()
	s := testState(t)
	at := func(seconds int, e Event) Event {
		s.NextID++
		e.ID, e.At, e.Service = s.NextID, Time(seconds)*Time(time.Second), "one"
		return e
	}
	s.History = []Event{at(1, Event{Kind: EventStarted, Epoch: 1, Phases: &Phases{Storage: time.Second}})}
	for _, e := range before {
		s.History = append(s.History, at(39, e))
	}
	s.History = append(s.History, at(42, Event{
		Kind: kind, To: "c", Epoch: 2, Phases: &Phases{Storage: time.Second, Start: 600 * time.Millisecond, Probe: 400 * time.Millisecond},
	}))
	s.Now = Time(50 * time.Second)
	return s, LeaseEnd{Service: "one", Node: "b", Epoch: 1, At: Time(10 * time.Second)}
}

// TestOutageIsReportedOnce: the event has the whole time that users waited, and there is one event
// for each outage.
func TestOutageIsReportedOnce(t *testing.T) {
	s, end := interrupted(t, EventStarted)
	list := Outages(s, []LeaseEnd{end})
	if len(list) != 1 || list[0].Phases.Total() != 32*time.Second || list[0].Phases.Detect != 30*time.Second || list[0].Node != "c" {
		t.Fatalf("%+v", list)
	}
	s = apply(t, s, list[0])
	e := s.History[len(s.History)-1]
	if e.Kind != EventOutage || e.Phases.Total() != 32*time.Second || !strings.Contains(e.Reason, "users waited 32s") {
		t.Errorf("%+v", e)
	}
	if again := Outages(s, []LeaseEnd{end}); len(again) != 0 {
		t.Errorf("reported again: %+v", again)
	}
}

// TestNoOutage has interruptions that other events report, or that are unknown.
func TestNoOutage(t *testing.T) {
	for name, change := range map[string]func(*State, *LeaseEnd){
		"still down": func(s *State, _ *LeaseEnd) { s.History = s.History[:1] },
		"the history begins after it": func(s *State, _ *LeaseEnd) {
			s.History = append(slices.Repeat([]Event{{At: s.History[1].At}}, MaxEvents), s.History[1:]...)
		},
		"a later run ended": func(_ *State, end *LeaseEnd) { end.Epoch = 2 },
		"a failover that counts it all": func(s *State, _ *LeaseEnd) {
			s.History[1].Kind, s.History[1].Phases.Detect = EventFailover, time.Minute
		},
		"the holder was being fenced": func(s *State, _ *LeaseEnd) {
			s.Fences = []Fence{{Ordered: Time(7 * time.Second), Targets: []Target{{Service: "one", Epoch: 1}}}}
		},
		"an operator kept it stopped": func(*State, *LeaseEnd) {},
		"of an unknown service":       func(_ *State, end *LeaseEnd) { end.Service = "two" },
	} {
		var before []Event
		if name == "an operator kept it stopped" {
			before = []Event{{Kind: EventRequest, Reason: "stop asked by root on a"}}
		}
		s, end := interrupted(t, EventStarted, before...)
		change(&s, &end)
		if list := Outages(s, []LeaseEnd{end}); len(list) != 0 {
			t.Errorf("%s: %+v", name, list)
		}
	}
}

// TestOutageNeedsLevel: an old log is replayed as its version has applied it.
func TestOutageNeedsLevel(t *testing.T) {
	s := testState(t)
	s.Level = levelLostClients - 1
	if _, err := Apply(s, Entry{Command: AddOutage{Service: "one"}}); !errors.Is(err, ErrLevel) {
		t.Error(err)
	}
}
