package sim

import (
	"slices"
	"time"
)

// This file keeps the faults that may suspend the deadline of a VM.

// briefFault is the longest fault that the deadline of a VM includes.
const briefFault = 45 * time.Second

// lastingFault is a fault that is not brief, and not repaired yet.
type lastingFault struct {
	machine *node // nil for a fault of Ceph
}

var (
	// harmlessToVMs are faults besides harmless that are no excuse as such. restartExcuse looks at the machines that remain.
	harmlessToVMs = []string{
		"vm-hangs-hosts", "host-lacks-memory", "vm-shuts-down", "outlet-dead", "bmc-password", "link-down", "isolate", "unplug", "cut-off",
		"reaches-only-ceph", "suspend", "orderly-reboot", "daemon-down", "datastore-needs-all", "config-change", "policy-change", "nodes-change",
	}
	faultsOfCeph = []string{"ceph-slow", "ceph-away", "osdmaps-late", "blocklist-refused", "unblock-refused"}
)

// noteIfLasting returns a repair that also forgets the fault.
func (f *faultSet) noteIfLasting(a Act, n *node, repair func()) func() {
	isBrief := a.For > 0 && a.For <= briefFault
	if isBrief || slices.Contains(harmless, a.Command) || slices.Contains(harmlessToVMs, a.Command) {
		return repair
	}
	fault := lastingFault{machine: n}
	if slices.Contains(faultsOfCeph, a.Command) {
		fault.machine = nil
	}
	f.lasting[fault]++
	return func() {
		f.lasting[fault]--
		repair()
	}
}

func (f *faultSet) lastsOn(n *node) bool { return f.lasting[lastingFault{machine: n}] > 0 }

func (f *faultSet) lastsInCeph() bool { return f.lastsOn(nil) }
