package main

import (
	"cmp"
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

// host is a KVM host.
type host struct {
	ID     int
	Name   string
	Driver string // VM_MAD
	State  int
	Error  string // of its monitoring
	// HasCapacity is set by the host's first message with its configuration, and reset when it is set offline.
	HasCapacity bool

	Template template

	monitoring
}

// hostXML returns the host as oned does, with its MONITORING element. It needs c.mu.
func (c *cloud) hostXML(h *host, monitoring string) string {
	var ids strings.Builder
	running := 0
	for _, g := range c.vms {
		if g.needs(h) {
			fmt.Fprintf(&ids, "<ID>%d</ID>", g.ID)
			running++
		}
	}
	t := h.Template
	if h.Error != "" {
		t = append(slices.Clone(t), attribute{"ERROR", h.Error})
	}
	return fmt.Sprintf("<HOST><ID>%d</ID><NAME>%s</NAME><STATE>%d</STATE><PREV_STATE>%[3]d</PREV_STATE><IM_MAD>%[4]s</IM_MAD><VM_MAD>%[4]s</VM_MAD>"+
		"<CLUSTER_ID>0</CLUSTER_ID><CLUSTER>default</CLUSTER><HOST_SHARE><RUNNING_VMS>%d</RUNNING_VMS>%s</HOST_SHARE><VMS>%s</VMS>"+
		"%s%s</HOST>", h.ID, escape(h.Name), h.State, escape(h.Driver), running, c.shareXML(h), ids.String(), t.xml(), cmp.Or(monitoring, "<MONITORING/>"))
}

// storeHost commits a changed host. monitord counts each change as a sign of life, and so postpones the start of a
// missing agent. It needs c.mu.
func (c *cloud) storeHost(h *host) {
	h.quietSince = time.Now()
	c.store("host", h.ID, h)
}

// hostList returns the hosts without their monitoring data and the newest first, as one.hostpool.info does.
func (c *cloud) hostList() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var all strings.Builder
	for _, h := range slices.Backward(c.hosts) {
		all.WriteString(c.hostXML(h, ""))
	}
	return all.String() + c.crowd.hostList()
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
	return c.hostXML(h, h.record), nil
}

func (c *cloud) allocateHost(call methodCall) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	name := call.text(1)
	if at := slices.IndexFunc(c.hosts, func(h *host) bool { return h.Name == name }); at >= 0 || name == "" {
		return nil, refusal{codeAllocate, -1, fmt.Sprintf("Error allocating a new host. NAME %q is empty or already taken.", name)}
	}
	h := &host{Name: name, Driver: cmp.Or(call.text(3), "kvm")}
	h.due = orderStartAgent
	if n := len(c.hosts); n > 0 {
		h.ID = c.hosts[n-1].ID + 1
	}
	c.hosts = append(c.hosts, h)
	c.storeHost(h)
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
	c.storeHost(h)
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
	switch {
	case state == hostOffline:
		h.HasCapacity = false
		h.due = orderStopAgent
	case h.State == hostOffline:
		h.due = orderStartAgent
	case state == hostInit && h.State == hostDisabled && h.HasCapacity: // whether its agent runs or not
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
	c.storeHost(h)
	c.runHooks(h)
}
