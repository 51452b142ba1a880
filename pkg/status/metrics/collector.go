package metrics

import (
	"slices"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/version"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// Names and labels are a public interface. The help strings are also the table in docs/reference/metrics.md.
var (
	descBuild       = describe("build_info", "Version of keepone on this node. Always 1.", "version", "commit")
	descTolerance   = describe("tolerance", "1 for the current answer to whether the cluster can lose any one machine: yes, no or unknown.", "answer")
	descQuorum      = describe("quorum", "1 if the leader has confirmed its quorum for this scrape.")
	descLeader      = describe("leader", "1 for the leader.", "node")
	descMaintenance = describe("maintenance", "1 in maintenance mode.")
	descNode        = describe("node_state", "1 for the current state, 0 for the others.", "node", "state")
	descHost        = describe("host_state", "1 for the current state of a standalone host, 0 for the others. A host without a guard is \"not watched\" or \"off\".", "host", "state")
	descService     = describe("service_state", "1 for the current state and holder, 0 for the others. The holder is empty in a state without one.", "service", "state", "holder")
	descCondition   = describe("service_condition", "1 for what keepone can say about the service now, 0 for the others: running, paused, may-be-down, down, stopped or not-known.", "service", "condition")
	descEpoch       = describe("service_epoch", "Epoch of the service's latest assignment to a node.", "service")
	descFailovers   = describe("failovers_total", "Failovers that this node has counted, also before a restart of keeponed.", "service")
	descSilence     = describe("heartbeat_silent_seconds", "Time since the last heartbeat. Links count from 1. Missing if there was none.", "node", "link")
	descPowerOffs   = describe("shots_left", "Nodes that may still be powered off automatically within this hour.")
	descFences      = describe("fence_open", "Fences that are not confirmed yet.")
	descBMC         = describe("bmc_ready", "1 if the node's BMC can fence it. Missing if it has none, and until another node has tested it.", "node")
	descStorage     = describe("storage_ready", "1 if the node could run the service now. Missing while it does not report.", "node", "service")
	descNetwork     = describe("service_network", "1 if the node is connected to the service's network. Missing while it does not report.", "node", "service")
	descCache       = describe("cache_working", "1 if the cache of the volume works, 0 if the volume is used without it. Missing if there is none.", "service", "holder")
	descCacheReads  = describe("cache_reads_total", "Reads of the volume since its activation. The label hit is yes if the cache served the read, otherwise no.", "service", "holder", "hit")
	descCacheDirty  = describe("cache_dirty_bytes", "Data in the cache that the image does not have. Always 0.", "service", "holder")
	descProblems    = describe("problems", "Problems that keepone status shows, without muted ones. The severity is critical, warning or info.", "severity")
	descCertificate = describe("certificate_end_timestamp_seconds", "When the node's certificate expires, in Unix time. Missing until the node has reported it.", "node")
	descLease       = describe("lease_seconds", "Time until the lease of a service on this node expires. Negative once it has expired. Only the holder itself exports it, until the service is stopped there.", "service", "holder")
	descProbe       = describe("probe_failing", "1 if the probe fails. The action is restart or warn. Missing while the holder does not report.", "service", "holder", "probe", "action")
)

func describe(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("keepone_"+name, help, labels, nil)
}

var nodeStates = []core.NodeState{core.NodeNew, core.NodeOnline, core.NodeSuspect, core.NodeDown, core.NodeFenced}

// collector exports what `keepone status` shows as metrics.
type collector struct {
	status   func() api.Snapshot
	features []status.Feature
	counters *counters
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		descBuild, descQuorum, descTolerance, descLeader, descMaintenance, descNode, descHost, descService, descCondition, descEpoch, descFailovers, descSilence,
		descPowerOffs, descFences, descBMC, descStorage, descNetwork, descCache, descCacheReads, descCacheDirty, descProbe,
		descProblems, descCertificate, descLease,
	} {
		out <- d
	}
	for _, f := range c.features {
		for _, m := range f.Metrics {
			out <- describe(m.Name, m.Help, m.Labels...)
		}
	}
}

// gauge sends one value.
type gauge func(d *prometheus.Desc, value float64, labels ...string)

