package notify

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// answers reports that a service runs again, or for the first time. known: the target has got the
// message that it is down.
func (p *present) answers(e core.Event, o outage, on core.NodeName, known bool) note {
	name, took := p.name(e.Service), e.At.Sub(o.first.At)
	if p.Spec.Manager == core.ManagerPacemaker && o.planned == "" && o.lost == "" && o.failure == "" && o.reason == "" {
		o.planned = "as Pacemaker ordered"
	}
	if e.Phases != nil {
		took = max(took, e.Phases.Total())
	}
	n := note{service: e.Service, node: on, severity: core.SeverityWarning, next: p.outlook(o.lost)}
	cause, first := o.cause(e), e.To != "" && e.From == ""
	if first {
		known = false // it has never run before
	}
	switch {
	case known && o.first.ID != e.ID:
		n.severity, n.title = core.SeverityInfo, name+" runs again"
		n.what = fmt.Sprintf("%s runs again on %s. It was down for %s from %s%s.", name, on, lasted(took), p.clock(o.first.Wall), cause)
	case e.From != "" && e.From != on && o.planned != "it was started":
		n.title = fmt.Sprintf("%s moved to %s", name, on)
		n.what = fmt.Sprintf("%s moved from %s to %s in %s%s.", name, e.From, on, lasted(took), cause)
	case first || o.planned == "it was started" && o.failure == "":
		n.title = fmt.Sprintf("%s started on %s", name, on)
		n.what = fmt.Sprintf("%s was started on %s.", name, on)
	default:
		n.title = fmt.Sprintf("%s restarted on %s", name, on)
		n.what = fmt.Sprintf("%s was restarted on %s in %s%s.", name, on, lasted(took), cause)
	}
	if !first {
		n.what += p.ownStart(e)
	}
	if first || o.planned != "" && o.failure == "" && o.lost == "" {
		n.severity, n.next = core.SeverityInfo, ""
	}
	n.reach = n.severity
	if known && o.first.ID != e.ID || took >= reportLimit && n.severity != core.SeverityInfo {
		n.reach = core.SeverityCritical // it was reported as down, or would have been
	}
	return n.drill(o.drill)
}

// ownStart returns a sentence about the part of an outage in which the container ran and the service
// did not answer yet. Less than a second is not worth one.
func (p *present) ownStart(e core.Event) string {
	if e.Phases == nil || e.Phases.Probe < time.Second {
		return ""
	}
	return fmt.Sprintf(" The start of %s itself took %s of that time.", p.Spec.Software(e.Service), lasted(e.Phases.Probe))
}

func (n note) drill(is bool) note {
	if is {
		n.title, n.what = "Drill: "+n.title, "Drill: "+n.what
	}
	return n
}

// leaseEnded ends the reason of a run that a guard has stopped.
const leaseEnded = "its lease has ended"

// shortTimes writes durations in reasons as people do: 1h, not 1h0m0s.
var shortTimes = strings.NewReplacer("h0m0s,", "h,", "m0s,", "m,")

// cause returns why a service did not run, as the end of a sentence. e is its first answer after
// that.
func (o outage) cause(e core.Event) string {
	lost, proof := string(o.lost), cmp.Or(e.Proof, o.proof)
	switch {
	case o.planned == "it was started" && o.failure == "":
		return ""
	case o.planned != "" && o.lost == "":
		return ", " + strings.TrimPrefix(o.planned, ", ")
	case e.Kind == core.EventFailover && e.Proof == "":
		return fmt.Sprintf(" because %s lost its connection to the cluster", lost)
	case o.rebooted || e.Proof == core.ProofRebooted:
		return fmt.Sprintf(" because %s rebooted", lost)
	case o.poweredOff:
		return fmt.Sprintf(" because %[1]s did not answer. keepone powered %[1]s off", lost)
	case proof == core.ProofBMCOff:
		return fmt.Sprintf(" because %s lost power", lost)
	case proof == core.ProofWatchdog:
		return fmt.Sprintf(" because %s hung, and its watchdog reset it", lost)
	case o.lost != "":
		return fmt.Sprintf(" because %s did not answer", lost)
	case strings.HasSuffix(o.failure, leaseEnded):
		return fmt.Sprintf(" because %s could not reach the majority of the nodes", e.Node)
	case o.reason != "":
		return " because " + o.reason
	case o.failure != "":
		return " because " + o.failure
	}
	return ""
}

