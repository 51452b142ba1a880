package setup

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
)

// This file finds the hosts that OpenNebula should monitor and does not.

const (
	// monitoringEvery is the interval between two readings of OpenNebula's hosts, and monitoringTimeout limits one reading.
	monitoringEvery   = 30 * time.Second
	monitoringTimeout = 20 * time.Second
	// unmonitoredAfter is how long a host must be without monitoring before that is a problem. OpenNebula needs some
	// seconds for a host that was just added or enabled.
	unmonitoredAfter = time.Minute
	// bootGrace is how long a host may be without monitoring after its boot. By itself, OpenNebula starts the host's
	// agent again after 3 minutes (MONITORING_INTERVAL_HOST).
	bootGrace = 5 * time.Minute
	// defaultDataPeriod is how often a host sends its data, unless MONITOR_HOST in monitord.conf says otherwise.
	defaultDataPeriod = 2 * time.Minute
	// maxNamedHosts limits the report of the node.
	maxNamedHosts = 4
)

// hostMonitoring is what is known about the monitoring of one host.
type hostMonitoring struct {
	oned.Host
	// exempt says why the host need not be monitored now, such as "it is drained". Empty: it must be monitored.
	exempt string
	// fault says why the host does not count as monitored, such as "is in state error". Empty: it is monitored.
	fault string
}

// These exemptions expire automatically, so they do not show that a fault is over.
const (
	justBooted  = "it has just booted"
	justStarted = "OpenNebula has just started or continued"
)

const noHeartbeats = "it sends no heartbeats"

// readMonitoring returns the monitoring of each host of a front-end on this node.
func (s *Server) readMonitoring(ctx context.Context, service core.ServiceName) ([]hostMonitoring, error) {
	client, err := s.Client(service)
	if err != nil {
		return nil, err
	}
	hosts, err := client.Hosts(ctx)
	if err != nil || len(hosts) == 0 {
		return nil, err
	}
	heard, err := client.HostsHeard(ctx)
	if err != nil {
		return nil, err
	}
	view, err := s.LeaderView(ctx)
	if err != nil {
		return nil, err
	}
	state, now := s.Cluster.State(), s.Cluster.Now()
	running := uninterruptedFor(&state, service, now)
	period := sync.OnceValue(func() time.Duration { return s.dataPeriod(ctx, service) })
	var all []hostMonitoring
	for _, host := range hosts {
		m := hostMonitoring{Host: host, exempt: exemptFromMonitoring(&state, view, now, host)}
		silent := clock.Since(ctx, heard[host.ID])
		switch {
		case host.State != oned.HostMonitored:
			m.fault = "is in state " + host.State.String()
		case len(heard) == 0: // OpenNebula is configured to store no data
		case silent > staleAfter(defaultDataPeriod) && silent > staleAfter(period()):
			m.fault = "sends no monitoring data, although its state is on"
			if m.exempt == "" && running < staleAfter(period()) { // it has stored none while it was down or paused
				m.exempt = justStarted
			}
		}
		all = append(all, m)
	}
	return all, nil
}

// uninterruptedFor returns the time since a service has started, or has continued after a pause.
func uninterruptedFor(state *core.State, service core.ServiceName, now core.Time) time.Duration {
	grant := state.Services[service].Grant
	if grant == nil {
		return 0
	}
	since := grant.Since
	for _, e := range state.History {
		if e.Kind == core.EventOutage && e.Service == service {
			since = max(since, e.At)
		}
	}
	return now.Sub(since)
}

// staleAfter returns the age at which a host's data shows that its agent does not run. One message may get lost.
func staleAfter(period time.Duration) time.Duration { return 2*period + time.Minute }

// exemptFromMonitoring returns why a host need not be monitored now, or "". Each of these reasons was requested by an
// operator, is reported elsewhere, or expires automatically.
func exemptFromMonitoring(state *core.State, view core.View, now core.Time, host oned.Host) string {
	name, _ := state.Spec.MachineOf(host.Name)
	node, isNode := state.Nodes[name]
	guard, hasGuard := hoststate.GuardOf(state, name)
	booted := max(state.Machines[name].Booted, guard.Booted)
	switch {
	case isNode && view.Nodes[name].Live != core.LiveOnline, hasGuard && view.Hosts[name].Live != core.LiveOnline:
		return noHeartbeats
	case host.State == oned.HostDisabled, host.State == oned.HostOffline:
		return "it is " + host.State.String() + " in OpenNebula"
	case node.Standby:
		return "it is drained"
	case booted != 0 && now.Sub(booted) < bootGrace:
		return justBooted
	}
	return ""
}

// readDataPeriod prints the lines of monitord.conf that can set the period. A container returns little output.
var readDataPeriod = []string{"grep", "-i", "^[^#]*MONITOR_HOST", oned.MonitorConf}

