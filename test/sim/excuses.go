package sim

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"
)

// This file lists every reason for which a deadline or a check does not apply, or for which the operator helps without
// the advice of the status. Each one is a limit in the table "When recovery waits" of docs/explanation/guarantees.md.

// The first column of that table.
const (
	limitOperator    = "An operator has stopped the service, or maintenance mode is on"
	limitPlan        = "A roll or a power outage is in progress"
	limitQuorum      = "There is no quorum"
	limitProof       = "No proof is possible"
	limitGate        = "keepone [spares a silent machine](fencing.md#when-keepone-does-not-power-a-node-off)"
	limitTarget      = "No healthy machine can take over"
	limitCeph        = "Ceph is slow or unavailable"
	limitFault       = "Another part is faulty too, such as a link, a daemon or libvirt"
	limitLock        = "A foreign client has the volume's lock"
	limitDamaged     = "The service or the VM fails wherever it starts"
	limitRestarts    = "A VM was [restarted five times](../reference/vm-rules.md#limit-of-restarts) within an hour"
	limitSuspect     = "A VM [may have caused a failure](vm-recovery.md#vms-that-may-cause-a-failure)"
	limitFrontEnd    = "VMs wait for the front-end"
	limitRollback    = "The volume is rolled back, or a VM is unconfirmed since"
	limitInterrupted = "A failover has interrupted an operation of OpenNebula"
	limitRecover     = "`keepone recover` has lost the newest decisions"
	limitRemoved     = "A VM's node was removed from the cluster"
	limitLie         = "A fence device has reported a running machine as off"
	limitCleared     = "Somebody has removed the entries of a storage fence"
	limitMonitoring  = "OpenNebula does not monitor a host yet"
	limitPacemaker   = "Pacemaker is faulty, busy or told otherwise"
	limitBoot        = "Nothing can power a node on after a shutdown"
)

// excuse is the text of an entry in excuses. It is empty if the check applies.
type excuse = string

var (
	excuseSpoiltUpgrade    = newExcuse("an upgrade has spoilt it, and has ended without a rollback", limitDamaged)
	excuseSilentUpgrade    = newExcuse("an upgrade has spoilt it, and the node of that command does not respond", limitDamaged)
	excuseRollback         = newExcuse("its volume is being rolled back", limitRollback)
	excuseOperator         = newExcuse("an operator wants it so, or did a moment ago", limitOperator)
	excuseLostLock         = newExcuse("its lock is of a grant that was lost: an operator has to claim it", limitRecover)
	excuseOutdatedHolder   = newExcuse("its holder was recovered without the newest grant: an operator has to reboot it", limitRecover)
	excuseImpossiblePolicy = newExcuse("its policy counts on a proof that its target can't give", limitProof)
	excuseNoStorageProof   = newExcuse("its target gives no storage proof: an operator has to fence the holder", limitProof)
	excuseStranger         = newExcuse("a stranger has its lock, or wants it", limitLock)
	excuseCeph             = newExcuse("Ceph is not well", limitCeph)
	excusePowerOffLimit    = newExcuse("keepone has reached its limit of power-offs", limitGate)
	excuseServiceFault     = newExcuse("the script has a fault of the service", limitDamaged)
	excuseRepair           = newExcuse("its container is kept for a repair", limitDamaged)
	excusePacemaker        = newExcuse("Pacemaker is not well, or was told otherwise", limitPacemaker)
	excuseOtherStart       = newExcuse("Pacemaker waits for the start of another service to fail", limitPacemaker)
	excuseMayBeBooting     = newExcuse("Pacemaker waits for the fence of a node that keepone does not switch off so soon after an outage", limitGate)
	excuseDistrustedDevice = newExcuse("Pacemaker waits for the fence of a node whose device has lied, and can't show that it is repaired", limitProof)
	excuseUnfenceable      = newExcuse("Pacemaker waits for the fence of a lost node whose devices do not work", limitProof)
	excuseOnAgain          = newExcuse("Pacemaker waits for the fence of a node that was off, and is on again without heartbeats", limitGate)
	excuseSparedNode       = newExcuse("Pacemaker waits for the fence of a node that keepone spares", limitGate)
	excuseNoCandidate      = newExcuse("no node could take it", limitTarget)
	excuseNoProof          = newExcuse("nothing can prove that its holder is gone", limitProof)
	excuseNoQuorum         = newExcuse("there is no quorum", limitQuorum)
	excusePlan             = newExcuse("a roll or a power plan is under way", limitPlan)
	excuseFrontEndDown     = newExcuse("the front-end is down", limitFrontEnd)
	excuseRemovedNode      = newExcuse("its node was removed", limitRemoved)
	excuseOtherFault       = newExcuse("a machine that it depends on has another fault that lasts", limitFault)
	excuseSparedHost       = newExcuse("its silent host is disabled, or fell silent with most others", limitGate)
	excuseHostOnAgain      = newExcuse("its node was off, and is on again without heartbeats", limitGate)
	excuseHostNotProven    = newExcuse("its host is silent, and nothing can fence it", limitProof)
	excuseCephNeedsIt      = newExcuse("Ceph needs the silent machine", limitGate)
	excuseUnwellNode       = newExcuse("its node, the holder or the leader is slow, or has not joined yet", limitFault)
	excuseLoginInFlight    = newExcuse("a login of its driver may still arrive", limitInterrupted)
	excuseOwnHost          = newExcuse("its own host is on, and accepts no login", limitFault)
	excuseNoHost           = newExcuse("no host takes VMs", limitTarget)
	excuseLie              = newExcuse("a fence device has lied", limitLie)
	excuseLostLog          = newExcuse("a recovery has lost the newest entries", limitRecover)
	excuseLostDriver       = newExcuse("its driver ended with the front-end", limitInterrupted)
	excuseUnconfirmed      = newExcuse("it is unconfirmed since a rollback", limitRollback)
	excuseRestartLimit     = newExcuse("it has reached its limit of restarts", limitRestarts)
	excuseSuspect          = newExcuse("it may have caused a failure, and no operator starts it", limitSuspect)
	excuseNoMemory         = newExcuse("its host lacks memory, and it can't leave", limitTarget)
	excuseFailedStart      = newExcuse("its start has failed on a healthy host", limitDamaged)
	excuseFailedMigration  = newExcuse("it runs on the target of a failed migration", limitInterrupted)
	excuseClearedBlocklist = newExcuse("an operator has cleared the blocklist", limitCleared)
	excuseSlowMonitoring   = newExcuse("OpenNebula is slow to monitor a host", limitMonitoring)
	excuseNoPowerOn        = newExcuse("keepone can't power enough nodes on", limitBoot)
)

