package main

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// States of a host.
const (
	hostInit      = 0
	hostMonitored = 2
	hostError     = 3
	hostDisabled  = 4
	hostOffline   = 8
)

// hostStates are the names that hooks use.
var hostStates = map[int]string{hostInit: "INIT", hostMonitored: "MONITORED", hostError: "ERROR", hostDisabled: "DISABLED", hostOffline: "OFFLINE"}

// systemInterval is between two messages with a host's configuration. Only they end the state ERROR. OpenNebula gets
// one every 10 minutes.
const systemInterval = 8 * monitorInterval

// hostSilence is the time without an answer after which the monitoring of a host has failed.
const hostSilence = 2 * monitorInterval

// silence returns hostSilence, or LAB_SILENCE of the host's template.
func (h *host) silence() time.Duration {
	if d, err := time.ParseDuration(h.Template.get("LAB_SILENCE")); err == nil {
		return d
	}
	return hostSilence
}

// host is a KVM host.
type host struct {
	ID    int
	Name  string
	State int
	Error string // of its monitoring

	Template template

	heard  time.Time // when it answered
	data   time.Time // when its newest monitoring data came; zero: none since the start of the front-end
	turn   int64     // of the messages with its configuration
	asking bool
}

// hostXML returns the host as oned does, without the measurements.
func (c *cloud) hostXML(h *host) string {
	var ids strings.Builder
	running := 0
	for _, g := range c.guests {
		if g.needs(h) {
			fmt.Fprintf(&ids, "<ID>%d</ID>", g.ID)
			running++
		}
	}
	t := h.Template
	if h.Error != "" {
		t = append(slices.Clone(t), attribute{"ERROR", h.Error})
	}
	return fmt.Sprintf("<HOST><ID>%d</ID><NAME>%s</NAME><STATE>%d</STATE><PREV_STATE>%[3]d</PREV_STATE><IM_MAD>kvm</IM_MAD><VM_MAD>kvm</VM_MAD>"+
		"<CLUSTER_ID>0</CLUSTER_ID><CLUSTER>default</CLUSTER><HOST_SHARE><RUNNING_VMS>%d</RUNNING_VMS>%s</HOST_SHARE><VMS>%s</VMS>"+
		"%s<MONITORING/></HOST>", h.ID, escape(h.Name), h.State, running, c.shareXML(h), ids.String(), t.xml())
}

func (c *cloud) hostList() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var all strings.Builder
	for _, h := range c.hosts {
		all.WriteString(c.hostXML(h))
	}
	return all.String()
}

// monitoringData returns the newest data of each host.
func (c *cloud) monitoringData(methodCall) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var all strings.Builder
	for _, h := range c.hosts {
		if !h.data.IsZero() {
			fmt.Fprintf(&all, "<MONITORING><TIMESTAMP>%d</TIMESTAMP><ID>%d</ID><CAPACITY><FREE_CPU>6400</FREE_CPU></CAPACITY></MONITORING>", h.data.Unix(), h.ID)
		}
	}
	return "<MONITORING_DATA>" + all.String() + "</MONITORING_DATA>", nil
}

// host returns the host that a call names. It needs c.mu.
func (c *cloud) host(call methodCall, i int) (*host, error) {
	id, err := call.number(i)
	if err != nil {
		return nil, err
	}
	at := slices.IndexFunc(c.hosts, func(h *host) bool { return h.ID == id })
	if at < 0 {
		return nil, noObject("host", id)
	}
	return c.hosts[at], nil
}

func (c *cloud) hostInfo(call methodCall) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h, err := c.host(call, 1)
	if err != nil {
		return nil, err
	}
	return c.hostXML(h), nil
}

func (c *cloud) allocateHost(call methodCall) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	name := call.text(1)
	if at := slices.IndexFunc(c.hosts, func(h *host) bool { return h.Name == name }); at >= 0 || name == "" {
		return nil, refusal{codeAllocate, -1, fmt.Sprintf("Error allocating a new host. NAME %q is empty or already taken.", name)}
	}
	h := &host{Name: name, heard: time.Now()}
	if n := len(c.hosts); n > 0 {
		h.ID = c.hosts[n-1].ID + 1
	}
	c.hosts = append(c.hosts, h)
	c.store("host", h.ID, h)
	return h.ID, nil
}

