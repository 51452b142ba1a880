package core

import (
	"errors"
	"fmt"
	"slices"
)

// The gate decides whether something that can't be undone may be done to a machine. It only withholds interventions, so no
// proof depends on it (I3). docs/dev/decisions/0046-gate.md explains the rules (I10).

// InterventionKind is an action against a machine, together with who wants it.
type InterventionKind int

// The kinds of intervention.
const (
	PowerOffByOperator InterventionKind = iota + 1
	PowerOffByPacemaker
	PowerOffByPolicy    // the fencing policy of a service on the node requires it
	PowerOffForFailover // the storage of a service on the node could not be cut off
	PowerOffForVMs      // a front-end wants to restart the machine's VMs
	StorageFenceForVMs  // the same, if no fence device responds
	MarkOSDsDown        // without a proof that the node is off
	// These two hold Pacemaker's request back before it is made. After that it is a PowerOffByPacemaker.
	PowerOffForMembership // corosync has lost a node that is silent
	PowerOffOfLiveNode    // corosync has lost a node whose heartbeats arrive
)

// Intervention is a question to Gate, with the facts that only the caller knows.
type Intervention struct {
	Kind    InterventionKind
	Machine NodeName
	BootID  BootID      // of a node; empty means its committed boot
	Service ServiceName // the front-end whose guests_after applies; empty means the most patient one

	NoGain     bool    // no VM and no service could start elsewhere afterwards
	IsDisabled bool    // the machine is disabled or offline in OpenNebula
	Impact     *Impact // nil if Ceph has not been queried
}

// GateRule is the name of a rule of the gate. The names appear in JSON output.
type GateRule string

// The rules of the gate. objections and waits define them.
const (
	RuleNoDevice     GateRule = "no-device"
	RuleRebooting    GateRule = "rebooting"
	RuleQuorum       GateRule = "quorum"
	RuleCorosync     GateRule = "corosync"
	RuleMaintenance  GateRule = "maintenance"
	RuleAlive        GateRule = "alive"
	RuleVMsWork      GateRule = "vms-work"
	RuleCephNeedsIt  GateRule = "ceph-needs-it"
	RuleNoResponse   GateRule = "no-response"
	RuleNoGain       GateRule = "no-gain"
	RuleDisabled     GateRule = "disabled"
	RuleMostHosts    GateRule = "most-hosts"
	RuleLimit        GateRule = "limit"
	RuleOSDRate      GateRule = "osd-rate"
	RuleSilence      GateRule = "silence"
	RuleNetworkEvent GateRule = "network-event"
	RuleLostQuorum   GateRule = "lost-quorum"
	RuleSlowBoot     GateRule = "slow-boot"
	RuleShutdown     GateRule = "shutdown"
	RuleDrain        GateRule = "drain"
	// RuleUnchecked means that nothing else objects. The caller has to query Ceph, and ask again with the Impact.
	RuleUnchecked GateRule = "unchecked"
)

// Verdict is the result of Gate.
type Verdict struct {
	Rule GateRule // that withholds the intervention; empty if none does
	// Reason is a clause about the machine that can follow "because". It stays the same while time passes. Without a rule
	// it names the wait that has expired, if there was one.
	Reason string
	Until  Time // when the rule expires; 0 if waiting does not help
}

// Allows reports whether the intervention may be carried out now.
func (v Verdict) Allows() bool { return v.Rule == "" }

// Waits reports whether the intervention is withheld only until Until.
func (v Verdict) Waits() bool { return v.Until != 0 }

// refusal returns why the intervention is withheld, or "".
func (v Verdict) refusal() string {
	if v.Allows() {
		return ""
	}
	return v.Reason
}

