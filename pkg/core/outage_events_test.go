package core

import (
	"fmt"
	"testing"
	"time"
)

func TestOutageEndsWithTheFirstAnswer(t *testing.T) {
	const end = Time(100 * time.Second)
	event := func(after time.Duration, e Event) step {
		return func(x *situation) {
			x.s.NextID++
			e.ID, e.At, e.Service = x.s.NextID, end.Add(after), "one"
			x.s.History = append(x.s.History, e)
		}
	}
	answer := func(after time.Duration, kind EventKind, took time.Duration) step {
		return event(after, Event{Kind: kind, Node: "c", Epoch: 2, Phases: &Phases{Start: took}})
	}
	request := func(kind RequestKind) step {
		return event(time.Second, Event{Kind: EventRequest, Reason: string(kind) + " requested by op"})
	}
	fence := func(after time.Duration, t Target) step {
		return func(x *situation) { x.s.Fences = []Fence{{Ordered: end.Add(after), Targets: []Target{t}}} }
	}
	fullSince := func(at Time) step {
		return func(x *situation) {
			x.s.History = make([]Event, MaxEvents)
			x.s.History[0].At = at
		}
	}
	back := answer(10*time.Second, EventStarted, time.Second)
	const reported = "10s, on c"
	checkValues(t, func(x *situation) string {
		for _, o := range Outages(x.s, []LeaseEnd{{Service: "one", Node: "b", Epoch: 1, At: end}}) {
			return fmt.Sprintf("%s, on %s", o.Phases.Total(), o.Node)
		}
		return ""
	}, variants[string]{
		"it answers":                       expect(reported, back),
		"after its grant and its mapping":  expect(reported, event(0, Event{Kind: EventGrant, Epoch: 2}), answer(time.Second, EventPromoted, 0), back),
		"it answers again later":           expect(reported, back, answer(time.Minute, EventStarted, 0)),
		"stopped before":                   expect("", request(RequestStop), back),
		"stopped afterwards":               expect(reported, back, request(RequestStop)),
		"another request before":           expect(reported, request(RequestStart), back),
		"a failover covers all of it":      expect("", answer(10*time.Second, EventFailover, 10*time.Second)),
		"a failover covers a part":         expect(reported, answer(10*time.Second, EventFailover, time.Second)),
		"a fence ended the lease":          expect("", fence(-time.Second, targetOne), back),
		"a fence came later":               expect(reported, fence(time.Second, targetOne), back),
		"a fence of another service":       expect(reported, fence(-time.Second, Target{Service: "two", Epoch: 1}), back),
		"a fence of an earlier grant":      expect(reported, fence(-time.Second, Target{Service: "one"}), back),
		"a full history that reaches back": expect(reported, fullSince(end), back),
		"one that does not":                expect("", fullSince(end+1), back),
	})
}
