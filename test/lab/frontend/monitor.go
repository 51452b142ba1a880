package main

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// As in OpenNebula, an agent on each host reports to the front-end. The agent ends with its host. It is started
// for a new host, for one that leaves the state OFFLINE, and after a long silence, but not when a disabled host is
// enabled or when the front-end starts.
const (
	// systemInterval is between two messages with a host's configuration. Only they end the states INIT and ERROR.
	// An agent sends one at its start, and OpenNebula's then every 10 minutes.
	systemInterval = 8 * monitorInterval
	// hostSilence is the time without a report after which the agent is started again, unless the host's template has
	// LAB_SILENCE. If that fails, the host is in ERROR. OpenNebula waits for 3 minutes.
	hostSilence = 2 * monitorInterval
	// noticeDelay is the time until a running agent gets a guest that has ended set to POWEROFF, unless the
	// guest's template has LAB_NOTICE. OpenNebula needs 15 to 30 seconds.
	noticeDelay = 3 * monitorInterval
)

// monitoring is what the front-end knows about the agent of a host. A new front-end starts without it.
type monitoring struct {
	quietSince time.Time // of the last report, attempt to start the agent, or change of the host's record
	reported   time.Time // of the last report
	record     string    // the newest MONITORING element
	measured   template  // the values in it
	turn       int64     // of the messages with the host's configuration
	due        string    // orderStartAgent or orderStopAgent, if the agent has not got it yet
	asking     bool
}

func (h *host) isSilent() bool {
	return time.Since(h.quietSince) > h.Template.duration("LAB_SILENCE", hostSilence)
}

// monitorHosts collects a report from each host, or starts or stops its agent. It needs c.mu.
func (c *cloud) monitorHosts() {
	for _, h := range c.hosts {
		switch {
		case h.asking:
		case h.due != "":
			c.askAgent(h, h.due)
			h.due = ""
		case h.State != hostOffline:
			c.askAgent(h, orderReport)
		case h.isSilent(): // monitord stores a record without values
			h.quietSince = time.Now()
			h.setRecord(nil)
		}
	}
}

// askAgent sends an order in the background, and handles the response. It needs c.mu.
func (c *cloud) askAgent(h *host, order string) {
	h.asking = true
	asked := time.Now()
	c.work.Go(func() {
		running, err := c.ask(c.ctx, h.Name, order)
		c.mu.Lock()
		defer c.mu.Unlock()
		h.asking = false
		switch {
		case c.ctx.Err() != nil, h.State == hostOffline, order == orderStopAgent:
		case err == nil:
			c.hostReported(h, order == orderStartAgent)
			c.compareVMs(h, asked, running, order == orderStartAgent)
		case order == orderStartAgent:
			c.hostFailed(h, err)
		case h.isSilent():
			c.askAgent(h, orderStartAgent)
		}
	})
}

// hostFailed sets the host to ERROR, unless it is disabled, and its virtual machines to UNKNOWN. A
// host that is in ERROR stays so: its hooks do not run again.
func (c *cloud) hostFailed(h *host, err error) {
	h.quietSince = time.Now()
	if h.State == hostError {
		return
	}
	h.Error = fmt.Sprintf("Error monitoring Host %s (%d): %v", h.Name, h.ID, err)
	for _, g := range c.vms {
		if g.on(h) && g.LCM == lcmRunning {
			g.Resched = false
			c.setVM(g, lcmUnknown)
		}
	}
	if h.State != hostDisabled {
		c.setHostState(h, hostError)
	}
}

// hasConfiguration reports whether the report of a host has its configuration. A message that was due while the
// host was silent is lost.
func (h *host) hasConfiguration(now time.Time) bool {
	turn, last := now.UnixNano()/int64(systemInterval), h.turn
	h.turn = turn
	return turn != last && now.Sub(h.reported) <= hostSilence
}

// hostReported stores the data of a host, and its configuration if the report has that.
func (c *cloud) hostReported(h *host, isNewAgent bool) {
	now := time.Now()
	complete := h.hasConfiguration(now) || isNewAgent
	h.quietSince, h.reported = now, now
	h.setRecord(c.measure(h))
	if !complete {
		return
	}
	h.Error = ""
	if !h.HasCapacity {
		h.HasCapacity = true
		c.storeHost(h)
	}
	if h.State != hostDisabled {
		c.setHostState(h, hostMonitored)
	}
}

// compareVMs corrects the states of a host's virtual machines by those that run there. The first report of an agent
// is a complete list, and takes effect without a delay.
func (c *cloud) compareVMs(h *host, asked time.Time, running []int, isNewAgent bool) {
	now := time.Now()
	for _, g := range c.vms {
		if !g.on(h) {
			continue
		}
		runs := slices.Contains(running, g.ID)
		if runs {
			g.data = now
			g.missing = time.Time{}
		}
		if g.forced || g.changed.After(asked.Add(-monitorInterval)) {
			continue // the report may be older than the state
		}
		if !runs && g.missing.IsZero() {
			g.missing = now
		}
		countsAsDown := g.LCM == lcmUnknown || g.State == statePoweroff || g.booting()
		isOverdue := now.Sub(g.missing) >= g.Template.duration("LAB_NOTICE", noticeDelay)
		switch {
		case runs && countsAsDown:
			c.setVM(g, lcmRunning)
		case !runs && (isNewAgent || isOverdue):
			c.vmEnded(g)
		}
	}
}

// vmEnded handles a guest that its host does not run.
func (c *cloud) vmEnded(g *storedVM) {
	switch g.LCM {
	case lcmUnknown, lcmRunning:
		g.Resched = false
		g.here().Action, g.here().RunEnd = actionMonitor, time.Now().Unix()
		c.setVM(g, lcmInit)
	case lcmShutdown, lcmShutdownPoweroff:
		c.endStep(g, nil)
	}
}

// measure returns the monitoring data of a host. Other work there uses LAB_USED_CPU of its template.
func (c *cloud) measure(h *host) template {
	memory, usedMemory := c.memoryOf(h)
	usedCPU := h.Template.number("LAB_USED_CPU", "0")
	for _, g := range c.vms {
		if g.needs(h) {
			usedCPU += vmCPU
		}
	}
	return template{
		{"FREE_CPU", fmt.Sprint(max(hostCPU-usedCPU, 0))},
		{"FREE_MEMORY", fmt.Sprint(max(memory-usedMemory, 0) << 10)},
		{"USED_CPU", fmt.Sprint(usedCPU)},
		{"USED_MEMORY", fmt.Sprint(usedMemory << 10)},
	}
}

func (h *host) setRecord(values template) {
	h.measured = values
	h.record = fmt.Sprintf("<MONITORING><TIMESTAMP>%d</TIMESTAMP><ID>%d</ID>%s<SYSTEM/></MONITORING>",
		time.Now().Unix(), h.ID, strings.ReplaceAll(values.xml(), "TEMPLATE>", "CAPACITY>"))
}

// monitoringData returns the newest data of each host.
func (c *cloud) monitoringData(methodCall) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var all strings.Builder
	for _, h := range c.hosts {
		all.WriteString(h.record)
	}
	return "<MONITORING_DATA>" + all.String() + "</MONITORING_DATA>", nil
}