// The groups of interventions to which a rule applies.
var (
	automaticPowerOffs = []InterventionKind{PowerOffByPacemaker, PowerOffByPolicy, PowerOffForFailover, PowerOffForVMs}
	allPowerOffs       = append([]InterventionKind{PowerOffByOperator}, automaticPowerOffs...)
	allAutomatic       = append([]InterventionKind{StorageFenceForVMs, PowerOffForMembership}, automaticPowerOffs...)
	// Nobody has chosen these. keepone concludes them from silence alone.
	forSilence = []InterventionKind{PowerOffForFailover, PowerOffForVMs, StorageFenceForVMs, PowerOffForMembership}
	// These must do more good than harm, so they need an Impact.
	byImpact = append([]InterventionKind{PowerOffOfLiveNode}, forSilence...)
)

// objections are the rules without a deadline. The first one that returns a reason decides.
var objections = []struct {
	rule   GateRule
	kinds  []InterventionKind
	reason func(gate) string
}{
	{RuleNoDevice, allPowerOffs, gate.hasNoDevice},
	{RuleRebooting, allPowerOffs, gate.isRebooting},
	{RuleQuorum, allPowerOffs, gate.costsQuorum},
	{RuleCorosync, []InterventionKind{PowerOffByPolicy, PowerOffForFailover}, gate.lacksCorosyncQuorum},
	{RuleMaintenance, []InterventionKind{PowerOffForVMs, StorageFenceForVMs, MarkOSDsDown}, gate.isInMaintenance},
	{RuleAlive, forSilence, gate.isAlive},
	{RuleVMsWork, byImpact, gate.hasWorkingVMs},
	{RuleCephNeedsIt, byImpact, gate.isNeededByCeph},
	{RuleNoResponse, byImpact, gate.lacksResponse},
	{RuleNoGain, byImpact, gate.gainsNothing},
	{RuleDisabled, []InterventionKind{PowerOffForVMs}, gate.isDisabledByOperator},
	{RuleMostHosts, []InterventionKind{PowerOffForVMs}, gate.areMostHostsSilent},
	{RuleLimit, automaticPowerOffs, gate.exceedsLimit},
	{RuleOSDRate, []InterventionKind{MarkOSDsDown}, gate.exceedsOSDRate},
}

// waits are the rules that give a machine time to return. The one that expires last decides.
var waits = []struct {
	rule  GateRule
	kinds []InterventionKind
	wait  func(gate) (until Time, reason string) // no reason: the rule does not apply
}{
	{RuleSilence, forSilence, gate.waitForSilence},
	{RuleNetworkEvent, forSilence, gate.waitForNetworkEvent},
	{RuleNetworkEvent, forSilence, gate.waitForUnobservedSilence},
	{RuleLostQuorum, byImpact, gate.waitAfterLostQuorum},
	{RuleSlowBoot, allAutomatic, gate.waitForSlowBoot},
	{RuleSlowBoot, allAutomatic, gate.waitAfterOwnPowerOn},
	{RuleShutdown, forSilence, gate.waitForShutdown},
	{RuleDrain, forSilence, gate.waitForDrain},
}

// Gate returns whether an intervention may be carried out now, and otherwise which rule withholds it. v is a leader's View.
// Reading a BMC is no intervention, and neither is cutting a holder off from the volume of its service.
func Gate(s *State, v View, now Time, i Intervention) Verdict {
	return (&decider{s: *s, v: v, now: max(now, s.Now)}).verdict(i)
}

// GateIfSilent returns the rule without a deadline that would withhold an intervention if the machine's heartbeats stopped now.
// Patience returns the wait. Without an Impact it assumes that Ceph consents.
func GateIfSilent(s *State, v View, now Time, i Intervention) Verdict {
	d := &decider{s: *s, v: v.withSilent(i.Machine), now: max(now, s.Now)}
	return d.question(i).firstObjection()
}

// gate is one question to Gate.
type gate struct {
	*decider
	Intervention
}

func (d *decider) question(i Intervention) gate {
	if i.BootID == "" {
		i.BootID = d.s.Nodes[i.Machine].BootID
	}
	return gate{d, i}
}

// firstObjection returns the verdict of the rules in objections.
func (g gate) firstObjection() Verdict {
	for _, objection := range objections {
		if !slices.Contains(objection.kinds, g.Kind) {
			continue
		}
		if reason := objection.reason(g); reason != "" {
			return Verdict{Rule: objection.rule, Reason: reason}
		}
	}
	return Verdict{}
}

