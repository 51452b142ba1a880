package core

import (
	"net/netip"
	"testing"
)

// reconfigured returns the command that commits the test cluster's document with a change.
func reconfigured(x *situation, change func(*Spec)) Configure {
	spec := testSpec("a b c w+w", "one", "two")
	change(&spec)
	return Configure{Expect: x.s.Document.Version, Spec: spec}
}

// I6: a fence finds storage clients by the links of their node, and in the volume of their service.
func TestDocumentKeepsWhatAFenceNeeds(t *testing.T) {
	link := func(name NodeName) func(*Spec) {
		return func(s *Spec) { s.Node(name).Links = []netip.Addr{netip.MustParseAddr("192.0.2.1")} }
	}
	lun := func(s *Spec) { s.Service("one").Volume.LUN = LUNPrefix + "1" }
	clientLeft := together(commit(fenceOver), storageCutOff, commit(endLost))
	for name, c := range map[string]struct {
		before  step
		change  func(*Spec)
		refused bool
	}{
		"links of the holder":                {together(), link("b"), true},
		"links of another node":              {together(), link("c"), false},
		"links of a node with a lost client": {clientLeft, link("b"), true},
		"links of a node without one":        {clientLeft, link("c"), false},
		"a LUN for a running service":        {together(), lun, true},
		"a LUN for a vacated service":        {commit(vacate), lun, false},
		"a LUN with a lost client":           {clientLeft, lun, true},
		"the same below level 8":             {together(clientLeft, atLevel(levelLostClients-1)), lun, true},
		"another image below level 8":        {atLevel(levelLostClients - 1), func(s *Spec) { s.Service("one").Volume.Image = "other" }, true},
		"a vacated one below level 8":        {together(commit(vacate), atLevel(levelLostClients-1)), lun, false},
		"a service returns with a client":    {together(commit(offProofB, endLost), oneRemoved), func(*Spec) {}, false},
	} {
		x := newSituation(t, c.before)
		if got := x.refusal(reconfigured(x, c.change)); (got != "") != c.refused {
			t.Errorf("%s: refusal %q", name, got)
		}
	}
}

func TestNewServiceGetsAState(t *testing.T) {
	x := newSituation(t, commit(stopOne))
	commit(Configure{Expect: x.s.Document.Version, Spec: testSpec("a b c w+w", "one", "three")})(x)
	if _, kept := x.s.Services["two"]; kept || x.s.Services["three"].Name != "three" || !x.one().Stopped {
		t.Errorf("the services are %+v", x.s.Services)
	}
}

// Pacemaker has to be resumed after maintenance mode if it was the manager at any time of it.
func TestSuspendedManagerIsRemembered(t *testing.T) {
	manager := func(m Manager) step {
		return func(x *situation) { commit(reconfigured(x, func(s *Spec) { s.Manager = m }))(x) }
	}
	pacemaker, keepone, on := manager(ManagerPacemaker), manager(ManagerKeepone), commit(maintain)
	checkValues(t, func(x *situation) bool { return x.s.Maintenance.ManagerSuspended }, variants[bool]{
		"no maintenance mode":       expect(false, pacemaker),
		"no Pacemaker":              expect(false, on, keepone),
		"Pacemaker after its end":   expect(false, on, commit(AddRequest{RequestKind: RequestMaintenanceOff}), pacemaker),
		"Pacemaker before":          expect(true, pacemaker, on),
		"Pacemaker meanwhile":       expect(true, on, pacemaker),
		"no Pacemaker any more":     expect(true, pacemaker, on, keepone),
		"the same, and then longer": expect(true, pacemaker, on, keepone, on),
	})
}

// I3: the BMC of another machine must not report off for a silent holder.
func TestGUIDOfASilentHolderIsKept(t *testing.T) {
	guid := func(guid string) func(*Spec) { return func(s *Spec) { s.Node("b").BMC.GUID = guid } }
	none := func(s *Spec) { s.Node("b").BMC = nil }
	for name, c := range map[string]struct {
		was, is func(*Spec)
		refused bool
	}{
		"another GUID":        {guid("aa"), guid("bb"), true},
		"in capitals":         {guid("aa"), guid("AA"), false},
		"the first GUID":      {guid(""), guid("bb"), false},
		"the first BMC":       {none, guid("bb"), false},
		"no BMC any more":     {guid("aa"), none, false},
		"the node is removed": {guid("aa"), func(s *Spec) { s.Nodes = nil }, false},
	} {
		x := newSituation(t, commit(downB), editSpec(c.was))
		if err := x.s.checkBMCChanges(reconfigured(x, c.is).Spec); (err != nil) != c.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}