// down reports a service that does not run now. A target that has got this gets another message if the
// service then can't be started, and when the reason changes.
func (p *present) down(service core.ServiceName, o outage, since uint64) note {
	name, limit := p.name(service), reportLimit
	if o.planned != "" && o.failure == "" {
		limit = plannedLimit
	}
	n := note{
		event: o.first.ID, at: o.first.At, clock: p.clock(o.first.Wall), ready: o.first.At.Add(limit), open: true,
		service: service, severity: core.SeverityCritical, reach: core.SeverityCritical, title: name + " is down",
		what: fmt.Sprintf("%s has been down since %s%s.", name, p.clock(o.first.Wall), o.cause(o.last)),
	}
	if o.first.ID <= since && o.blocked.ID > since {
		n.event, n.at, n.ready, n.open = o.blocked.ID, o.blocked.At, o.blocked.At.Add(settleTime), false
		n.title, n.what = name+" is still down", fmt.Sprintf("%s is still down, since %s.", name, p.clock(o.first.Wall))
	}
	n.next = p.help(service, o)
	return n.drill(o.drill)
}

// help says what to do about a service that is down.
func (p *present) help(service core.ServiceName, o outage) string {
	svc := p.Services[service]
	switch fence := p.openFence(svc); {
	case p.Maintenance.On:
		return "It does not start during maintenance mode. When your work allows it: `keepone maintenance off`."
	case svc.Grant != nil && svc.Grant.Phase == core.PhaseStarting:
		return fmt.Sprintf("It is being started on %s. Wait for the next message.", svc.Grant.Node)
	case strings.Contains(svc.Blocked, core.ErrPowerOffLimit.Error()):
		return fmt.Sprintf("Act now: %s. First find out what these nodes have in common: network, storage or power.", svc.Blocked)
	case fence != nil && (svc.Blocked != "" || fence.Note != ""):
		why := svc.Blocked
		if why == "" {
			why = fence.Note
		}
		return fmt.Sprintf("Act now: %[1]s can't be fenced (%[2]s). If it can't be repaired, go to %[1]s and pull its power cord. Only then: `keepone fence confirm %[1]s`.",
			fence.Node, core.Truncate(why, maxPart/2))
	case svc.Blocked != "":
		return fmt.Sprintf("Act now: it can't be started (%s). Fix the cause. It then starts without a command.", core.Truncate(svc.Blocked, maxPart/2))
	case fence != nil:
		return fmt.Sprintf("%s is being fenced. Wait for the next message.", fence.Node)
	case o.failure != "":
		next := "keepone tries again. `keepone history` shows every attempt."
		if strings.HasSuffix(o.cause(o.last), o.failure) { // it is in the message already
			return next
		}
		return fmt.Sprintf("The last attempt failed: %s. %s", core.Truncate(o.failure, maxPart/2), next)
	}
	return "keepone tries to start it. `keepone status` shows what it waits for."
}

func (p *present) openFence(svc core.Service) *core.Fence {
	for i := range p.Fences {
		if f := &p.Fences[i]; f.Open() && svc.Grant != nil && f.BootID == svc.Grant.BootID {
			return f
		}
	}
	return nil
}

// stopped reports that an operator stopped a service.
func (p *present) stopped(e core.Event, by string) note {
	name := p.name(e.Service)
	return note{
		service: e.Service, severity: core.SeverityInfo, reach: core.SeverityInfo, title: name + " was stopped",
		what: fmt.Sprintf("%s was stopped, as requested by %s.", name, by), next: fmt.Sprintf("`keepone service start %s` starts it.", e.Service),
	}
}

// withoutQuorum reports an outage after it has ended.
func (p *present) withoutQuorum(e core.Event) note {
	name := p.name(e.Service)
	return note{
		service: e.Service, node: e.Node, severity: core.SeverityWarning, reach: core.SeverityCritical, title: name + " runs again",
		what: fmt.Sprintf("%s was down for %s because the cluster had no quorum. It runs again on %s.%s", name, lasted(e.Phases.Total()), e.Node, p.ownStart(e)),
		next: "Find out why so many nodes were off or disconnected at the same time.",
	}
}

