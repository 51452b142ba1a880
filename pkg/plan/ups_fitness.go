package plan

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

const (
	// minShutdownDelay is the time that the last node needs from its command to the UPS until it is off.
	minShutdownDelay = time.Minute
	// weakTimeout is how long a battery may stay below a threshold without gaining charge.
	weakTimeout = time.Hour
)

// UPSFindingKind identifies a finding. It is also the ID for `keepone mute`.
type UPSFindingKind string

func declareUPSKind(id, title, help string) UPSFindingKind {
	status.Declare(status.Kind{ID: id, Title: title, Help: help, Rank: status.RankMinor, AllowsPlannedWork: true})
	return UPSFindingKind(id)
}

func (k UPSFindingKind) kind() *status.Kind { return status.KindOf(string(k)) }

// The kinds of finding.
var (
	UPSUnreadable = declareUPSKind("ups", "A UPS can't be read",
		"Check `upsc NAME`, and restart the driver if its reading is wrong. keepone would miss a power cut")
	UPSUnreachable = declareUPSKind("ups-unreachable", "A node can't reach a UPS",
		"Check routes, firewalls and `LISTEN` in `upsd.conf`, because every node must reach upsd")
	UPSOnNode = declareUPSKind("ups-on-node", "upsd runs on a node",
		"Move upsd to a machine outside the cluster")
	UPSNoCommand = declareUPSKind("ups-command", "A UPS can't be switched off",
		"Try a driver that supports `shutdown.return`, or power one node on by hand after such an outage")
	UPSNoUser = declareUPSKind("ups-user", "A UPS has no user",
		"Add a user. Without one, no node boots if mains power returns before the battery is empty")
	UPSLogin = declareUPSKind("ups-login", "A UPS refuses the login",
		"Correct the user in `upsd.users` or in the cluster document")
	UPSDelay = declareUPSKind("ups-delay", "A UPS switches off too early",
		"Raise `offdelay` in `ups.conf` to at least 60 seconds, and keep `ondelay` greater")
	UPSWeak = declareUPSKind("ups-charge", "A battery does not charge",
		"Check the battery. If the reading is wrong, set `low_below` and `start_above` to 0, and use `low_after`")
	UPSOutletsOff = declareUPSKind("ups-outlets", "The outlets of a UPS are off",
		"Switch the outlets on")
	UPSForcedShutdown = declareUPSKind("ups-fsd", "A UPS is marked for a forced shutdown",
		"Restart upsd, which clears a stale `FSD` flag")
	UPSReplaceBattery = declareUPSKind("ups-battery", "A battery must be replaced",
		"Replace the battery")
	UPSNoThreshold = declareUPSKind("ups-threshold", "A UPS has no threshold for a low battery",
		"Set `low_after`, because the UPS reports no charge or runtime")
	UPSUpsmon = declareUPSKind("ups-upsmon", "upsmon would interfere with a shutdown",
		"Check `HOSTSYNC`, which keepone can't read. Then mute the problem")
	UPSUpsmonOnNode = declareUPSKind("ups-upsmon-on-node", "upsmon runs on a node",
		"Disable upsmon there")
)

// UPSFinding is something that would go wrong in a power outage.
type UPSFinding struct {
	Kind UPSFindingKind `json:"kind"` // such as "ups-login". For "keepone mute KIND"
	UPS  string         `json:"ups"`  // NAME@HOST:PORT. Empty if it is about no single UPS
	// "warning", or "info" for a property of the equipment, a choice, or something that keepone can't verify
	Severity core.Severity `json:"severity"`
	Text     string        `json:"text"`
	Next     string        `json:"next"` // what to do

	parts *status.Finding
}

// newUPSFinding returns a finding about a UPS, or about none if ups is empty.
func newUPSFinding(kind UPSFindingKind, ups string, severity core.Severity, parts status.Finding) UPSFinding {
	parts.Kind, parts.Subject = kind.kind(), status.AboutCluster()
	if severity != core.SeverityWarning {
		parts.Rank = status.RankNotice
	}
	return UPSFinding{Kind: kind, UPS: ups, Severity: severity, Text: parts.Text(), Next: parts.Next(), parts: &parts}
}

// Check returns the finding as a line of `keepone doctor`.
func (f UPSFinding) Check() api.Check {
	if f.Severity == core.SeverityInfo {
		return f.parts.Note("UPS")
	}
	return f.parts.Check("UPS")
}

