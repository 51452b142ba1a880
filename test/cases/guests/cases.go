// Package guests tests the restart of the VMs of a lost host.
package guests

import (
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// Cases returns the cases of this package.
func Cases() []lab.Case {
	shortWait := []harness.Edit{withShortWait}
	unplugged := cloud.Setup{Real: true, Edits: shortWait, LogWriters: true}
	unpluggedOfFive := cloud.Setup{Nodes: 5, Real: true, Edits: shortWait, LogWriters: true}
	holder := func(s harness.Status) string { return s.Services[0].Holder }
	leader := func(s harness.Status) string { return s.Leader }
	return []lab.Case{
		cloud.Setup{Real: true}.Case("guests/dies", hostOfVMsDies),
		cloud.Setup{Real: true, Edits: shortWait}.Case("guests/hangs", hostOfVMsHangs),
		cloud.Setup{Real: true, Edits: shortWait}.Case("guests/network", managementNetworkLost),
		cloud.Setup{Real: true}.Case("guests/holder", holderOfVMsDies),
		cloud.Setup{Nodes: 5, Real: true}.Case("guests/holder-between", lostBetween(holder)),
		cloud.Setup{Nodes: 5, Real: true}.Case("guests/leader-between", lostBetween(leader)),
		cloud.Setup{Real: true}.Case("guests/returns", hostReturnsBetween),
		cloud.Setup{Nodes: 5, Real: true}.Case("guests/two-hosts", twoHostsDie),
		cloud.Setup{Nodes: 4, Real: true, Edits: shortWait, Guard: true}.Case("guests/guard", hostWithGuard),
		cloud.Setup{Real: true, Takes: 3 * time.Minute}.Case("guests/old-copy", oldCopyReturnsWithoutLibvirt),
		cloud.Setup{Real: true, Takes: 4 * time.Minute}.Case("guests/ports-down", isolatedHostDisconnectsItsVM),
		cloud.Setup{Real: true}.Case("guests/elsewhere", startFailsOnOneHost),
		cloud.Setup{Real: true, Takes: 2 * time.Minute}.Case("guests/crash", vmsCrash),
		cloud.Setup{Nodes: 4, Real: true, Guard: true}.Case("guests/crash-standalone", vmCrashesOnStandaloneHost),
		cloud.Setup{Real: true, Takes: 2 * time.Minute}.Case("guests/uefi", filesMoveWithVMs),
		cloud.Setup{Real: true}.Case("guests/order", vmsStartInOrder),
		cloud.Setup{Real: true}.Case("guests/moves-wait", movesWaitForOperations),
		nfsCase(),
		nfsDayCase(),
		cloud.Setup{Edits: []harness.Edit{withFourStartsPerHost}}.Case("guests/hundred", hundredVMs),
		cloud.Setup{}.Case("guests/placement", placementOfVMs),
		cloud.Setup{}.Case("guests/states", vmsInEachState),
		cloud.Setup{}.Case("guests/protection", protectionOfVMs),
		cloud.Setup{Converged: true}.Case("assess/cloud", assessCloud),
		cloud.Setup{Real: true}.Case("guests/unknown-parts", unknownParts),
		cloud.Setup{Real: true, Takes: 4 * time.Minute}.Case("guests/trials", predictionsMatchOutcomes),
		cloud.Setup{Real: true}.Case("guests/guest-faults", guestsPanicAndHang),
		cloud.Setup{}.Case("guests/disaster-quorum", quorumLostPermanently),
		cloud.Setup{}.Case("guests/disaster-all-nodes", allNodesLost),
		cloud.Setup{}.Case("guests/disaster-restore", restoreIntoNewCluster),

		unplugged.Case("guests/unplugged", checkingWrites(plugIsPulled)),
		unplugged.Case("guests/bmc-dead", checkingWrites(isolatedHostKeepsWriting)),
		unplugged.Case("guests/unplugged-frozen", checkingWrites(frozenHostContinues)),
		unplugged.Case("guests/unplugged-never-written", checkingWrites(diskWasNeverWritten)),
		unplugged.Case("guests/unplugged-deploying", checkingWrites(deploymentsInFlight)),
		unplugged.Case("guests/unplugged-returns", checkingWrites(hostReturnsDuringTheCut)),
		unplugged.Case("guests/unplugged-no-permission", checkingWrites(permissionIsMissing)),
		unpluggedOfFive.Case("guests/unplugged-holder-between", checkingWrites(lostDuringTheCut(holder))),
		unpluggedOfFive.Case("guests/unplugged-leader-between", checkingWrites(lostDuringTheCut(leader))),
		cloud.Setup{Nodes: 4, Real: true, Edits: shortWait, LogWriters: true, Guard: true}.Case("guests/unplugged-standalone", checkingWrites(standaloneHostIsIsolated)),
		cloud.Setup{Real: true, Edits: shortWait, Converged: true}.Case("guests/unplugged-converged", convergedHolderIsUnplugged),
	}
}
