//go:build cgo

package rbd

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
)

// addMonitors makes the client also try the monitors that Ceph has reported earlier.
func (c *Conn) addMonitors() error {
	configured, err := c.conn.GetConfigOption("mon_host")
	if err != nil || c.monitors == "" {
		return nil //nolint:nilerr // no such setting: the library finds the monitors in another way
	}
	c.configured, c.known = configured, cephconf.LoadMonitors(c.monitors)
	extended := c.known.Extend(context.Background(), configured)
	if extended == configured {
		return nil
	}
	if err := c.conn.SetConfigOption("mon_host", extended); err != nil {
		return fail(fault.CodeCephConfig, "set Ceph's mon_host to %s: %v", extended, err)
	}
	return nil
}

// RememberMonitors stores the monitors that Ceph has, for later clients on this node.
func (c *Conn) RememberMonitors() error {
	if c.monitors == "" {
		return nil
	}
	out, err := c.command(map[string]any{"prefix": "quorum_status", "format": "json"})
	if err != nil {
		return classify(err, "query Ceph's monitors")
	}
	all, _, err := parseMonitors(out)
	if err != nil || len(all) == 0 {
		return err
	}
	return cephconf.Monitors{Setting: c.configured, Monitors: all}.Save(c.monitors)
}

// Monitors returns the addresses of the monitors in quorum, in the format of Ceph's mon_host. A client that starts
// with them does not try a monitor that is lost. If Ceph does not respond, it returns all known monitors, or "".
func (c *Conn) Monitors() string {
	if out, err := c.command(map[string]any{"prefix": "quorum_status", "format": "json"}); err == nil {
		if _, quorum, err := parseMonitors(out); err == nil && len(quorum) > 0 {
			return strings.Join(quorum, ",")
		}
	}
	if c.known.Setting != c.configured {
		return ""
	}
	return strings.Join(c.known.Monitors, ",")
}

// parseMonitors reads the response to quorum_status: the addresses of each monitor, and of those in quorum.
func parseMonitors(out []byte) (all, quorum []string, err error) {
	var status struct {
		Quorum []string `json:"quorum_names"`
		Monmap struct {
			Mons []struct {
				Name   string
				Public struct {
					List []struct{ Type, Addr string } `json:"addrvec"`
				} `json:"public_addrs"`
			}
		}
	}
	if err := ceph.Unmarshal(out, &status); err != nil {
		return nil, nil, fmt.Errorf("read the quorum of Ceph's monitors: %w", err)
	}
	for _, m := range status.Monmap.Mons {
		var protocols []string
		for _, a := range m.Public.List {
			protocols = append(protocols, a.Type+":"+a.Addr)
		}
		host := "[" + strings.Join(protocols, ",") + "]"
		all = append(all, host)
		if slices.Contains(status.Quorum, m.Name) {
			quorum = append(quorum, host)
		}
	}
	return all, quorum, nil
}
