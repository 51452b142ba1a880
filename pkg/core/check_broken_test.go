package core

import (
	"maps"
	"strings"
	"testing"
)

// withService returns a copy of s in which change has altered the service one and its grant.
func withService(s State, change func(*Service)) State {
	svc := s.Services["one"]
	if svc.Grant != nil {
		g := *svc.Grant
		svc.Grant = &g
	}
	change(&svc)
	s.Services = maps.Clone(s.Services)
	s.Services["one"] = svc
	return s
}

// Apply never makes these steps, so only this test shows that Check would notice them.
func TestCheckNoticesEachBrokenGuarantee(t *testing.T) {
	running, vacated := testState(t), testState(t, vacate)
	granted, inMaintenance := apply(t, vacated, grantToC), apply(t, vacated, maintain)
	changed := func(s State, change func(*State)) State { change(&s); return s }
	ended := withService(running, func(svc *Service) { svc.Grant = nil })
	without := func(s State) State { return changed(s, func(s *State) { s.Services = nil }) }
	for name, c := range map[string]struct {
		was     State
		command Command
		is      State
		says    string
	}{
		"time goes back":    {running, release, changed(running, func(s *State) { s.Now-- }), "went back"},
		"IDs go back":       {running, release, changed(running, func(s *State) { s.NextID-- }), "went back"},
		"level goes back":   {running, release, changed(running, func(s *State) { s.Level-- }), "the level"},
		"epoch goes back":   {vacated, release, withService(vacated, func(svc *Service) { svc.Epoch = 0 }), "I2: epoch"},
		"grant is outdated": {running, release, withService(running, func(svc *Service) { svc.Epoch++ }), "below the newest"},
		"service is gone":   {vacated, release, without(vacated), "was removed"},
		"history grows":     {running, release, changed(running, func(s *State) { s.History = make([]Event, MaxEvents+1) }), "not bounded"},
		"history grows despite a cursor": {running, release, changed(running, func(s *State) {
			s.History, s.Deliveries = make([]Event, maxUnread+1), map[string]Delivery{"phone": {}}
		}), "not bounded"},
		"epoch is used again":     {vacated, grantToC, changed(running, func(s *State) { s.Now, s.NextID = vacated.Now, vacated.NextID }), "granted again"},
		"grant in maintenance":    {inMaintenance, grantToC, changed(granted, func(s *State) { s.NextID = inMaintenance.NextID }), "maintenance"},
		"grant is replaced":       {running, grantToC, granted, "replaced in one step"},
		"grant changes its boot":  {running, release, withService(running, func(svc *Service) { svc.Grant.BootID = "b2" }), "I4"},
		"another command ends it": {testState(t, offProofB), release, withService(testState(t, offProofB), func(svc *Service) { svc.Grant = nil }), "I3"},
		"no proof":                {running, endLost, ended, "I3"},
		"vacated by another boot": {running, Vacated{Service: "one", Epoch: 1, BootID: "b2"}, ended, "I3"},
		"another epoch vacated":   {running, Vacated{Service: "one", Epoch: 2, BootID: "b1"}, ended, "I3"},
		"another service vacated": {running, Vacated{Service: "two", Epoch: 1, BootID: "b1"}, ended, "I3"},
	} {
		if err := Check(c.was, Entry{Command: c.command}, c.is); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, proof := range map[string]Proof{
		"another boot":    {Kind: ProofBMCOff, BootID: "b0"},
		"another service": {Kind: ProofStorage, BootID: "b1", Service: "two", Epoch: 1},
		"another epoch":   {Kind: ProofStorage, BootID: "b1", Service: "one", Epoch: 2},
	} {
		was := changed(running, func(s *State) { s.Fences = []Fence{{Proofs: []Proof{proof}}} })
		if Check(was, Entry{Command: endLost}, ended) == nil {
			t.Errorf("a proof about %s ends the grant", name)
		}
	}
}
