package harness

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
	"github.com/keepone-ha/keepone/pkg/status"
)

const (
	ManyHosts = 100
	ManyVMs   = 5000
)

func manyHostName(i int) core.NodeName { return core.NodeName(fmt.Sprint("kvm", i)) }

// HostSections returns the sections of the hosts that lab.crowd adds to OpenNebula.
func HostSections(hosts int) string {
	const section = "\n[[host]]\nname = %q\nhost_name = \"crowd%d\"\n[host.bmc]\naddress = \"127.0.2.%d:623\"\nuser = \"lab\"\npassword = \"lab\"\n"
	var text strings.Builder
	for i := range hosts {
		fmt.Fprintf(&text, section, manyHostName(i), i, i+1)
	}
	return text.String()
}

// StartHostGuards sends the heartbeats of the hosts of HostSections until stop is called.
func (c *Cluster) StartHostGuards(ctx context.Context, hosts int) (stop func(), err error) {
	id, err := pki.Load(c.Node(1).Path(DataDir))
	if err != nil {
		return nil, err
	}
	text, err := c.Node(1).Exec(ctx, "cat", "/run/keepone/guard.conf")
	if err != nil {
		return nil, err
	}
	conf, err := guard.ParseConf([]byte(text))
	if err != nil {
		return nil, err
	}
	sending, cancel := context.WithCancel(ctx)
	var guards sync.WaitGroup
	stop = func() {
		cancel()
		guards.Wait()
	}
	for i := range hosts {
		key, err := id.HostKeyOf(manyHostName(i), 0)
		if err != nil {
			stop()
			return nil, err
		}
		conn, err := net.ListenUDP("udp", nil)
		if err != nil {
			stop()
			return nil, err
		}
		heartbeat := guard.Heartbeat{Cluster: conf.Cluster, Node: manyHostName(i), BootID: "boot/one", Seq: uint64(time.Now().UnixNano())} //nolint:gosec // positive
		guards.Go(func() { c.actAsHostGuard(sending, conn, heartbeat, guard.Key(key)) })
	}
	return stop, nil
}

// actAsHostGuard sends a host's heartbeats to each link of each node, until ctx is done.
func (c *Cluster) actAsHostGuard(ctx context.Context, conn *net.UDPConn, heartbeat guard.Heartbeat, key guard.Key) {
	const every, port, links = 500 * time.Millisecond, 7481, 2
	defer func() { _ = conn.Close() }()
	for wait := rand.N(every); Pass(ctx, wait) == nil; wait = every {
		heartbeat.Seq++
		datagram, _ := guard.AppendHeartbeat(nil, heartbeat, &key) // ExpectHostsHeard notices a failure
		for _, n := range c.Nodes() {
			for link := range links {
				_, _ = conn.WriteToUDP(datagram, &net.UDPAddr{IP: net.ParseIP(n.Address(link)), Port: port})
			}
		}
	}
}

// ExpectHostsHeard returns an error unless the status shows every standalone host as online.
func (c *Cluster) ExpectHostsHeard(ctx context.Context, hosts int) error {
	var st struct{ Hosts []status.Host }
	out, _ := c.AnyUp().Exec(ctx, c.Program(), "status", "-o", "json") // with a problem the exit code is 1
	if err := json.Unmarshal([]byte(out), &st); err != nil {
		return fmt.Errorf("read the status: %w", err)
	}
	online := 0
	for _, host := range st.Hosts {
		if host.State == status.HostOnline {
			online++
		}
	}
	if online != hosts {
		return fmt.Errorf("%d of %d standalone hosts are online", online, hosts)
	}
	return nil
}
