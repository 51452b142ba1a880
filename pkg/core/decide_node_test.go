package core

import (
	"testing"
	"time"
)

func changedJustNow(name NodeName) step {
	return func(x *situation) { editNode(name, func(n *Node) { n.Since = x.s.Now })(x) }
}

func lastHeardAgo(name NodeName, age time.Duration) step {
	return func(x *situation) { editNode(name, func(n *Node) { n.LastHeartbeat = x.s.Now.Add(-age) })(x) }
}

func silentFor(name NodeName, d time.Duration) step {
	return editView(name, func(v *NodeView) { v.Silent = d })
}

func neverBooted(name NodeName) step {
	return editNode(name, func(n *Node) { n.BootID, n.State = "", NodeNew })
}

func TestNodeStateFollowsHeartbeats(t *testing.T) {
	watchdog := editView("c", func(v *NodeView) { v.Watchdog = time.Minute })
	checkValues(t, func(x *situation) string { return x.proposed((*decider).updateNodes) }, variants[string]{
		"no change":                        expect(""),
		"heard again":                      expect("SetNodeState", commit(downC)),
		"down, and not listened to yet":    expect("", commit(downC), seenAs("c", LiveUnknown)),
		"suspect":                          expect("SetNodeState", seenAs("c", LiveSuspect)),
		"down does not return to suspect":  expect("", commit(downC), seenAs("c", LiveSuspect)),
		"down":                             expect("SetNodeState", lost("c")),
		"still down":                       expect("", commit(downC), lost("c")),
		"silent since it joined":           expect("", neverBooted("c"), lost("c")),
		"a boot that has reported":         expect("Boot", changedJustNow("c"), beatsAs("c", "c2"), reportsAs("c", "c2")),
		"a boot with an old report":        expect("", changedJustNow("c"), beatsAs("c", "c2")),
		"a boot without a report":          expect("", changedJustNow("c"), beatsAs("c", "c2"), noReport("c")),
		"a boot that never reports":        expect("Boot", beatsAs("c", "c2"), noReport("c")),
		"a first boot that never reports":  expect("", neverBooted("c"), noReport("c")),
		"a boot that is not heard now":     expect("", beatsAs("c", "c2"), seenAs("c", LiveUnknown)),
		"a watchdog":                       expect("SetWatchdog", watchdog),
		"a watchdog in an older heartbeat": expect("", watchdog, seenAs("c", LiveUnknown)),
	})
}

func TestEarlySuspicionNamesTheBMC(t *testing.T) {
	checkValues(t, func(x *situation) string { return x.after((*decider).updateNodes).s.Nodes["c"].Reason }, variants[string]{
		"before the timeout": expect("silent for 0.5 s on every link, and its BMC reports off", silentFor("c", time.Second/2)),
		"after the timeout":  expect("silent for 2.0 s on every link", silentFor("c", 2*time.Second)),
	}, seenAs("c", LiveSuspect))
}

// atRest stops every service, and begins maintenance mode.
var atRest = commit(stopOne, vacate, AddRequest{RequestKind: RequestStop, Service: "two"}, maintain)

func TestReadingOfOffBecomesAProof(t *testing.T) {
	readsOff := func(boot BootID) step {
		return editView("c", func(v *NodeView) { v.OffProof = &Proof{Kind: ProofBMCOff, BootID: boot} })
	}
	checkValues(t, func(x *situation) string { return x.proposed(func(d *decider) { d.addOffProof("c") }) }, variants[string]{
		"silent":                 expect("AddProof", lost("c"), readsOff("c1")),
		"no reading":             expect("", lost("c")),
		"heard":                  expect("", readsOff("c1")),
		"not listened to yet":    expect("", seenAs("c", LiveUnknown), readsOff("c1")),
		"of another boot":        expect("", lost("c"), readsOff("c0")),
		"proven already":         expect("", commit(offProofC), lost("c"), readsOff("c1")),
		"the cluster shuts down": expect("", atRest, lost("c"), readsOff("c1")),
	})
}

func TestAtRest(t *testing.T) {
	checkValues(t, func(x *situation) bool { return x.s.AtRest() }, variants[bool]{
		"all stopped":              expect(true),
		"maintenance mode is over": expect(false, commit(AddRequest{RequestKind: RequestMaintenanceOff})),
		"one should run":           expect(false, editOne(func(svc *Service) { svc.Stopped = false })),
		"one is still stopping":    expect(false, editOne(func(svc *Service) { svc.Grant = &Grant{Node: "b"} })),
	}, atRest)
}