// UPSFindings returns the findings for the checks of the nodes, the warnings first.
func UPSFindings(spec core.Spec, checks map[core.NodeName]*UPSCheck) []UPSFinding {
	if spec.Power == nil {
		return nil
	}
	var all []UPSFinding
	for _, ups := range spec.Power.UPSes {
		all = append(all, newAssessment(spec, ups, checks).findings()...)
	}
	var withUpsmon []string
	for _, node := range slices.Sorted(maps.Keys(checks)) {
		if checks[node].RunsUpsmon {
			withUpsmon = append(withUpsmon, string(node))
		}
	}
	if len(withUpsmon) > 0 {
		all = append(all, newUPSFinding(UPSUpsmonOnNode, "", core.SeverityWarning, status.Finding{
			Title:  status.Fact("upsmon is running on %s", terminal.Names(withUpsmon, "and")),
			Effect: "At a low battery it shuts its node down in the middle of the cluster's shutdown",
			Steps:  []string{"disable it there: `systemctl mask --now nut-monitor`"},
		}))
	}
	slices.SortStableFunc(all, func(a, b UPSFinding) int {
		return slices.Index(core.Severities, b.Severity) - slices.Index(core.Severities, a.Severity)
	})
	return all
}

// assessment collects the findings about one UPS.
type assessment struct {
	power *core.PowerSpec
	ups   core.UPSSpec
	name  string
	nodes []core.NodeName // that have checked the UPS, sorted
	facts map[core.NodeName]UPSFacts
	own   []netip.Addr // of the nodes
	found []UPSFinding
}

func newAssessment(spec core.Spec, ups core.UPSSpec, checks map[core.NodeName]*UPSCheck) *assessment {
	a := &assessment{power: spec.Power, ups: ups, name: UPSName(ups), facts: map[core.NodeName]UPSFacts{}}
	for _, node := range spec.Nodes {
		a.own = append(a.own, node.Links...)
	}
	for node, check := range checks {
		if facts, has := check.UPSes[a.name]; has {
			a.facts[node] = facts
			a.own = append(a.own, facts.Source)
		}
	}
	a.nodes = slices.Sorted(maps.Keys(a.facts))
	return a
}

func (a *assessment) warn(kind UPSFindingKind, parts status.Finding) {
	a.found = append(a.found, newUPSFinding(kind, a.name, core.SeverityWarning, parts))
}

func (a *assessment) note(kind UPSFindingKind, parts status.Finding) {
	a.found = append(a.found, newUPSFinding(kind, a.name, core.SeverityInfo, parts))
}

// where returns the nodes whose facts match, and the facts of the first one.
func (a *assessment) where(matches func(UPSFacts) bool) (nodes []string, first UPSFacts) {
	for _, node := range a.nodes {
		if matches(a.facts[node]) {
			nodes = append(nodes, string(node))
		}
	}
	if len(nodes) > 0 {
		first = a.facts[core.NodeName(nodes[0])]
	}
	return nodes, first
}

func (a *assessment) findings() []UPSFinding {
	readers, facts := a.where(func(f UPSFacts) bool { return f.Problem == "" })
	failing, failure := a.where(func(f UPSFacts) bool { return f.Problem != "" })
	if len(failing) > 0 && len(readers) == 0 {
		a.warn(UPSUnreadable, status.Finding{
			Title: status.Fact("no node can read the UPS %s", a.name),
			Cause: failure.Problem,
			Steps: []string{"check upsd and its driver: `upsc " + a.name + "`"},
		})
	}
	if len(readers) == 0 {
		return a.found
	}
	if len(failing) > 0 {
		a.warn(UPSUnreachable, status.Finding{
			Title:  status.Fact("%s can't read the UPS %s", terminal.Names(failing, "and"), a.name),
			Effect: "As the leader such a node would miss an outage: " + failure.Problem,
			Steps: []string{
				"check the route, the firewall, and LISTEN in upsd.conf",
				"To test it on that node: `upsc " + a.name + "`",
			},
		})
	}
	a.checkFlags(facts)
	a.checkCharge()
	a.checkThresholds(facts)
	logsIn := a.checkLogin()
	a.checkCutAndReturn(facts)
	a.checkClients(facts, logsIn)
	return a.found
}

func (a *assessment) checkFlags(f UPSFacts) {
	if f.OutletsOff {
		a.warn(UPSOutletsOff, status.Finding{
			Title:  status.Fact("the outlets of the UPS %s are off", a.name),
			Effect: "It protects no node",
			Steps:  []string{"power on the UPS, and check that it is the one that feeds the nodes"},
		})
	}
	if f.ForcedShutdown && f.OnMains {
		a.warn(UPSForcedShutdown, status.Finding{
			Title:  status.Fact("the UPS %s has mains power, but still has the flag FSD of a forced shutdown", a.name),
			Effect: "Each upsmon that connects shuts its machine down",
			Steps:  []string{"restart upsd on its machine, which clears the flag: `systemctl restart nut-server`"},
		})
	}
	if f.ReplaceBattery {
		a.warn(UPSReplaceBattery, status.Finding{
			Title:  status.Fact("the UPS %s needs a new battery", a.name),
			Effect: "It might not last until the cluster has shut down",
			Steps:  []string{"replace the battery"},
		})
	}
}