// silent reports a node that does not answer now, and that held no service.
func (p *present) silent(name core.NodeName, a absence) note {
	what := fmt.Sprintf("%s has not answered since %s (%s).", name, p.clock(a.first.Wall), a.reason)
	if a.state == core.NodeFenced {
		what = fmt.Sprintf("%s has been off since %s.", name, p.clock(a.first.Wall))
	}
	return note{
		event: a.first.ID, at: a.first.At, clock: p.clock(a.first.Wall), ready: a.first.At.Add(reportLimit), node: name,
		severity: core.SeverityWarning, reach: core.SeverityWarning, title: string(name) + " is down",
		what: what, next: strings.TrimSpace(p.running() + " " + p.outlook(name)),
	}
}

// unfenced reports a node without services whose fence failed.
func (p *present) unfenced(name core.NodeName, a absence) note {
	_, why, _ := strings.Cut(a.unfenced.Reason, ": ")
	return note{
		event: a.unfenced.ID, at: a.unfenced.At, clock: p.clock(a.unfenced.Wall), ready: a.unfenced.At.Add(reportLimit), node: name,
		severity: core.SeverityWarning, reach: core.SeverityWarning, title: string(name) + " can't be fenced",
		what: fmt.Sprintf("%s can't be fenced: %s.", name, why),
		next: fmt.Sprintf("%s If %[2]s is certainly off: `keepone fence confirm %[2]s`.", p.running(), name),
	}
}

// back reports that a node answers again.
func (p *present) back(e core.Event, a absence, booted bool) note {
	n := note{node: e.Node, severity: core.SeverityInfo, reach: core.SeverityInfo, title: string(e.Node) + " is back"}
	away := e.At.Sub(a.first.At)
	switch {
	case a.first.ID == e.ID:
		n.title, n.what = string(e.Node)+" has booted", string(e.Node)+" has booted."
		return n
	case booted:
		n.what = fmt.Sprintf("%s is back. It was away for %s from %s, and has booted.", e.Node, lasted(away), p.clock(a.first.Wall))
	default:
		n.what = fmt.Sprintf("%s is back. It did not answer for %s from %s.", e.Node, lasted(away), p.clock(a.first.Wall))
	}
	if a.reported || away >= reportLimit {
		n.reach = core.SeverityWarning
	}
	n.next = strings.TrimSpace(p.running() + " " + p.outlook(""))
	return n
}

// problem reports a problem that the next failover would have. ofLost: its node is lost, which is
// reported already.
func (p *present) problem(e core.Event, ofLost bool) note {
	n := note{service: e.Service, node: e.Node, severity: core.SeverityWarning}
	switch {
	case e.Service == "":
		n.title = fmt.Sprintf("BMC of %s can't be used", e.Node)
		n.what = fmt.Sprintf("%s: %s.", e.Node, e.Reason)
		n.next = fmt.Sprintf("%s If %s hangs now, a failover takes longer or needs you. `keepone fence check` tests it again.", p.running(), e.Node)
	case e.IsNetworkProblem():
		n.severity = core.SeverityCritical
		n.title = fmt.Sprintf("%s has no network", p.name(e.Service))
		n.what = fmt.Sprintf("%s on %s: %s.", p.name(e.Service), e.Node, e.Reason)
		n.next = "Users can't reach it. It moves if another node stays connected. Check cable, switch and bridge."
	case e.Node == "":
		n.severity = core.SeverityCritical
		n.title = fmt.Sprintf("%s has a storage problem", p.name(e.Service))
		n.what = fmt.Sprintf("%s: %s.", p.name(e.Service), e.Reason)
		n.next = "It may hang, and can't start again on any node. Fix the cause: `ceph status` and `ceph df` show it."
	default:
		n.title = fmt.Sprintf("%s can't take %s", e.Node, strings.ToLower(p.name(e.Service)))
		n.what = fmt.Sprintf("%s on %s: %s.", p.name(e.Service), e.Node, e.Reason)
		n.next = p.running() + " `keepone doctor` shows what to do."
	}
	if ofLost {
		n.severity = core.SeverityInfo
	}
	n.reach = n.severity
	return n
}

