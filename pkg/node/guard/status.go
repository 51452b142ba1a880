package guard

import (
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/version"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Status is what the guard knows. `keepone status` shows it when the daemon does not respond.
type Status struct {
	Version     string          `json:"version"` // with the commit, see version.Build
	Node        core.NodeName   `json:"node"`
	BootID      core.BootID     `json:"instance"`
	Daemon      bool            `json:"daemon"`      // it is healthy
	Term        uint64          `json:"term"`        // highest Raft term seen
	AckAge      time.Duration   `json:"ackAge"`      // since the last acknowledgement. -1: there was none
	Leader      core.NodeName   `json:"leader"`      // that sent it
	Maintenance time.Duration   `json:"maintenance"` // time left of maintenance mode
	Watchdog    WatchdogStatus  `json:"watchdog"`
	Services    []ServiceStatus `json:"services"`
	Warnings    []string        `json:"warnings"` // what the guard can't do
}

// WatchdogStatus reports whether the watchdog resets the node if its guard hangs or can't contain a service.
type WatchdogStatus struct {
	Device      string        `json:"device"` // empty if none is configured
	Armed       bool          `json:"armed"`
	Timeout     time.Duration `json:"timeout"` // that the device really uses
	Reason      string        `json:"reason"`  // why it is not armed
	CausedReset bool          `json:"bitten"`  // it caused the last reset of the node
}

// ServiceStatus is one service that has a record on the node.
type ServiceStatus struct {
	Service core.ServiceName `json:"service"`
	Epoch   core.Epoch       `json:"epoch"`
	Run     int              `json:"attempt"`
	State   string           `json:"state"` // running, contained, stuck, paused
	Lease   time.Duration    `json:"lease"` // time left of it. Negative: since it expired
	Reasons []string         `json:"reasons"`
}

func (g *Guard) status(now boottime.Time) Status {
	st := Status{
		Version: version.Build(), Node: g.conf.Node, BootID: g.BootID, Daemon: g.daemonHealthy(now),
		Term: g.leases.Term(), AckAge: -1, Leader: g.lastAck.from,
		Maintenance: max(0, g.leases.maintenance.Sub(now)), Watchdog: g.watchdogStatus(),
	}
	if g.lastAck.from != "" {
		st.AckAge = now.Sub(g.lastAck.at)
	}
	for _, svc := range g.services.all {
		if svc.vacated {
			continue
		}
		st.Services = append(st.Services, ServiceStatus{
			Service: svc.record.Service, Epoch: svc.record.Epoch, Run: svc.record.Run, State: svc.state.String(),
			Lease: g.leases.Deadline(svc.id()).Sub(now), Reasons: svc.reasons,
		})
	}
	slices.SortFunc(st.Services, func(a, b ServiceStatus) int { return strings.Compare(string(a.Service), string(b.Service)) })
	for what := range g.problems.open {
		st.Warnings = append(st.Warnings, "can't "+what)
	}
	slices.Sort(st.Warnings)
	return st
}