// updateHost replaces the host's template (0) or adds to it (1).
func (c *cloud) updateHost(call methodCall) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h, err := c.host(call, 1)
	if err != nil {
		return nil, err
	}
	if h.Template, err = h.Template.updated(call); err != nil {
		return nil, err
	}
	c.store("host", h.ID, h)
	return h.ID, nil
}

// setHostStatus enables the host (0), disables it (1) or takes it offline (2).
func (c *cloud) setHostStatus(call methodCall) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h, err := c.host(call, 1)
	if err != nil {
		return nil, err
	}
	status, err := call.number(2)
	if err != nil {
		return nil, err
	}
	if status < 0 || status > 2 {
		return nil, refusal{codeInternal, h.ID, "Wrong status code"}
	}
	state := []int{hostInit, hostDisabled, hostOffline}[status]
	if status == 0 && h.State == hostDisabled {
		state = hostMonitored
	}
	c.setHostState(h, state)
	return h.ID, nil
}

// setHostState stores a new state and runs the hooks for it. It needs c.mu.
func (c *cloud) setHostState(h *host, state int) {
	if h.State == state {
		return
	}
	c.logf("host %s: %s", h.Name, hostStates[state])
	h.State = state
	c.store("host", h.ID, h)
	c.runHooks(h)
}

// monitorHosts asks each host which virtual machines run there. It needs c.mu.
func (c *cloud) monitorHosts() {
	for _, h := range c.hosts {
		if h.State == hostOffline || h.asking {
			continue
		}
		h.asking = true
		asked := time.Now()
		c.work.Go(func() {
			running, err := c.ask(c.ctx, h.Name, "list")
			c.mu.Lock()
			defer c.mu.Unlock()
			h.asking = false
			switch {
			case c.ctx.Err() != nil || h.State == hostOffline:
			case err == nil:
				c.hostAnswered(h, asked, running)
			case time.Since(h.heard) > h.silence():
				c.hostFailed(h, err)
			}
		})
	}
}

// hostFailed sets the host to ERROR, unless it is disabled, and its virtual machines to UNKNOWN. A
// host that is in ERROR stays so: its hooks do not run again.
func (c *cloud) hostFailed(h *host, err error) {
	if h.State == hostError {
		return
	}
	h.Error = fmt.Sprintf("Error monitoring Host %s (%d): %v", h.Name, h.ID, err)
	for _, g := range c.guests {
		if g.on(h) && g.LCM == lcmRunning {
			g.Resched = false
			c.setGuest(g, lcmUnknown)
		}
	}
	if h.State != hostDisabled {
		c.setHostState(h, hostError)
	}
}

// hasConfiguration reports whether the answer of a host has its configuration. A message that was due while the
// host was silent is lost.
func (h *host) hasConfiguration(now time.Time) bool {
	turn, last := now.UnixNano()/int64(systemInterval), h.turn
	h.turn = turn
	return turn != last && now.Sub(h.heard) <= hostSilence
}

// hostAnswered compares the virtual machines of a host with those that run there.
func (c *cloud) hostAnswered(h *host, asked time.Time, running []int) {
	now := time.Now()
	complete := h.hasConfiguration(now)
	h.heard, h.data = now, now
	if h.State != hostDisabled && (h.State != hostError || complete) {
		h.Error = ""
		c.setHostState(h, hostMonitored)
	}
	for _, g := range c.guests {
		if g.on(h) && slices.Contains(running, g.ID) {
			g.data = now
		}
		if !g.on(h) || g.forced || g.changed.After(asked.Add(-monitorInterval)) {
			continue // the answer may be older than the state
		}
		runs := slices.Contains(running, g.ID)
		switch {
		case runs && (g.LCM == lcmUnknown || g.State == statePoweroff || g.booting()):
			c.setGuest(g, lcmRunning)
		case !runs && (g.LCM == lcmUnknown || g.LCM == lcmRunning):
			g.Resched = false
			g.here().Action, g.here().RunEnd = actionMonitor, time.Now().Unix()
			c.setGuest(g, lcmInit)
		}
	}
}
