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
	dataAt    time.Time     // of its newest monitoring data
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
		case h.n.witness || h.state == oned.HostOffline:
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
		case c.front() != front || h.state == oned.HostOffline:
		case c.reaches(h.n):
			h.agent = h.n.life
			h.systemDue, h.vmsDue = c.w.now+firstReport, c.w.now+firstReport
		default:
			c.monitoringFails(h)
		}
	})
}

func (c *cloud) monitoringFails(h *cloudHost) {
	if h.state != oned.HostDisabled {
		c.setState(h, oned.HostError)
	}
	for _, g := range c.vms {
		if c.hostOf(g) == h && g.d.LCM == oned.LCMRunning {
			g.set(oned.LCMUnknown)
		}
	}
}

func (c *cloud) receiveReports(h *cloudHost) {
	h.heardAt = c.w.now
	hasReported := !h.dataAt.Before(time.Unix(0, 0).Add(h.logins))
	if c.w.now >= h.systemDue || (hasReported && c.w.wall().Sub(h.dataAt) >= dataPeriod) {
		h.dataAt = c.w.wall()
	}
	if c.w.now >= h.systemDue {
		h.systemDue = c.w.now + systemPeriod
		h.noCapacity, h.initByRollback = false, false
		if h.state != oned.HostDisabled {
			c.setState(h, oned.HostMonitored)
		}
	}
	if c.w.now >= h.vmsDue && !h.libvirtHangs {
		h.vmsDue = c.w.now + vmsPeriod
		for _, g := range c.vms {
			if c.hostOf(g) == h {
				c.reported(g, g.runsOn(h.n))
			}
		}
	}
}

// setHost carries out one.host.status.
func (c *cloud) setHost(h *cloudHost, status oned.HostStatus) {
	was := h.state
	h.heardAt = c.w.now
	switch {
	case status == oned.OfflineHost:
		h.agent, h.noCapacity = "", true
		c.setState(h, oned.HostOffline)
		return
	case status == oned.DisableHost:
		c.setState(h, oned.HostDisabled)
	case was == oned.HostDisabled && !h.noCapacity:
		c.setState(h, oned.HostMonitored) // whether an agent runs or not
	default:
		c.setState(h, oned.HostInit)
	}
	if was == oned.HostOffline {
		c.startAgent(h)
	}
}

func (c *cloud) setState(h *cloudHost, state oned.HostState) {
	if h.state != state {
		h.state = state
		c.w.note(eventCloud, "host %s is %s", h.n.name, state)
	}
}

// mark carries out one.host.update.
func (c *cloud) mark(h *cloudHost, name, value string) {
	if name == markLost && value == "" && h.hasMark(markLost) {
		c.checkHostIsBack(h)
	}
	h.marks[name] = value
	h.heardAt = c.w.now
}
