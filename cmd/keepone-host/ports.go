package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/network/netif"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmports"
)

// guardConf is the file that `keepone host add` writes before it restarts this program.
const guardConf = "/etc/keepone/host-guard.conf"

// cluster is what a standalone host knows of the nodes. They do not acknowledge its heartbeats, so it pings them.
type cluster struct {
	nodes       []netip.Addr
	guestsAfter time.Duration
	ping        func(context.Context, netip.Addr) error

	lastReplied netip.Addr // invalid until a node has replied
}

// parseCluster reads two kinds of lines of the guard's configuration. Package guard would make this program much larger.
func parseCluster(text string) (cluster, error) {
	var c cluster
	for line := range strings.Lines(text) {
		switch words := strings.Fields(line); {
		case len(words) == 2 && words[0] == "guests-after":
			after, err := time.ParseDuration(words[1] + "ns")
			if err != nil {
				return cluster{}, fmt.Errorf("read guests-after: %w", err)
			}
			c.guestsAfter = after
		case len(words) > 3 && words[0] == "peer": // its name and its key come first
			for _, word := range words[3:] {
				link, err := netip.ParseAddrPort(word)
				if err != nil {
					return cluster{}, fmt.Errorf("read the address of %s: %w", words[1], err)
				}
				c.nodes = append(c.nodes, link.Addr())
			}
		}
	}
	return c, nil
}

// reachesNode reports whether any node replies. Usually that takes one ping.
func (c *cluster) reachesNode(ctx context.Context) bool {
	if c.lastReplied.IsValid() && c.ping(ctx, c.lastReplied) == nil {
		return true
	}
	replied := make([]bool, len(c.nodes))
	var pings sync.WaitGroup
	for i, node := range c.nodes {
		pings.Go(func() { replied[i] = c.ping(ctx, node) == nil })
	}
	pings.Wait()
	for i, node := range c.nodes {
		if replied[i] {
			c.lastReplied = node
			return true
		}
	}
	return false
}

// fencedAfter returns 0 until a node has replied. Behind a firewall that drops pings, a stall of Ceph would look like an isolation (I10).
func (c *cluster) fencedAfter() time.Duration {
	if !c.lastReplied.IsValid() {
		return 0
	}
	return c.guestsAfter
}

// watchPorts works until ctx is done. Without a configuration it only brings up the ports that an earlier process has taken down.
func watchPorts(ctx context.Context, log io.Writer) {
	var c cluster
	text, err := os.ReadFile(guardConf)
	if err == nil {
		c, err = parseCluster(string(text))
	}
	c.ping = netif.Ping
	const consequence = "the VMs keep their networks if this host is isolated, because"
	if err != nil {
		fmt.Fprintln(log, consequence, "its configuration can't be read:", err)
	} else if !c.reachesNode(ctx) {
		fmt.Fprintln(log, consequence, "no node has replied to a ping yet")
	}
	watcher := vmports.Watcher{
		Hypervisor: libvirt.Host{Run: libvirt.Here}, Ports: netif.HeldPorts{},
		ReachesNode: c.reachesNode, GuestsAfter: c.fencedAfter, Log: slog.New(slog.NewTextHandler(log, nil)),
	}
	watcher.Run(ctx)
}
