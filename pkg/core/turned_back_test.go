package core

import (
	"errors"
	"testing"
	"time"
)

// frontEndState is testState, where the service one is a front-end of OpenNebula.
func frontEndState(t *testing.T, more ...Command) State {
	t.Helper()
	s := testState(t)
	spec := s.Spec
	spec.Services = append([]ServiceSpec(nil), spec.Services...)
	spec.Services[0].Probes = []ProbeSpec{{Kind: "opennebula", User: "oneadmin", Password: "sealed:"}}
	s = apply(t, s, Configure{Expect: s.Document.Version, Document: s.Document, Spec: spec})
	for _, c := range more {
		s = apply(t, s, c)
	}
	return s
}

// TestTurnedBack: after a rollback, virtual machines may run elsewhere than the front-end believes. State
// remembers that until a comparison under a later grant.
func TestTurnedBack(t *testing.T) {
	compared := Compared{Service: "one", Epoch: 1}
	s := frontEndState(t, rollback)
	if turned := s.Services["one"].TurnedBack; !turned.Pending() || turned.Cause != TurnRollback || turned.At != s.Now {
		t.Fatalf("after the request: %+v", turned)
	}
	// The front-end that still runs knows where its machines are.
	if _, err := Apply(s, Entry{At: s.Now, Command: compared}); !errors.Is(err, ErrStale) {
		t.Errorf("a comparison before the rollback: %v", err)
	}
	s = apply(t, s, Release{Service: "one", Epoch: 1, Cause: CauseStart, Reason: "its volume is rolled back", To: "b"})
	s = apply(t, s, vacate)
	s = apply(t, s, GrantService{Service: "one", Node: "b", BootID: "b1", Expect: 1})
	compared.Epoch = 2
	if err := Authority(s, "c", "a", compared); !errors.Is(err, ErrRefused) {
		t.Errorf("a comparison by another node than the holder: %v", err)
	}
	fence := AddRequest{RequestKind: RequestHostFence, Service: "one", Node: "c"}
	if _, err := Apply(s, Entry{At: s.Now, Command: fence}); !errors.Is(err, ErrRefused) {
		t.Errorf("the front-end has a host fenced before the comparison: %v", err)
	}
	s = apply(t, s, compared)
	if _, err := Apply(s, Entry{At: s.Now, Command: fence}); err != nil {
		t.Errorf("the front-end has a host fenced after it: %v", err)
	}
	if turned := s.Services["one"].TurnedBack; turned.Pending() || turned.At == 0 {
		t.Errorf("after the comparison: %+v", turned)
	}
	if _, err := Apply(s, Entry{At: s.Now, Command: compared}); !errors.Is(err, ErrStale) {
		t.Errorf("repeated: %v", err)
	}
}

// TestTurnBack: a restored or claimed volume is the same. Only front-ends manage anything outside of
// their volume.
func TestTurnBack(t *testing.T) {
	s := frontEndState(t, TurnBack{Service: "one", Cause: TurnRestore}, TurnBack{Service: "two", Cause: TurnRestore})
	if !s.Services["one"].TurnedBack.Pending() || s.Services["two"].TurnedBack.Pending() {
		t.Errorf("one %+v, two %+v", s.Services["one"].TurnedBack, s.Services["two"].TurnedBack)
	}
	if _, err := Apply(s, Entry{Command: TurnBack{Service: "gone", Cause: TurnClaim}}); !errors.Is(err, ErrUnknown) {
		t.Errorf("an unknown service: %v", err)
	}
	s = frontEndState(t)
	s.Level = levelOperations - 1
	if _, err := Apply(s, Entry{Command: TurnBack{Service: "one", Cause: TurnClaim}}); !errors.Is(err, ErrLevel) {
		t.Errorf("below its level: %v", err)
	}
	s, err := Apply(s, Entry{At: s.Now.Add(time.Second), Command: rollback})
	if err != nil || s.Services["one"].TurnedBack != (TurnedBack{}) {
		t.Errorf("a rollback below the level: %+v, %v", s.Services["one"].TurnedBack, err)
	}
}
