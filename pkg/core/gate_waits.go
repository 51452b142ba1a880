package core

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
)

const (
	// NetworkEventWait is the time for a switch to boot and to open its ports.
	NetworkEventWait = 5 * time.Minute
	// PlannedAbsenceWait is the time for a server to reboot, with its self-test and a firmware update.
	PlannedAbsenceWait = 15 * time.Minute
	// slowBootTime is how long a node that has not been heard yet is considered slow, not lost, after
	// all nodes lost power or network. Some servers test themselves for minutes, and some switches open
	// their ports one after the other.
	slowBootTime = 5 * time.Minute
	// togetherWithin is how far apart the ports of a switch that reboots may go down.
	togetherWithin = 10 * time.Second
	// slowestShutdown is how long heartbeats may continue after the announcement of a shutdown. libvirt shuts the VMs down one
	// after the other, and gives each five minutes.
	slowestShutdown = 4 * time.Hour
)

// Patience returns the wait that a machine gets before keepone powers it off or cuts it off for its VMs. For a machine
// that is online, it assumes that its heartbeats stop now. Other rules of the gate may still object after the wait.
func Patience(s *State, v View, now Time, i Intervention) Verdict {
	return gate{&decider{s: *s, v: v.withSilent(i.Machine), now: max(now, s.Now)}, i}.longestWait()
}

// withSilent returns the view in which the heartbeats of a machine that is online have just stopped for every member.
func (v View) withSilent(machine NodeName) View {
	if host := v.Hosts[machine]; host.Live == LiveOnline {
		v.Hosts = maps.Clone(v.Hosts)
		v.Hosts[machine] = HostView{Live: LiveDown, BootID: host.BootID}
	}
	if v.Nodes[machine].Live != LiveOnline {
		return v
	}
	v.Nodes = maps.Clone(v.Nodes)
	v.Nodes[machine] = NodeView{Live: LiveDown, BootID: v.Nodes[machine].BootID}
	for name, other := range v.Nodes {
		if other.Report == nil {
			continue
		}
		report := *other.Report
		report.HeartbeatsFrom = slices.DeleteFunc(slices.Clone(report.HeartbeatsFrom), func(from NodeName) bool { return from == machine })
		other.Report = &report
		v.Nodes[name] = other
	}
	return v
}

// PatienceOfAnyLeader is Patience for a prediction, which can't know who will lead after the loss. A node that was unreachable
// has seen that as a loss of the quorum, and so would wait longer than this leader.
func PatienceOfAnyLeader(s *State, v View, now Time, i Intervention) Verdict {
	longest := Patience(s, v, now, i)
	for _, gap := range v.Gaps {
		until := max(now, s.Now).Add(NetworkEventWait - gap.EndedAgo)
		mayLead := gap.Machine != i.Machine && slices.Contains(v.Voters, gap.Machine)
		if mayLead && until > longest.Until {
			reason := fmt.Sprintf("%s was unreachable a short time ago, and a network fault gets up to %s", gap.Machine, formatWait(NetworkEventWait))
			longest = Verdict{Rule: RuleLostQuorum, Reason: reason, Until: until}
		}
	}
	return longest
}

// longestWait returns the verdict of the rules in waits.
func (g gate) longestWait() Verdict {
	if g.Kind == StorageFenceForVMs && g.isFenceDemanded() {
		return Verdict{Reason: "an operator has requested its fence"}
	}
	longest := g.lastWait()
	if longest.Rule != "" && longest.Until <= g.now {
		return Verdict{Reason: longest.Reason}
	}
	return longest
}

// LastWait returns the wait for a silent machine that expires last, also if it has expired.
func LastWait(s *State, v View, now Time, i Intervention) Verdict {
	return gate{&decider{s: *s, v: v, now: max(now, s.Now)}, i}.lastWait()
}

func (g gate) lastWait() Verdict {
	var longest Verdict
	for _, w := range waits {
		if !slices.Contains(w.kinds, g.Kind) {
			continue
		}
		until, reason := w.wait(g)
		isLonger := longest.Rule == "" || until > longest.Until
		if reason != "" && isLonger {
			longest = Verdict{Rule: w.rule, Reason: reason, Until: until}
		}
	}
	return longest
}