// checkCharge uses the node that has watched the battery the longest, because a restart of keeponed resets WeakFor.
func (a *assessment) checkCharge() {
	nodes, f := a.where(func(f UPSFacts) bool {
		isEmptyAndIdle := f.Charge == 0 && !f.Charging
		return f.Weakness(a.power) != NotWeak && (f.WeakFor >= weakTimeout || isEmptyAndIdle)
	})
	if len(nodes) == 0 {
		return
	}
	const stops = "The next power cut shuts the cluster down immediately"
	switch f.Weakness(a.power) {
	case WeakCharge:
		effect := fmt.Sprintf("After an outage the start would wait for %d%%", a.power.StartAbove)
		if f.Charge < a.power.LowBelow {
			effect = stops
		}
		a.warn(UPSWeak, status.Finding{
			Title:  status.Fact("the UPS %s stays at %d%% although it has mains power", a.name, f.Charge),
			Effect: effect,
			Steps:  []string{"check the battery. If the UPS reports a wrong charge, set low_below and start_above in [power] to 0, and set low_after"},
		})
	case WeakRuntime:
		a.warn(UPSWeak, status.Finding{
			Title:  status.Fact("the UPS %s has mains power, but less runtime than low_runtime", a.name),
			Effect: stops,
			Steps:  []string{"check the battery and the load, or lower low_runtime in [power]"},
		})
	case WeakFlag:
		a.warn(UPSWeak, status.Finding{
			Title:  status.Fact("the UPS %s reports a low battery although it has mains power", a.name),
			Effect: stops,
			Steps:  []string{"check the battery. If the UPS is wrong, set ignorelb for its driver in ups.conf"},
		})
	case NotWeak:
	}
}

func (a *assessment) checkThresholds(f UPSFacts) {
	const advice = "set low_after in [power] to the time on battery after which the cluster must shut down"
	switch {
	case a.power.LowRuntime > 0 && f.Runtime < 0 && a.power.LowAfter == 0:
		a.warn(UPSNoThreshold, status.Finding{
			Title:  status.Fact("the UPS %s reports no runtime", a.name),
			Effect: "low_runtime has no effect for it",
			Steps:  []string{advice},
		})
	case a.power.LowRuntime > 0 && f.Runtime < 0:
		a.note(UPSNoThreshold, status.Finding{
			Title:  status.Fact("the UPS %s reports no runtime", a.name),
			Effect: "low_runtime has no effect for it",
			Steps:  []string{"remove low_runtime from [power], unless another UPS needs it"},
		})
	case f.Charge < 0 && a.power.LowAfter == 0 && a.power.LowRuntime == 0:
		a.warn(UPSNoThreshold, status.Finding{
			Title:  status.Fact("the UPS %s reports no charge", a.name),
			Effect: "The shutdown would begin only at the UPS's own low-battery threshold, which may be too late",
			Steps:  []string{advice},
		})
	}
}

// checkLogin reports whether all nodes can log in.
func (a *assessment) checkLogin() bool {
	if a.ups.User == "" {
		return false
	}
	nodes, f := a.where(func(f UPSFacts) bool { return f.LoginProblem != "" })
	switch {
	case len(nodes) == 0:
		return true
	case f.LoginRefused:
		a.warn(UPSLogin, status.Finding{
			Title:  status.Fact("the UPS %s refuses the user %s", a.name, a.ups.User),
			Effect: "With a wrong password the last node can't run shutdown.return. Refused: " + terminal.Names(nodes, "and"),
			Steps: []string{
				`compare the user and its password with upsd.users, where it needs the lines "upsmon secondary" and "instcmds = shutdown.return"`,
				"Then: `keepone doctor`",
			},
		})
	default:
		a.warn(UPSLogin, status.Finding{
			Title: status.Fact("%s can't log in to the UPS %s", terminal.Names(nodes, "and"), a.name),
			Cause: f.LoginProblem,
			Steps: []string{"fix the cause", "Then: `keepone doctor`"},
		})
	}
	return false
}