func (d *decider) verdict(i Intervention) Verdict {
	g := d.question(i)
	if objection := g.firstObjection(); !objection.Allows() {
		return objection
	}
	verdict := g.longestWait()
	if verdict.Allows() && i.Impact == nil && slices.Contains(byImpact, i.Kind) {
		return Verdict{Rule: RuleUnchecked, Reason: "it is not known yet whether its VMs work, or whether Ceph needs it"}
	}
	return verdict
}

// Reasons against any power-off.
const (
	reasonNoBMC    = "it has no BMC in the cluster document"
	reasonNoQuorum = "without it Raft would have no quorum, and nothing could be started"
)

func (g gate) isStandalone() bool { return g.s.Spec.Host(g.Machine) != nil }

func (g gate) hasNoDevice() string {
	if g.isStandalone() || g.s.Spec.hasBMC(g.Machine) {
		return ""
	}
	return reasonNoBMC
}

func (g gate) isRebooting() string {
	if g.isStandalone() || !g.bootIsOver(g.Machine, g.BootID) {
		return ""
	}
	return "it is rebooting now"
}

func (g gate) costsQuorum() string {
	if g.isStandalone() || g.keepsQuorum(g.Machine) {
		return ""
	}
	return reasonNoQuorum
}

func (g gate) lacksCorosyncQuorum() string {
	isQuorate := g.v.CorosyncQuorate != nil && *g.v.CorosyncQuorate
	if isQuorate || !g.s.managed() {
		return ""
	}
	return "corosync has no quorum on the leader's side, and the other side may power off nodes too"
}

func (g gate) isInMaintenance() string {
	if !g.s.Maintenance.On {
		return ""
	}
	return "maintenance mode is on"
}

func (g gate) isAlive() string {
	if g.v.Nodes[g.Machine].SignsOfLife.Corosync {
		return "corosync counts it as a member"
	}
	return g.s.evidenceOfRunning(g.v, g.Machine)
}

func (g gate) gainsNothing() string {
	if !g.NoGain {
		return ""
	}
	if g.Kind == PowerOffOfLiveNode {
		return "its heartbeats arrive, and no service is down"
	}
	return "nothing that runs there could start elsewhere"
}

// isDisabledByOperator leaves a machine on that somebody may be working on. A drain disables the host too, and has a deadline.
func (g gate) isDisabledByOperator() string {
	if !g.IsDisabled || g.s.Nodes[g.Machine].Standby {
		return ""
	}
	return "it is disabled or offline in OpenNebula"
}

// areMostHostsSilent applies only to power-offs. Hosts don't hang all at once, but they do lose their power supply together.
// A host that fell silent at another time says nothing about this one.
func (g gate) areMostHostsSilent() string {
	if !g.isStandalone() {
		return ""
	}
	silent, online := 0, 0
	for _, host := range g.s.Spec.Hosts {
		if g.isSilentWithoutProof(host.Name) && g.isTogether(g.fellSilent(host.Name)) {
			silent++
		}
		if g.v.Hosts[host.Name].Live == LiveOnline {
			online++
		}
	}
	if silent <= max(online, 1) {
		return ""
	}
	return "most standalone hosts are silent, so their network may be the cause"
}

func (g gate) exceedsLimit() string {
	f := Fence{Node: g.Machine, BootID: g.BootID}
	if f.BootID == "" && g.isStandalone() {
		f.BootID = hostBootPrefix // each fence of a host has a boot ID of its own
	}
	if err := g.s.MayPowerOff(f, g.now); errors.Is(err, ErrPowerOffLimit) {
		return err.Error()
	}
	return ""
}

func (g gate) exceedsOSDRate() string {
	if len(g.s.recentOSDMarks(g.Machine, g.now)) < maxOSDMarks {
		return ""
	}
	return fmt.Sprintf("keepone has marked its OSDs down %d times within %s, and an OSD exits after too many marks", maxOSDMarks, formatWait(osdMarkPeriod))
}