// Collect implements prometheus.Collector.
func (c *collector) Collect(out chan<- prometheus.Metric) {
	snapshot := c.status()
	state, st := snapshot.State, status.NewStatus(snapshot, c.features)
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
	gauge(descBuild, 1, version.Version, version.Commit)
	gauge(descQuorum, status.Number(st.Quorum))
	gauge(descMaintenance, status.Number(st.Maintenance != nil))
	gauge(descFences, float64(openFences(state)))
	gauge(descPowerOffs, float64(max(0, state.Spec.PowerOffLimit()-len(state.RecentlyPoweredOff(snapshot.Facts.Now)))))
	for _, answer := range []status.ToleranceAnswer{status.ToleranceYes, status.ToleranceNo, status.ToleranceUnknown} {
		gauge(descTolerance, status.Number(st.Tolerance.Answer == answer), string(answer))
	}
	for _, severity := range core.Severities {
		gauge(descProblems, float64(countProblems(st.Problems, severity)), string(severity))
	}
	for name, own := range snapshot.Facts.Own {
		if ends := own.Certificate.Node; !ends.IsZero() && state.Spec.Node(name) != nil {
			gauge(descCertificate, float64(ends.Unix()), string(name))
		}
	}
	for name, here := range snapshot.Facts.Guarded {
		if g := state.Services[name].Grant; g != nil && g.Node == snapshot.Facts.Self && !here.Stopped { // a guard also remembers old grants
			gauge(descLease, here.Lease.Seconds(), string(name), string(snapshot.Facts.Self))
		}
	}
	for _, n := range st.Nodes {
		gauge(descLeader, status.Number(n.Name == st.Leader), n.Name)
		collectNode(n, gauge)
	}
	for _, h := range st.Hosts {
		for _, state := range status.HostStates {
			gauge(descHost, status.Number(h.State == state), h.Name, state)
		}
	}
	for _, s := range st.Services {
		collectServiceStates(s, candidates(state.Spec, core.ServiceName(s.Name)), gauge)
		collectService(s, gauge)
		for _, condition := range status.ServiceConditions {
			gauge(descCondition, status.Number(s.Condition == condition), s.Name, string(condition))
		}
		if cache := s.Cache; cache != nil {
			for hit, reads := range map[string]uint64{"yes": cache.Hits, "no": cache.Misses} {
				out <- prometheus.MustNewConstMetric(descCacheReads, prometheus.CounterValue, float64(reads), s.Name, s.Holder, hit)
			}
		}
	}
	collectProbes(snapshot, gauge)
	for _, f := range c.features {
		for _, m := range f.Metrics {
			d := describe(m.Name, m.Help, m.Labels...)
			m.Collect(snapshot, st, func(value float64, labels ...string) { gauge(d, value, labels...) })
		}
	}
	for name, count := range c.counters.failovers(state) {
		out <- prometheus.MustNewConstMetric(descFailovers, prometheus.CounterValue, float64(count), string(name))
	}
}

func collectNode(n status.Node, gauge gauge) {
	for _, state := range nodeStates {
		gauge(descNode, status.Number(n.State == string(state)), n.Name, string(state))
	}
	for i, link := range n.Links {
		if link.Silent >= 0 {
			gauge(descSilence, link.Silent, n.Name, strconv.Itoa(i+1))
		}
	}
	if n.BMC != "none" && n.BMC != "not tried" {
		gauge(descBMC, status.Number(n.BMC == "ready"), n.Name)
	}
	for _, s := range n.Storage {
		gauge(descStorage, status.Number(s.Ready), n.Name, s.Service)
	}
	for _, u := range n.Uplinks {
		gauge(descNetwork, status.Number(u.Connected), n.Name, u.Service)
	}
}

func collectService(s status.Service, gauge gauge) {
	gauge(descEpoch, float64(s.Epoch), s.Name)
	if s.Cache != nil {
		gauge(descCache, status.Number(s.Cache.State == status.CacheWorking), s.Name, s.Holder)
		gauge(descCacheDirty, float64(s.Cache.Dirty), s.Name, s.Holder)
	}
}

// collectProbes sends one value for each probe of a running service whose holder sends reports.
func collectProbes(snapshot api.Snapshot, gauge gauge) {
	for _, svc := range snapshot.State.Spec.Services {
		g := snapshot.State.Services[svc.Name].Grant
		if g == nil || g.Phase != core.PhaseRunning || snapshot.Facts.View.Nodes[g.Node].Report == nil {
			continue
		}
		failing := snapshot.Facts.Failing[g.Node][svc.Name]
		sent := map[[2]string]bool{} // two probes may have the same labels
		for _, p := range svc.Probes {
			action := "restart"
			if p.WarnOnly() {
				action = core.ActionWarn
			}
			if series := [2]string{p.Label(), action}; !sent[series] {
				sent[series] = true
				fails := slices.ContainsFunc(failing, func(f core.FailedProbe) bool { return f.Probe == p.Label() && f.WarnOnly == p.WarnOnly() })
				gauge(descProbe, status.Number(fails), string(svc.Name), string(g.Node), p.Label(), action)
			}
		}
	}
}

func countProblems(problems []status.Problem, severity core.Severity) int {
	count := 0
	for _, p := range problems {
		if p.Severity == severity && !p.Muted {
			count++
		}
	}
	return count
}

func openFences(state core.State) int {
	open := 0
	for _, f := range state.Fences {
		if f.Open() {
			open++
		}
	}
	return open
}

// A service has a holder in some states, and none in others. It can wait in both cases.
var (
	statesWithHolder = []string{
		status.StateRunning, status.StateStarting, status.StatePromoted, status.StateFailed, status.StateStopping,
		status.StateContained, status.StateFencing, status.StateLost, status.StateWaiting,
	}
	statesWithoutHolder = []string{status.StateStopped, status.StateBlocked, status.StateWaiting}
)

// collectServiceStates sends a value for each state and each node that may run the service, and for each state
// without a holder. That way a failover does not end any series.
func collectServiceStates(s status.Service, candidates []string, gauge gauge) {
	sent := false
	send := func(state, holder string) {
		now := s.State == state && s.Holder == holder
		sent = sent || now
		gauge(descService, status.Number(now), s.Name, state, holder)
	}
	for _, node := range candidates {
		for _, state := range statesWithHolder {
			send(state, node)
		}
	}
	for _, state := range statesWithoutHolder {
		send(state, "")
	}
	if !sent { // the document no longer allows the service on its holder
		send(s.State, s.Holder)
	}
}

// candidates returns the nodes that may run the service according to the cluster document.
func candidates(spec core.Spec, service core.ServiceName) []string {
	var names []string
	for _, n := range spec.Nodes {
		if spec.MayHold(n.Name, service) {
			names = append(names, string(n.Name))
		}
	}
	return names
}
