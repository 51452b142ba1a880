package sim

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// OpenNebula monitors a host by an agent that it starts over SSH. The agent dies with its host. OpenNebula starts it
// again when the host leaves the state offline, or else after agentTimeout.

const (
	// agentTimeout is MONITORING_INTERVAL_HOST. Each change of the host's record and each start of the front-end
	// begins this time again.
	agentTimeout = 180 * time.Second
	agentStart   = 2 * time.Second // until the login has succeeded or failed
	firstReport  = 3 * time.Second // after that
	// systemPeriod is between the reports of a host's size, which are the only ones that set its state.
	systemPeriod = 600 * time.Second
	// dataPeriod is between the reports of its load.
	dataPeriod = 120 * time.Second
	// vmsPeriod is between the complete lists of a host's VMs.
	vmsPeriod = 180 * time.Second
)

// agentState is the state of a host's agent.
type agentState struct {
	agent     core.BootID   // the boot in which it runs; empty: it was stopped
	heardAt   time.Duration // from when agentTimeout counts
	systemDue time.Duration
	vmsDue    time.Duration
}

func (h *cloudHost) hasAgent() bool { return h.n.power && h.agent == h.n.life }

// monitor receives the reports of the agents, and starts the agents that have been silent for too long.
func (c *cloud) monitor() {
	front := c.front()
	if front.n == nil {
		return
	}
	restarted := front != c.monitoredBy
	c.monitoredBy = front
	for _, h := range c.hosts {
		switch {
		case h.n.witness || h.State == oned.HostOffline:
		case h.hasAgent() && c.reaches(h.n):
			c.receiveReports(h)
		case restarted:
			h.heardAt = c.w.now
		case c.w.now-h.heardAt >= agentTimeout:
			c.startAgent(h)
		}
	}
}

// startAgent starts the agent of a host anew, as `onehost forceupdate` does.
func (c *cloud) startAgent(h *cloudHost) {
	h.heardAt = c.w.now
	front := c.front()
	c.w.at(agentStart, func() {
		switch {
		case c.front() != front || h.State == oned.HostOffline:
		case c.reaches(h.n):
			h.agent = h.n.life
			h.systemDue, h.vmsDue = c.w.now+firstReport, c.w.now+firstReport
		default:
			c.db.MonitoringFails(&h.Host)
		}
	})
}

func (c *cloud) receiveReports(h *cloudHost) {
	h.heardAt = c.w.now
	hasReported := !h.DataAt.Before(time.Unix(0, 0).Add(h.logins))
	if c.w.now >= h.systemDue || (hasReported && c.w.wall().Sub(h.DataAt) >= dataPeriod) {
		h.DataAt = c.w.wall()
	}
	if c.w.now >= h.systemDue {
		h.systemDue = c.w.now + systemPeriod
		h.initByRollback = false
		c.db.ReportedSize(&h.Host)
	}
	if c.w.now >= h.vmsDue && !h.libvirtHangs {
		h.vmsDue = c.w.now + vmsPeriod
		for _, g := range c.vms {
			if c.hostOf(g) == h {
				c.db.Reported(&g.VM, g.runsOn(h.n))
			}
		}
	}
}
