package core

import (
	"testing"
	"time"
)

// TestIdleWithRemovedService: a removed service stays in State, and must not keep the cluster from
// being idle.
func TestIdleWithRemovedService(t *testing.T) {
	s := State{Services: map[ServiceName]Service{"one": {Name: "one"}}}
	if !s.Idle() {
		t.Error("a removed service keeps the cluster busy")
	}
	s.Spec.Services = []ServiceSpec{{Name: "one"}}
	if s.Idle() {
		t.Error("at rest, though a service that should run is held by no node")
	}
}

// TestUsesDocument: a node has some time to report a new document.
func TestUsesDocument(t *testing.T) {
	s := testState(t)
	s.Document.Digest = "new"
	s.History = append(s.History, Event{Kind: EventConfig, At: s.Now}, Event{Kind: EventStarted, At: s.Now})
	for name, row := range map[string]struct {
		digest string
		after  time.Duration
		want   bool
	}{
		"has it":          {"new", time.Hour, true},
		"about to":        {"old", time.Second, true},
		"does not follow": {"old", time.Minute, false},
	} {
		if got := s.UsesDocument(&Report{DocumentDigest: row.digest}, s.Now.Add(row.after)); got != row.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

// TestLeases: a lease is renewed while the service may run, and not after anything relies on its
// end (I3, I5).
func TestLeases(t *testing.T) {
	ofContained := fenceOver // a fence that has only another service as target
	ofContained.Targets = []Target{{Service: "two", Epoch: 1, LeaseOver: true}}
	for name, c := range map[string]struct {
		more []Command
		want bool
	}{
		"running":               {nil, true},
		"to be released":        {[]Command{release}, true},
		"down, nothing ordered": {[]Command{downB}, true},
		"contained":             {[]Command{contained}, false},
		"being fenced":          {[]Command{fenceB}, false},
		"fenced for another":    {[]Command{ofContained}, true},
		"proven off":            {[]Command{offProofB}, false},
		"of an earlier boot":    {[]Command{Boot{Node: "b", BootID: "b2"}}, false},
	} {
		s := testState(t, c.more...)
		if got := s.LeaseRenewable("one"); got != c.want {
			t.Errorf("%s: renewed %t", name, got)
		}
		if got := len(s.Leases("b1")) == 1; got != c.want {
			t.Errorf("%s: named in an ack %t", name, got)
		}
	}
}
