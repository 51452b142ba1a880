package status

import (
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Verdict is why keepone does not power off a silent machine, and does not cut it off from Ceph.
type Verdict struct {
	Rule   string `json:"rule"`   // such as "silence", "network-event" or "shutdown"
	Reason string `json:"reason"` // the rule as text
	// how much longer the rule applies. 0 if waiting does not help
	Wait float64 `json:"waitSeconds"`
}

// newVerdict returns nil if the gate allows the intervention.
func newVerdict(v core.Verdict, now core.Time) *Verdict {
	if v.Allows() {
		return nil
	}
	out := &Verdict{Rule: string(v.Rule), Reason: v.Reason}
	if v.Waits() {
		out.Wait = Seconds(v.Until.Sub(now))
	}
	return out
}

// SkipWait returns a sentence with the command that ends the wait for a silent machine.
func SkipWait(s *core.State, machine core.NodeName) string {
	if spec := s.Spec.Machine(machine); spec == nil || spec.BMC == nil {
		return "To skip the wait, make sure that it is off. Only then: " + confirmCommand(string(machine))
	}
	return fmt.Sprintf("To skip the wait: `keepone fence %s`", machine)
}

// spared returns the gate's verdict on a silent machine, or nil if keepone does not hold anything back.
func (b builder) spared(machine core.NodeName) *Verdict {
	view, now := b.facts.View, max(b.facts.Now, b.state.Now)
	isDown := view.Nodes[machine].Live == core.LiveDown || (b.state.HasGuard(machine) && view.Hosts[machine].Live == core.LiveDown)
	_, isProven := b.state.LastProof(machine)
	isOff := isProven && b.state.Refutation(view, machine) != core.RefutedByHeartbeat
	mayIntervene := !b.facts.FromFollower && b.facts.Quorum && !b.state.Maintenance.On
	if !mayIntervene || !isDown || isOff {
		return nil
	}
	for _, f := range b.state.Fences {
		if f.Node == machine && f.Open() {
			return b.sparedBy(f)
		}
	}
	if !fencesForVMs(&b.state, machine) {
		return nil
	}
	return newVerdict(core.Patience(&b.state, view, now, core.Intervention{Kind: core.StorageFenceForVMs, Machine: machine}), now)
}

// sparedBy returns why an open fence does not power its machine off. It returns nil while the first attempt may succeed without
// that.
func (b builder) sparedBy(f core.Fence) *Verdict {
	isFirstAttempt := f.State == core.FenceRequested && f.Attempt <= 1
	if f.MayPowerOff || isFirstAttempt {
		return nil
	}
	now := max(b.facts.Now, b.state.Now)
	verdict := core.FenceVerdict(&b.state, b.facts.View, now, f)
	// The service or the request names these rules if it depends on the power-off.
	if slices.Contains([]core.GateRule{core.RuleNoDevice, core.RuleRebooting, core.RuleQuorum, core.RuleCorosync}, verdict.Rule) {
		return nil
	}
	return newVerdict(verdict, now)
}

// fencesForVMs reports whether the waits of the gate decide when a silent machine is fenced. Under Pacemaker that depends on
// its fence device, and pkg/pacemaker reports the wait.
func fencesForVMs(s *core.State, machine core.NodeName) bool {
	if len(s.Rows(core.TableOpenNebulaSetups)) == 0 {
		return false
	}
	if node := s.Spec.Node(machine); node != nil {
		return !node.Witness && s.Spec.Manager != core.ManagerPacemaker
	}
	return s.HasGuard(machine)
}

// IfSilent returns the wait that a machine would get if its heartbeats stopped now, or nil if none applies.
func IfSilent(snapshot api.Snapshot, machine core.NodeName) *Verdict {
	s := &snapshot.State
	forecast := snapshot.Facts.Forecast
	delaysPacemaker := forecast != nil && forecast.SparesVMs && s.Spec.Node(machine) != nil
	getsWait := delaysPacemaker || fencesForVMs(s, machine)
	if !getsWait || s.PolicyNeedsPowerOff(machine) {
		return nil
	}
	now := max(snapshot.Facts.Now, s.Now)
	verdict := core.PatienceOfAnyLeader(s, snapshot.Facts.View, now, core.Intervention{Kind: core.PowerOffForVMs, Machine: machine})
	if delaysPacemaker && !s.Spec.ClientScope {
		verdict.Reason += ". Pacemaker starts nothing during that time"
	}
	return newVerdict(verdict, now)
}

// WhyNoPowerOff returns why the gate would withhold the power-off for the VMs of a machine that fell silent now, or "". It leaves
// out the rules that the rest of a prediction shows.
func WhyNoPowerOff(snapshot api.Snapshot, machine core.NodeName) string {
	s := &snapshot.State
	if !fencesForVMs(s, machine) {
		return ""
	}
	verdict := core.GateIfSilent(s, snapshot.Facts.View, snapshot.Facts.Now, core.Intervention{Kind: core.PowerOffForVMs, Machine: machine})
	if slices.Contains([]core.GateRule{core.RuleNoDevice, core.RuleRebooting, core.RuleQuorum}, verdict.Rule) {
		return ""
	}
	return verdict.Reason
}

// WithVerdict adds to the finding about a silent machine why keepone leaves the machine alone, until when, and how to skip
// the wait. v may be nil.
func (f Finding) WithVerdict(snapshot api.Snapshot, v *Verdict) Finding {
	switch {
	case v == nil:
	case v.Wait == 0:
		f.Effect = Sentences(f.Effect, "keepone does not power it off, because "+v.Reason)
	default:
		until := snapshot.Facts.At.Add(time.Duration(v.Wait * float64(time.Second))).Local().Format("15:04:05 MST")
		f.Steps = append(slices.Clone(f.Steps),
			fmt.Sprintf("keepone leaves it and its VMs alone until %s, because %s", until, v.Reason),
			SkipWait(&snapshot.State, core.NodeName(f.Subject.Name)))
	}
	return f
}