// excuses contains the limit of each excuse.
var excuses = map[excuse]string{}

func newExcuse(text, limit string) excuse {
	excuses[text] = limit
	return text
}

// Excused counts the use of excuses.
type Excused struct {
	Uses map[string]int
	Time map[string]time.Duration // summed over all services and VMs
	// VMsDown is the downtime of VMs without a plan while the front-end ran, and VMsChecked the part with a deadline.
	VMsDown, VMsChecked time.Duration

	current map[any]excuse // of each service and VM
}

func newExcused() Excused {
	return Excused{Uses: map[string]int{}, Time: map[string]time.Duration{}, current: map[any]excuse{}}
}

// use counts an excuse for a single action.
func (e *Excused) use(why excuse) {
	if excuses[why] == "" {
		panic("the excuse is not listed: " + why)
	}
	e.Uses[why]++
}

// during records the excuse that a subject has had for some time, which may be none.
func (e *Excused) during(d time.Duration, subject any, why excuse) {
	if why == "" {
		delete(e.current, subject)
		return
	}
	if e.current[subject] != why {
		e.current[subject] = why
		e.use(why)
	}
	e.Time[why] += d
}

func (e *Excused) add(other Excused) {
	for why := range excuses {
		e.Uses[why] += other.Uses[why]
		e.Time[why] += other.Time[why]
	}
	e.VMsDown += other.VMsDown
	e.VMsChecked += other.VMsChecked
}

// print writes every excuse, the longest first.
func (e *Excused) print(out io.Writer) {
	byTime := func(a, b excuse) int { return cmp.Or(cmp.Compare(e.Time[b], e.Time[a]), cmp.Compare(a, b)) }
	for _, why := range slices.SortedFunc(maps.Keys(excuses), byTime) {
		fmt.Fprintf(out, "excuse: %6d times %7.0f s  %s\n", e.Uses[why], e.Time[why].Seconds(), why)
	}
	if e.VMsDown > 0 {
		fmt.Fprintf(out, "deadline: it applied during %d%% of the unplanned downtime of VMs\n", 100*e.VMsChecked/e.VMsDown)
	}
}

// duringDowntimeOf records one second in which a VM is down.
func (e *Excused) duringDowntimeOf(g *simVM, why excuse, isUnplanned bool) {
	e.during(time.Second, g, why)
	if isUnplanned {
		e.VMsDown += time.Second
	}
	if why == "" {
		e.VMsChecked += time.Second
	}
}

func excuseUnless(condition bool, why excuse) excuse {
	if condition {
		return ""
	}
	return why
}
