package oned

import (
	"context"
	"strconv"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// Host is a machine that runs OpenNebula's VMs.
type Host struct {
	ID    int
	Name  string
	State HostState
	VMs   []int // IDs of the VMs that OpenNebula counts on the host
}

// HostState is what OpenNebula's monitoring knows of a host.
type HostState int

// States of a host. OpenNebula 6 and 7 use no others.
const (
	HostInit      HostState = 0
	HostMonitored HostState = 2
	HostError     HostState = 3
	HostDisabled  HostState = 4
	HostRetry     HostState = 5 // in error, and monitored again
	HostOffline   HostState = 8
)

func (s HostState) String() string {
	switch s {
	case HostInit:
		return "init"
	case HostMonitored:
		return "on"
	case HostError, HostRetry:
		return "error"
	case HostDisabled:
		return "disabled"
	case HostOffline:
		return "offline"
	}
	return "state " + strconv.Itoa(int(s))
}

// Failed reports whether OpenNebula's monitoring of the host has failed.
func (s HostState) Failed() bool { return s == HostError || s == HostRetry }

// Hosts returns all hosts. Only users in the group oneadmin see them.
func (c *Client) Hosts(ctx context.Context) ([]Host, error) {
	answer, err := c.call(ctx, "one.hostpool.info")
	if err != nil {
		return nil, err
	}
	all, err := parseHosts(answer.Text())
	if err == nil && len(all) == 0 {
		err = c.checkGroup(ctx)
	}
	return all, err
}

func parseHosts(payload string) ([]Host, error) {
	type host struct {
		ID    int    `xml:"ID"`
		Name  string `xml:"NAME"`
		State int    `xml:"STATE"`
		VMs   []int  `xml:"VMS>ID"`
	}
	var all []Host
	err := parsePool(payload, "HOST_POOL", "HOST", func(h host) {
		all = append(all, Host{ID: h.ID, Name: h.Name, State: HostState(h.State), VMs: h.VMs})
	})
	return all, err
}

// HostStatus is what an operator sets for a host.
type HostStatus int

// Values of SetHost.
const (
	EnableHost  HostStatus = 0
	DisableHost HostStatus = 1 // runs on, and gets no new VMs
	OfflineHost HostStatus = 2 // is not monitored either
)

// SetHost enables or disables a host, or sets it offline.
func (c *Client) SetHost(ctx context.Context, host int, status HostStatus) error {
	_, err := c.call(ctx, "one.host.status", xmlrpc.Int(host), xmlrpc.Int(int(status)))
	return err
}

// HostsHeard returns when OpenNebula last stored monitoring data of each host, by its own clock. By default
// it stores some every 2 minutes. A host in state ERROR can be heard: OpenNebula corrects that state only with
// the next message that has the host's configuration, which comes every 10 minutes.
func (c *Client) HostsHeard(ctx context.Context) (map[int]time.Time, error) {
	const newest = 0
	answer, err := c.call(ctx, "one.hostpool.monitoring", xmlrpc.Int(newest))
	if err != nil {
		return nil, err
	}
	return parseLastMonitored(answer.Text())
}

func parseLastMonitored(payload string) (map[int]time.Time, error) {
	type record struct {
		ID int   `xml:"ID"`
		At int64 `xml:"TIMESTAMP"`
	}
	heard := map[int]time.Time{}
	err := parsePool(payload, "MONITORING_DATA", "MONITORING", func(r record) {
		if at := unixTime(r.At); at.After(heard[r.ID]) {
			heard[r.ID] = at
		}
	})
	return heard, err
}