// isFenceDemanded reports whether an operator has run `keepone fence` during the machine's current silence. So that command
// also skips the wait if no fence device responds.
func (g gate) isFenceDemanded() bool {
	return slices.ContainsFunc(g.s.Requests, func(r Request) bool {
		isByOperator := r.Kind == RequestFence && !r.byManager() && r.State != RequestRefused
		return isByOperator && r.Node == g.Machine && r.At > g.fellSilent(g.Machine)
	})
}

// afterSilence returns when the machine will have been silent for a duration. A time in which the leader heard no node at
// all does not count.
func (g gate) afterSilence(d time.Duration) Time {
	return g.now.Add(d - g.v.heartbeatsOf(g.Machine).Silent)
}

// fellSilent returns the time of a machine's last heartbeat, or when the leader began to listen if that is not known.
func (d *decider) fellSilent(name NodeName) Time {
	seen := d.v.heartbeatsOf(name)
	node := d.s.Nodes[name]
	if seen.LastHeard == 0 && node.State != NodeOnline && node.LastHeartbeat != 0 {
		return node.LastHeartbeat
	}
	return d.now.Add(-cmp.Or(seen.LastHeard, seen.Silent))
}

// sendsHeartbeats reports whether silence says anything about a machine. The front-end watches the monitoring data of a
// host without a guard instead.
func (g gate) sendsHeartbeats(name NodeName) bool {
	return g.s.Nodes[name].BootID != "" || g.s.HasGuard(name)
}

// isSilentWithoutProof reports whether a machine's heartbeats are missing, and no loss of power explains that.
func (g gate) isSilentWithoutProof(name NodeName) bool {
	if !g.sendsHeartbeats(name) || g.v.heartbeatsOf(name).Live != LiveDown {
		return false
	}
	_, isProven := g.s.LastProof(name)
	return !isProven || g.s.Refutation(g.v, name) != NotRefuted
}

func (g gate) waitForSilence() (Time, string) {
	if !g.sendsHeartbeats(g.Machine) {
		return 0, ""
	}
	after := g.s.GuestsAfter(g.Service)
	return g.afterSilence(after), fmt.Sprintf("a silent machine gets %s to return", formatWait(after))
}

// isTogether reports whether a silence that began at some time may have the same cause as that of the machine.
func (g gate) isTogether(began Time) bool {
	return began.Sub(g.fellSilent(g.Machine)).Abs() <= togetherWithin
}

// waitForNetworkEvent also counts the machines that are back, because the last port of a switch may open much later.
func (g gate) waitForNetworkEvent() (Time, string) {
	if !g.sendsHeartbeats(g.Machine) {
		return 0, ""
	}
	var others []NodeName
	addIfTogether := func(name NodeName, at Time) {
		if name != g.Machine && g.isTogether(at) {
			others = append(others, name)
		}
	}
	for _, m := range g.s.Spec.Machines() {
		if g.isSilentWithoutProof(m.Name) {
			addIfTogether(m.Name, g.fellSilent(m.Name))
		}
	}
	for _, gap := range g.v.Gaps {
		addIfTogether(gap.Machine, g.now.Add(-gap.BeganAgo))
	}
	if len(others) == 0 {
		return 0, ""
	}
	reason := fmt.Sprintf("it fell silent together with %s, and a network fault gets %s", nameMachines(others), formatWait(NetworkEventWait))
	return g.afterSilence(NetworkEventWait), reason
}

// waitForUnobservedSilence applies if the leader's daemon has started during the machine's silence. It then can't know
// which other machines fell silent at the same time and have returned since.
func (g gate) waitForUnobservedSilence() (Time, string) {
	seen := g.v.heartbeatsOf(g.Machine)
	wasObserved := !seen.NeverHeard || seen.LastHeard != 0
	if wasObserved || !g.sendsHeartbeats(g.Machine) {
		return 0, ""
	}
	reason := fmt.Sprintf("it fell silent before the leader's keeponed started, and a possible network fault gets %s", formatWait(NetworkEventWait))
	return g.fellSilent(g.Machine).Add(NetworkEventWait), reason
}