// since refers to the beginning of a problem.
func (p *present) since(began core.Event) string {
	if began.ID == 0 {
		return ""
	}
	return fmt.Sprintf(" The problem began at %s.", p.clock(began.Wall))
}

func (p *present) resolved(e, began core.Event, ofLost bool) note {
	where, title, service := string(e.Node), fmt.Sprintf("BMC of %s", e.Node), strings.ToLower(p.name(e.Service))
	switch {
	case e.IsNetworkProblem():
		where, title = fmt.Sprintf("%s on %s", p.name(e.Service), e.Node), "network of "+service
	case e.Service != "" && e.Node != "":
		where, title = fmt.Sprintf("%s on %s", p.name(e.Service), e.Node), fmt.Sprintf("%s can take %s", e.Node, service)
	case e.Service != "":
		where, title = p.name(e.Service), "storage of "+service
	}
	return note{
		service: e.Service, node: e.Node, severity: core.SeverityInfo, reach: p.problem(began, ofLost).reach,
		title: "Resolved: " + title, what: fmt.Sprintf("%s: %s.%s", where, e.Reason, p.since(began)), next: "No action needed.",
	}
}

func (p *present) backup(e, began core.Event) note {
	n := note{service: e.Service, severity: core.SeverityWarning, reach: core.SeverityWarning, title: "Backup failed"}
	n.what = fmt.Sprintf("%s: %s.", p.name(e.Service), e.Reason)
	n.next = fmt.Sprintf("%s keepone tries again every 15 minutes. `keepone volume backup list %s` shows the newest backup.", p.running(), e.Service)
	if !e.IsBackupFailure() {
		n.severity, n.title, n.next = core.SeverityInfo, "Resolved: backup", "No action needed."
		n.what += p.since(began)
	}
	return n
}

func (p *present) requested(e core.Event, by string) note {
	text := e.Reason
	if by != "" {
		text += ", requested by " + by
	}
	return note{node: e.Node, severity: core.SeverityInfo, reach: core.SeverityInfo, title: fmt.Sprintf("%s: %s", e.Node, strings.SplitN(e.Reason, ":", 2)[0]), what: fmt.Sprintf("%s: %s.", e.Node, text)}
}

// plain reports an event by its own text.
func (p *present) plain(e core.Event) note {
	n := note{service: e.Service, node: e.Node, severity: core.SeverityInfo, reach: core.SeverityInfo, title: e.Reason, what: e.Reason + "."}
	if e.Service != "" {
		n.what = fmt.Sprintf("%s: %s.", p.name(e.Service), e.Reason)
	}
	switch {
	case e.Kind == core.EventMaintenance && e.Reason == "off":
		n.title, n.what, n.next = "Maintenance mode is off", "Maintenance mode is off. Failover works again.", p.running()
	case e.Kind == core.EventMaintenance:
		n.title, n.what = "Maintenance mode is on", fmt.Sprintf("Maintenance mode is %s.", shortTimes.Replace(e.Reason))
		n.next = "No service is moved or restarted until it ends. `keepone maintenance off` ends it."
	case e.Kind == core.EventMember:
		n.title = fmt.Sprintf("%s %s", e.Node, e.Reason)
		n.what = n.title + "."
	case e.IsRestoreDrill() && !strings.Contains(e.Reason, ": passed"):
		n.severity, n.reach, n.title = core.SeverityWarning, core.SeverityWarning, "Restore drill failed"
		n.next = "The newest backup may be useless. Fix the cause, and repeat the drill."
	}
	return n
}

// Test returns the message of `keepone notify test`.
func Test(cluster string, node core.NodeName, at time.Time) Message {
	return Message{
		Severity: core.SeverityInfo, Title: line(cluster+": test message", maxTitle),
		Text: fmt.Sprintf("This is a test of keepone's notifications, sent by %s at %s. No action needed.", node, at.Local().Format(shortTime)),
	}
}