func (a *assessment) checkCutAndReturn(f UPSFacts) {
	const staysOff = "If mains power returns after a shutdown and before the battery is empty, no node boots"
	switch {
	case !f.CanCutAndReturn:
		a.note(UPSNoCommand, status.Finding{
			Title:  status.Fact("the UPS %s does not support the command shutdown.return", a.name),
			Effect: staysOff,
			Steps:  []string{"try another driver of Network UPS Tools. Otherwise power on one node manually after such an outage: it starts the others"},
		})
		return
	case a.ups.User == "":
		a.note(UPSNoUser, status.Finding{
			Title:  status.Fact("the UPS %s has no user, so keepone can't run shutdown.return", a.name),
			Effect: staysOff,
			Steps:  []string{`add a user with the lines "upsmon secondary" and "instcmds = shutdown.return" to upsd.users, and its name and password to [[power.ups]]`},
		})
		return
	}
	needed := int(minShutdownDelay.Seconds())
	if f.ShutdownDelay < 0 {
		a.note(UPSDelay, status.Finding{
			Title:  status.Fact("the UPS %s does not report ups.delay.shutdown", a.name),
			Effect: "It may cut its outlets while the last node shuts down",
			Steps:  []string{fmt.Sprintf("check in the manual of its driver that the delay is at least %d s", needed)},
		})
	} else if f.ShutdownDelay < needed {
		a.warn(UPSDelay, status.Finding{
			Title:  status.Fact("the UPS %s cuts its outlets %d s after shutdown.return", a.name, f.ShutdownDelay),
			Effect: fmt.Sprintf("The last node may need %d s to shut down", needed),
			Steps:  []string{"raise ups.delay.shutdown. With most drivers that is offdelay in ups.conf, and ondelay must be greater"},
		})
	}
	if nodes, _ := a.where(func(f UPSFacts) bool { return f.IsLocal }); len(nodes) > 0 {
		a.note(UPSOnNode, status.Finding{
			Title:  status.Fact("the upsd of the UPS %s runs on %s", a.name, nodes[0]),
			Effect: "Once that node is off, the last node can't run shutdown.return",
			Steps:  []string{"run upsd on a machine that is not a node, such as the router"},
		})
	}
}

// checkClients reports the logins that are not keepone's. upsd reveals neither which upsmon is the primary, nor its HOSTSYNC.
func (a *assessment) checkClients(f UPSFacts, logsIn bool) {
	var foreign []string
	for _, client := range f.Clients {
		if !client.IsValid() {
			foreign = append(foreign, "an unknown address")
		} else if !slices.Contains(a.own, client) {
			foreign = append(foreign, client.String())
		}
	}
	if len(foreign) == 0 {
		return
	}
	slices.Sort(foreign)
	title := status.Fact("a upsmon is logged in to the UPS %s, from %s", a.name, terminal.Names(slices.Compact(foreign), "and"))
	const raise = "set HOSTSYNC in the primary's upsmon.conf to more than the time of `keepone drill power`"
	if logsIn {
		a.note(UPSUpsmon, status.Finding{
			Title:  title,
			Effect: "At a low battery a primary upsmon waits for the nodes only for HOSTSYNC, 15 s by default, and then cuts the power",
			Steps:  []string{raise},
		})
		return
	}
	a.warn(UPSUpsmon, status.Finding{
		Title:  title,
		Effect: "At a low battery a primary upsmon cuts the power without waiting for the nodes, because they can't log in",
		Steps:  []string{`give keepone a user with "upsmon secondary" in upsd.users, and ` + raise},
	})
}

// currentUPSFindings returns the findings from the reports of the nodes. It leaves out a UPS that no node can read,
// because the leader's own reading shows that sooner.
func currentUPSFindings(snapshot api.Snapshot) []UPSFinding {
	checks := map[core.NodeName]*UPSCheck{}
	for node, own := range snapshot.Facts.Own {
		check := OwnUPSCheck.Of(own.Extra)
		// The leader keeps the last report of a node that is gone.
		if check != nil && snapshot.Facts.View.Nodes[node].Report != nil {
			checks[node] = check
		}
	}
	findings := append([]UPSFinding{}, UPSFindings(snapshot.State.Spec, checks)...)
	return slices.DeleteFunc(findings, func(f UPSFinding) bool { return f.Kind == UPSUnreadable })
}

// addUPSFindings adds a problem for each finding.
func addUPSFindings(snapshot api.Snapshot, list *status.Problems) {
	for _, f := range currentUPSFindings(snapshot) {
		list.Add(*f.parts)
	}
}

// printUPSFindings writes the findings of `keepone power status`.
func printUPSFindings(p *terminal.Printer, findings []UPSFinding) {
	if len(findings) > 0 {
		p.Line("")
	}
	for _, f := range findings {
		mark := "-"
		if f.Severity == core.SeverityWarning {
			mark = terminal.Yellow.Paint("!")
		}
		p.Wrap(mark+" ", "  ", f.Text+". "+terminal.Dim.Paint("["+string(f.Kind)+"]"), 2)
		p.Wrap("  → ", "    ", terminal.Sentence(f.Next), 4)
	}
}