// nameMachines returns the names of a few machines, or the number of many.
func nameMachines(names []NodeName) string {
	const most = 3
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	if len(names) > most {
		return fmt.Sprintf("%d other machines", len(names))
	}
	return joinNames(names)
}

// waitAfterLostQuorum counts from the return of the quorum, however long the outage was.
func (g gate) waitAfterLostQuorum() (Time, string) {
	ago, wasLost := g.quorumReturned()
	if !wasLost {
		return 0, ""
	}
	return g.now.Add(NetworkEventWait - ago), fmt.Sprintf("most nodes were unreachable a short time ago, and a network fault gets %s", formatWait(NetworkEventWait))
}

// quorumReturned returns how long ago the leader's node began to hear a majority of the voters again, if that was recently.
func (d *decider) quorumReturned() (ago time.Duration, wasLost bool) {
	for _, gap := range d.v.Gaps {
		isNewest := !wasLost || gap.EndedAgo < ago
		if isNewest && slices.Contains(d.v.Voters, gap.Machine) && !d.heardMajority(gap.EndedAgo) {
			ago = gap.EndedAgo
			wasLost = true
		}
	}
	return ago, wasLost
}

// heardMajority reports whether the leader's node heard a majority of the voters just before a moment in the past.
func (d *decider) heardMajority(ago time.Duration) bool {
	heard := 0
	for _, name := range d.v.Voters {
		isStillSilent := d.v.Nodes[name].Live != LiveOnline && d.fellSilent(name) < d.now.Add(-ago)
		wasSilent := slices.ContainsFunc(d.v.Gaps, func(gap Gap) bool {
			return gap.Machine == name && gap.BeganAgo > ago && gap.EndedAgo <= ago
		})
		if !isStillSilent && !wasSilent {
			heard++
		}
	}
	return heard > len(d.v.Voters)/2
}

// waitForSlowBoot applies to a machine that was never heard, if every other online member has booted or regained its
// network only recently.
func (g gate) waitForSlowBoot() (Time, string) {
	if !g.sendsHeartbeats(g.Machine) || !g.v.heartbeatsOf(g.Machine).NeverHeard {
		return 0, ""
	}
	var longest time.Duration
	for name, v := range g.v.Nodes {
		if name == g.Machine || v.Live != LiveOnline || v.Report == nil {
			continue
		}
		longest = max(longest, v.Report.Uptime)
	}
	return g.now.Add(slowBootTime - longest), "the other nodes have just booted or reconnected, and it may be slower"
}

func (g gate) waitAfterOwnPowerOn() (Time, string) {
	cameOn, isOwn := g.s.OwnPowerOn(g.Machine)
	if !isOwn {
		return 0, ""
	}
	return cameOn.Add(slowBootTime), fmt.Sprintf("keepone has powered it on, and a boot gets %s", formatWait(slowBootTime))
}

func (g gate) waitForShutdown() (Time, string) {
	// Cluster time stands still while no daemon counts it, so the silence may seem to be older than what has preceded it.
	silent := max(g.fellSilent(g.Machine), g.s.Tables[TableShutdowns][string(g.Machine)].At, g.s.Machines[g.Machine].Booted)
	if !g.v.Hosts[g.Machine].ShuttingDown && !g.s.AnnouncedShutdown(g.Machine, silent, slowestShutdown) {
		return 0, ""
	}
	return g.afterSilence(PlannedAbsenceWait), fmt.Sprintf("it has announced a shutdown, and a reboot gets %s", formatWait(PlannedAbsenceWait))
}

func (g gate) waitForDrain() (Time, string) {
	state := "drained"
	switch {
	case g.s.Nodes[g.Machine].Standby:
	case g.IsDisabled:
		state = "disabled in OpenNebula"
	default:
		return 0, ""
	}
	return g.afterSilence(PlannedAbsenceWait), fmt.Sprintf("it is %s, and a reboot gets %s", state, formatWait(PlannedAbsenceWait))
}

// formatWait returns a duration such as "60 s" or "5 min".
func formatWait(d time.Duration) string {
	if d > time.Minute && d%time.Minute == 0 {
		return fmt.Sprintf("%d min", d/time.Minute)
	}
	return fmt.Sprintf("%.0f s", d.Seconds())
}
