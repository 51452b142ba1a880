package decide

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

func TestTimerOfAVMRestartsWithEachChange(t *testing.T) {
	for name, c := range map[string]struct {
		change          func(*Inventory)
		restarts, fresh bool // its timer; its attempts
	}{
		"nothing":         {func(*Inventory) {}, false, false},
		"another state":   {func(s *Inventory) { s.change(0, func(d *oned.Details) { d.LCM = oned.LCMRunning }) }, true, false},
		"another host":    {func(s *Inventory) { s.Details[0].Placements[0].HostID = n3 }, true, true},
		"a new placement": {func(s *Inventory) { s.Details[0].Placements[0].Start = s.Now }, true, false},
		"another loss":    {func(s *Inventory) { s.Hosts[n2].Machine.Down = core.Time(time.Hour) }, false, true},
	} {
		s, known := newSurvey(), Records{}
		vm := s.add("BOOT", n2)
		known.track(s, vm).Attempts.count = 1
		s.Now = s.Now.Add(time.Minute)
		c.change(s)
		if record := known.track(s, vm); record.since.Equal(s.Now) != c.restarts || (record.Attempts.count == 0) != c.fresh {
			t.Errorf("%s: %+v", name, record)
		}
	}
}

func TestOnlyVMsThatAreStillDownKeepTheirRecords(t *testing.T) {
	known := Records{1: {}, 2: {}, 3: {}}
	known.Remember(Plan{1: {Outcome: Waiting}, 2: {Outcome: RunsAgain}}, time.Time{})
	if len(known) != 1 || known[1] == nil {
		t.Errorf("%v", known)
	}
}

func TestOpenNebulaDecidesWhetherAHostWithoutHeartbeatsIsUp(t *testing.T) {
	for state, want := range map[oned.HostState]bool{oned.HostMonitored: true, oned.HostDisabled: true, oned.HostError: false, oned.HostOffline: false} {
		if h := (Host{Offer: oned.Offer{Host: oned.Host{State: state}}}); h.IsUp() != want {
			t.Errorf("%s: want %t", state, want)
		}
	}
}