var dataPeriodSetting = regexp.MustCompile(`(?i)\bMONITOR_HOST\s*=\s*"?(\d{1,6})\b`)

// dataPeriod returns how often the hosts of a front-end send their data.
func (s *Server) dataPeriod(ctx context.Context, service core.ServiceName) time.Duration {
	_, lines, _ := s.ExecIn(service)(ctx, readDataPeriod) // without the setting the default applies
	found := dataPeriodSetting.FindStringSubmatch(lines)
	if found == nil {
		return defaultDataPeriod
	}
	seconds, _ := strconv.Atoi(found[1]) // it has at most six digits
	return time.Duration(seconds) * time.Second
}

// monitoringWatch remembers the hosts that are not monitored, for each front-end on this node. The zero value is ready
// for use.
type monitoringWatch struct {
	mu    sync.Mutex
	since map[core.ServiceName]map[int]time.Time // by the ID of the host
	found map[core.ServiceName]opennebula.Unmonitored
}

// update records a new reading. It returns the hosts whose fault has lasted for unmonitoredAfter, and whether the result is
// final. The result is not final while a fault is more recent, or has an exemption that will expire.
func (w *monitoringWatch) update(service core.ServiceName, hosts []hostMonitoring, now time.Time) (found opennebula.Unmonitored, final bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.since == nil {
		w.since, w.found = map[core.ServiceName]map[int]time.Time{}, map[core.ServiceName]opennebula.Unmonitored{}
	}
	since, waits := map[int]time.Time{}, false
	for _, host := range hosts {
		if host.fault != "" && (host.exempt == justBooted || host.exempt == justStarted) {
			waits = true
		}
		if host.fault == "" {
			found.Monitored++
		}
		if host.fault == "" || host.exempt != "" {
			continue
		}
		began, known := w.since[service][host.ID]
		if !known {
			began = now
		}
		since[host.ID] = began
		if now.Sub(began) < unmonitoredAfter {
			continue
		}
		found.Count++
		name := core.Truncate(host.Name, access.MaxHostName)
		if found.Count == 1 {
			found.Reason = fmt.Sprintf("%s %s", name, host.fault)
		}
		if found.Count <= maxNamedHosts {
			found.Hosts = append(found.Hosts, name)
		}
	}
	w.since[service] = since
	delete(w.found, service)
	if found.Count > 0 {
		w.found[service] = found
	}
	return found, found.Count == len(since) && !waits
}

// hasLasted reports whether the host's fault was first seen at least unmonitoredAfter ago.
func (w *monitoringWatch) hasLasted(service core.ServiceName, host int, now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	began, known := w.since[service][host]
	return known && now.Sub(began) >= unmonitoredAfter
}

// keepOnly drops the front-ends for which keep is false.
func (w *monitoringWatch) keepOnly(keep func(core.ServiceName) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for service := range w.since {
		if !keep(service) {
			delete(w.since, service)
			delete(w.found, service)
		}
	}
}

// unmonitored returns the newest result for each front-end that has unmonitored hosts.
func (w *monitoringWatch) unmonitored() map[core.ServiceName]opennebula.Unmonitored {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.found)
}

// watchMonitoring reads the hosts of each front-end that runs on this node and has been set up, until ctx is canceled.
func (s *Server) watchMonitoring(ctx context.Context) {
	for clock.Pause(ctx, monitoringEvery) == nil {
		state, holders := s.Cluster.State(), s.RunningFrontEnds()
		watched := func(service core.ServiceName) bool {
			_, isSetUp := opennebula.Setups.Get(&state, string(service))
			return isSetUp && holders[service] == s.Node
		}
		s.monitoring.keepOnly(watched)
		for _, service := range state.ServiceNames() {
			if watched(service) {
				s.updateMonitoring(ctx, service)
			}
		}
	}
}

// updateMonitoring takes one reading. After an error the last result stays, because the probes already report an oned that
// does not respond.
func (s *Server) updateMonitoring(ctx context.Context, service core.ServiceName) {
	reading, cancel := clock.WithTimeout(ctx, monitoringTimeout)
	defer cancel()
	hosts, err := s.readMonitoring(reading, service)
	if err != nil {
		s.Log.Debug("read the monitoring of OpenNebula's hosts", "service", string(service), "err", err)
		return
	}
	found, final := s.monitoring.update(service, hosts, clock.Now(ctx))
	switch {
	case found.Count > 0:
		s.recordFault(ctx, service, monitoringFault, found.Headline()+". "+opennebula.UnmonitoredMeans, found.Steps(string(service))...)
	case final: // a new holder must not end a fault that it has only just begun to watch
		s.recordFault(ctx, service, monitoringFault, "")
	}
}