// The duration of a failover counts from the holder's last heartbeat, also across a change of leaders.
func TestAgeOfTheHoldersLastHeartbeat(t *testing.T) {
	checkValues(t, func(x *situation) time.Duration {
		return x.s.Now.Sub(x.decider().holderLastHeartbeat(*x.one().Grant))
	}, variants[time.Duration]{
		"nothing committed":           expect(2*time.Second, nodeIs("b", NodeDown)),
		"an earlier one is committed": expect(5*time.Second, nodeIs("b", NodeDown), lastHeardAgo("b", 5*time.Second)),
		"a later one is committed":    expect(2*time.Second, nodeIs("b", NodeDown), lastHeardAgo("b", time.Second)),
		"online since that silence":   expect(2*time.Second, lastHeardAgo("b", 5*time.Second)),
		"rebooted after a silence":    expect(5*time.Second, rebooted("b", "b2"), lastHeardAgo("b", 5*time.Second)),
		"rebooted without a silence":  expect(2*time.Second, rebooted("b", "b2")),
	}, silentFor("b", 2*time.Second))
}

// I5: a holder stays in Accepted for as long as its guard may still run the service without a lease.
func TestMaintenanceIsOfferedAndWithdrawn(t *testing.T) {
	ended := commit(maintain, acceptB, AddRequest{RequestKind: RequestMaintenanceOff})
	checkValues(t, func(x *situation) BootID {
		return x.after((*decider).updateMaintenance).s.Maintenance.Accepted["b"]
	}, variants[BootID]{
		"offered":                          expect[BootID]("b1", commit(maintain)),
		"not offered to a silent node":     expect[BootID]("", commit(maintain), lost("b")),
		"offered to the next boot":         expect[BootID]("b2", commit(maintain, acceptB), rebooted("b", "b2")),
		"the guard knows of the end":       expect[BootID]("", ended),
		"the time is over":                 expect[BootID]("", commit(maintain, acceptB), elapse(time.Minute)),
		"the guard does not know":          expect[BootID]("b1", ended, editView("b", func(v *NodeView) { v.Maintenance = true })),
		"an acknowledgement is on its way": expect[BootID]("b1", ended, editView("b", func(v *NodeView) { v.MaintenanceSent = true })),
		"the guard is silent":              expect[BootID]("b1", ended, lost("b")),
		"the next boot knows of the end":   expect[BootID]("", ended, rebooted("b", "b2")),
	})
}

func TestNewLeaderOnlyClearsReasons(t *testing.T) {
	checkValues(t, func(x *situation) string {
		return x.after(func(d *decider) { d.setBlocked("one", "") }).after(func(d *decider) { d.setBlocked("one", "no node") }).one().Blocked
	}, variants[string]{
		"a settled leader": expect("no node"),
		"a new leader":     expect("", newLeader),
	}, oneBlocked)
}

// I3: only a clean report of the committed boot, while that is heard, proves that the earlier one is gone.
func TestRebootIsProvenByACleanReport(t *testing.T) {
	checkValues(t, func(x *situation) string {
		return x.proposed(func(d *decider) { d.proveRebooted("b", "b1") })
	}, variants[string]{
		"clean":                    expect("AddProof"),
		"another kind of proof":    expect("AddProof", commit(offProofB)),
		"proven already":           expect("", commit(AddProof{Node: "b", Proof: Proof{Kind: ProofRebooted, BootID: "b1"}})),
		"silent":                   expect("", seenAs("b", LiveSuspect)),
		"yet another boot":         expect("", beatsAs("b", "b3"), reportsAs("b", "b3")),
		"no report":                expect("", noReport("b")),
		"a report of the old boot": expect("", reportsAs("b", "b1")),
		"traces of the service":    expect("", editReport("b", func(r *Report) { r.Holds = []Target{targetOne} })),
	}, rebooted("b", "b2"))
}

// I3: a reading of off from before the grant says nothing about the grant.
func TestOffOfALaterBootEndsTheGrant(t *testing.T) {
	proof := func(kind ProofKind) step { return commit(AddProof{Node: "b", Proof: Proof{Kind: kind, BootID: "b2"}}) }
	grantedLater := func(x *situation) { editGrant(func(g *Grant) { g.Times.Granted = x.s.Now })(x) }
	checkValues(t, func(x *situation) string {
		return x.proposed(func(d *decider) { d.proveEarlierBoot(*x.one().Grant) })
	}, variants[string]{
		"off":                expect("AddProof", proof(ProofBMCOff)),
		"no proof":           expect(""),
		"not from the BMC":   expect("", proof(ProofHuman)),
		"before the grant":   expect("", proof(ProofBMCOff), grantedLater),
		"extended only once": expect("", proof(ProofBMCOff), commit(offProofB)),
	}, rebooted("b", "b2"))
}
