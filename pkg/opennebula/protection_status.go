package opennebula

import (
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// Protections is the protection of the VMs of each front-end for which keepone restarts them, or should. Missing if there is none.
const Protections api.Field[[]ProtectionSummary] = "protection"

// OwnProtection contains the newest reading of each front-end, as its holder reports it.
const OwnProtection api.Field[map[core.ServiceName]ProtectionReading] = "Protection"

// ProtectionReading is a summary with the facts that show whether it is still current.
type ProtectionReading struct {
	Summary ProtectionSummary
	At      core.Time // when the reading began
	Basis   string    // ProtectionBasis at that time
	// These are as in ProtectionReport.
	ViewBasis string  `json:",omitempty"`
	Lacking   Lacking `json:",omitzero"`
}

// Reading returns the report without its lists.
func (r ProtectionReport) Reading() ProtectionReading {
	return ProtectionReading{Summary: r.Summary, At: r.At, Basis: r.Basis, ViewBasis: r.ViewBasis, Lacking: r.Lacking}
}

// WhyOutdated returns why the verdicts of a reading may not hold any more, or "".
func (r ProtectionReading) WhyOutdated(snapshot api.Snapshot) string {
	service := core.ServiceName(r.Summary.Service)
	if why := whyUnreadable(snapshot, service); why != "" {
		return why
	}
	hasOtherView := r.ViewBasis != "" && r.ViewBasis != ViewBasis(snapshot, service)
	if age := snapshot.Facts.Now.Sub(r.At); age > maxProtectionAge {
		return "the last check was " + terminal.Duration(age.Seconds()) + " ago"
	}
	if r.Basis != ProtectionBasis(&snapshot.State, service) || hasOtherView {
		return "the cluster has changed since the last check"
	}
	return ""
}

func whyUnreadable(snapshot api.Snapshot, service core.ServiceName) string {
	grant := snapshot.State.Services[service].Grant
	switch {
	case !snapshot.Facts.Quorum:
		return "the cluster has no quorum"
	case grant == nil || grant.Phase != core.PhaseRunning:
		return "the front-end is not running"
	}
	return ""
}

// maxProtectionAge allows for a slow reading at both ends of the interval.
const maxProtectionAge = ProtectionInterval + 2*ProtectionTimeout

// ProtectionBasis returns a digest of the parts of State on which the protection of a front-end's VMs depends.
func ProtectionBasis(s *core.State, service core.ServiceName) string {
	digest := fnv.New64a()
	fmt.Fprintln(digest, s.Maintenance.On, s.Document.Version)
	if s.Services[service].TurnedBack.Pending() {
		fmt.Fprintln(digest, "turned back")
	}
	if g := s.Services[service].Grant; g != nil {
		fmt.Fprintln(digest, g.Epoch, g.Run)
	}
	for _, name := range s.NodeNames() {
		node := s.Nodes[name]
		fmt.Fprintln(digest, name, node.State, node.Standby, node.BootID)
	}
	for _, name := range []core.TableName{Setups.Name, Guards.Name, Losses.Name, CephAddresses.Name, StorageFences.Name, UnconfirmedVMs.Name} {
		rows := s.Rows(name)
		for _, key := range slices.Sorted(maps.Keys(rows)) {
			fmt.Fprintln(digest, name, key, rows[key].Version)
		}
	}
	return fmt.Sprintf("%x", digest.Sum64())
}

// ViewBasis returns a digest of the leader's observations on which the protection of a front-end's VMs depends.
func ViewBasis(snapshot api.Snapshot, service core.ServiceName) string {
	s, view := &snapshot.State, snapshot.Facts.View
	digest := fnv.New64a()
	fmt.Fprintln(digest, view.Voters)
	var newest api.CephOutlook
	for _, name := range s.NodeNames() {
		node := view.Nodes[name]
		fmt.Fprintln(digest, name, node.Live == core.LiveOnline, node.Daemon, view.UplinkOf(name, service).Problem == "")
		if node.Report != nil {
			fmt.Fprintln(digest, node.Report.Ready[service].OK, node.Report.Ready[service].MayCutOff())
		}
		if outlook := snapshot.Facts.Own[name].Ceph; outlook != nil && outlook.Problem == "" && outlook.At > newest.At {
			newest = *outlook
		}
	}
	for _, machine := range s.Spec.Machines() {
		problem, isTested := s.BMCProblem(view, machine.Name)
		fmt.Fprintln(digest, problem == "", isTested, view.Hosts[machine.Name].Live == core.LiveOnline, newest.Recoveries[machine.Name].Never == "")
	}
	return fmt.Sprintf("%x", digest.Sum64())
}

// SumOfProtection returns the protection of the VMs of all front-ends. It returns false unless each one has a current verdict.
func SumOfProtection(s status.Status) (ProtectionCounts, bool) {
	var sum ProtectionCounts
	all := Protections.Of(s.Extra)
	for _, summary := range all {
		if summary.Unknown != "" {
			return sum, false
		}
		sum.Protected += summary.VMs.Protected
		sum.BMCOnly += summary.VMs.BMCOnly
		sum.StorageOnly += summary.VMs.StorageOnly
		sum.Unprotected += summary.VMs.Unprotected
		sum.Unknown += summary.VMs.Unknown
		sum.Excluded += summary.VMs.Excluded
	}
	return sum, len(all) > 0
}

// ProtectionStatus is the part of a status about the protection of VMs. It is separate from Status, so that its line
// does not push the lines about a lost host off a small screen.
var ProtectionStatus = status.Feature{
	Fields: []status.Member{Protections}, Describe: describeProtection, Print: printProtection, Metrics: protectionMetrics,
	Tolerance: addTolerance, Problems: protectionProblems,
}

func describeProtection(snapshot api.Snapshot, s *status.Status) {
	var all []ProtectionSummary
	for _, service := range snapshot.State.ServiceNames() {
		_, restarts := Restarts(&snapshot.State, service)
		if !restarts && !NeedsSetup(&snapshot.State, service) {
			continue
		}
		if summary := currentProtection(snapshot, service); restarts || summary.VMs.Wanted() > 0 {
			all = append(all, summary)
		}
	}
	Protections.Set(&s.Extra, all)
}

// currentProtection returns the holder's summary, unless that may be out of date.
func currentProtection(snapshot api.Snapshot, service core.ServiceName) ProtectionSummary {
	if why := whyUnreadable(snapshot, service); why != "" {
		return UnknownProtection(service, why)
	}
	holder := snapshot.State.Services[service].Grant.Node
	reading, isReported := OwnProtection.Of(snapshot.Facts.Own[holder].Extra)[service]
	if !isReported {
		return UnknownProtection(service, "it has not been checked yet")
	}
	reading.Summary.Service = string(service)
	if why := reading.WhyOutdated(snapshot); why != "" {
		return UnknownProtection(service, why)
	}
	reading.Summary.Age = status.Seconds(max(snapshot.Facts.Now.Sub(reading.At), 0))
	reading.Summary.lacking = reading.Lacking
	return reading.Summary
}

func printProtection(p *terminal.Printer, s status.Status) {
	all := Protections.Of(s.Extra)
	for _, summary := range all {
		if summary.Unknown == "" && summary.VMs.Wanted() == 0 {
			continue
		}
		text := summary.line(len(all) > 1)
		if summary.VMs.Protected < summary.VMs.Wanted() {
			text += " See `keepone vm list`."
		}
		p.Wrap("", "  ", text, 2)
	}
}

// line returns Text, after the name of the service if there are several.
func (s ProtectionSummary) line(withService bool) string {
	if withService {
		return s.Service + ": " + s.Text()
	}
	return s.Text()
}

// Text returns sentences such as "23 of 25 VMs are protected. The cluster can't afford to lose n2."
func (s ProtectionSummary) Text() string {
	wanted := s.VMs.Wanted()
	if s.Unknown != "" {
		return terminal.WithFullStop("VM protection is unknown: " + s.Unknown)
	}
	if wanted == 0 {
		return "No running VM needs protection."
	}
	parts := []string{fmt.Sprintf("%d of %d %s protected", s.VMs.Protected, wanted, phrase.Plural(wanted, "VM is", "VMs are"))}
	if s.VMs.BMCOnly > 0 {
		parts = append(parts, fmt.Sprintf("%d only while the host's BMC responds", s.VMs.BMCOnly))
	}
	if s.VMs.StorageOnly > 0 {
		parts = append(parts, fmt.Sprintf("%d only by the storage fence", s.VMs.StorageOnly))
	}
	if s.VMs.Unknown > 0 {
		parts = append(parts, fmt.Sprintf("%d unknown", s.VMs.Unknown))
	}
	text := strings.Join(parts, ", ") + "."
	switch {
	case s.CriticalHosts > len(s.CriticalNames):
		return fmt.Sprintf("%s The cluster can't afford to lose any of %d hosts.", text, s.CriticalHosts)
	case s.CriticalHosts > 0:
		return fmt.Sprintf("%s The cluster can't afford to lose %s.", text, terminal.Names(s.CriticalNames, "or"))
	}
	return text
}

var protectionMetrics = []status.Metric{
	{
		Name: "protection_known", Labels: []string{"service"},
		Help: "1 if the protection of the VMs is known. Otherwise the other metrics about protection are missing.",
		Collect: func(_ api.Snapshot, s status.Status, gauge status.Gauge) {
			for _, summary := range Protections.Of(s.Extra) {
				gauge(status.Number(summary.Unknown == ""), summary.Service)
			}
		},
	},
	{
		Name: "protection_vms", Labels: []string{"service", "protection"},
		Help: "Running VMs by their protection: protected, bmc-only, storage-only, unprotected, unknown or excluded.",
		Collect: collectKnown(func(s ProtectionSummary, gauge status.Gauge) {
			gauge(float64(s.VMs.Protected), s.Service, string(ProtectionFull))
			gauge(float64(s.VMs.BMCOnly), s.Service, string(ProtectionBMCOnly))
			gauge(float64(s.VMs.StorageOnly), s.Service, string(ProtectionStorageOnly))
			gauge(float64(s.VMs.Unprotected), s.Service, string(ProtectionNone))
			gauge(float64(s.VMs.Unknown), s.Service, string(ProtectionUnknown))
			gauge(float64(s.VMs.Excluded), s.Service, string(ProtectionExcluded))
		}),
	},
	{
		Name: "protection_vms_at_risk", Labels: []string{"service"},
		Help:    "VMs that are unprotected or whose storage fence is broken, unless planned work or a lost host is the cause.",
		Collect: collectKnown(func(s ProtectionSummary, gauge status.Gauge) { gauge(float64(s.AtRisk), s.Service) }),
	},
	{
		Name: "protection_critical_hosts", Labels: []string{"service"},
		Help:    "Hosts whose loss would stop the front-end, or leave VMs down that are not tied to their host.",
		Collect: collectKnown(func(s ProtectionSummary, gauge status.Gauge) { gauge(float64(s.CriticalHosts), s.Service) }),
	},
}

// collectKnown returns a collector that skips the front-ends without a current result.
func collectKnown(collect func(ProtectionSummary, status.Gauge)) func(api.Snapshot, status.Status, status.Gauge) {
	return func(_ api.Snapshot, s status.Status, gauge status.Gauge) {
		for _, summary := range Protections.Of(s.Extra) {
			if summary.Unknown == "" {
				collect(summary, gauge)
			}
		}
	}
}
