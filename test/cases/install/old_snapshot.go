package install

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// oldSnapshot restarts a cluster whose members and addresses have changed since the last Raft snapshot. Until a
// leader is elected, a daemon has only the State of that snapshot.
func oldSnapshot(ctx context.Context, l *lab.Lab) error {
	c, err := formFromSnapshot(ctx, l)
	if err != nil {
		return err
	}
	for _, n := range c.Nodes() {
		if err := changeAddresses(ctx, c, n); err != nil {
			return fmt.Errorf("change the addresses of %s: %w", n.Name, err)
		}
	}
	if err := harness.Each(c.Nodes(), func(n *lab.Node) error { return n.Stop(ctx, lab.Daemon) }); err != nil {
		return err
	}
	first := c.Node(1)
	filesErr := startKeepsFiles(ctx, first)
	if err := harness.Each(c.Others(first), func(n *lab.Node) error { return n.Start(ctx, lab.Daemon) }); err != nil {
		return err
	}
	if err := errors.Join(filesErr, c.AwaitOnline(ctx, harness.FormLimit)); err != nil {
		return err
	}
	return restartWithoutFenceCache(ctx, c)
}

// restartWithoutFenceCache restarts all daemons without the file that tells the age of their saved addresses.
func restartWithoutFenceCache(ctx context.Context, c *harness.Cluster) error {
	const cache = harness.DataDir + "/fence-cache.json"
	for _, n := range c.Nodes() {
		if err := n.Stop(ctx, lab.Daemon); err != nil {
			return err
		}
		if _, err := harness.Sh(ctx, n, "rm "+cache); err != nil {
			return err
		}
	}
	if err := harness.Each(c.Nodes(), func(n *lab.Node) error { return n.Start(ctx, lab.Daemon) }); err != nil {
		return err
	}
	if err := c.AwaitOnline(ctx, harness.FormLimit); err != nil {
		return fmt.Errorf("restart without %s: %w", cache, err)
	}
	return nil
}

// formFromSnapshot forms a cluster in which every node has a snapshot with only the first member. Raft would take a
// snapshot after 1024 entries, but `keepone recover` takes one at once.
func formFromSnapshot(ctx context.Context, l *lab.Lab) (*harness.Cluster, error) {
	c, err := harness.FoundAlone(ctx, l)
	if err != nil {
		return nil, err
	}
	first := c.Node(1)
	if err := first.Stop(ctx, lab.Daemon); err != nil {
		return nil, err
	}
	if _, err := c.Keepone(ctx, first, "recover", "--yes"); err != nil {
		return nil, err
	}
	if err := first.Start(ctx, lab.Daemon); err != nil {
		return nil, err
	}
	if err := c.AwaitSaid(ctx, harness.FormLimit, first, []string{"status"}, "led by "+first.Name); err != nil {
		return nil, err
	}
	for _, n := range c.Others(first) {
		if err := c.JoinsNow(ctx, n); err != nil {
			return nil, err
		}
		if _, err := harness.Sh(ctx, n, "ls "+harness.DataDir+"/raft/snapshots/*/state.bin"); err != nil {
			return nil, fmt.Errorf("%s has received no snapshot: %w", n.Name, err)
		}
	}
	return c, c.AwaitOnline(ctx, harness.FormLimit)
}

// changeAddresses moves a node's daemons to another address on each link.
func changeAddresses(ctx context.Context, c *harness.Cluster, n *lab.Node) error {
	var replacements []string
	for link := range 2 {
		old := n.Address(link)
		octets := netip.MustParseAddr(old).As4()
		octets[3] += 200
		next := netip.AddrFrom4(octets).String()
		script := fmt.Sprintf("ip address add %s/24 dev $(ip -o address show to %s | cut -d' ' -f2)", next, old)
		if _, err := harness.Sh(ctx, n, script); err != nil {
			return err
		}
		replacements = append(replacements, strconv.Quote(old), strconv.Quote(next))
	}
	replacer := strings.NewReplacer(replacements...)
	c.Document = replacer.Replace(c.Document)
	other := c.AnyUp(n)
	if err := harness.Write(other, harness.ClusterFile, c.Document); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, other, "config", "apply", "--yes", harness.ClusterFile); err != nil {
		return err
	}
	if err := errors.Join(n.Stop(ctx, lab.Daemon), n.Stop(ctx, lab.Guard)); err != nil {
		return err
	}
	if err := c.AwaitSaid(ctx, harness.FormLimit, other, []string{"history", "--all"}, n.Name+" is down"); err != nil {
		return err
	}
	if err := harness.Write(n, harness.NodeFile, replacer.Replace(c.NodeFileText(n))); err != nil {
		return err
	}
	if err := harness.Boot(ctx, n); err != nil {
		return err
	}
	return c.AwaitOnline(ctx, harness.FormLimit)
}

// startKeepsFiles starts a daemon without a quorum, and checks that the files that it derives from State do not change.
func startKeepsFiles(ctx context.Context, n *lab.Node) error {
	const files = "/run/keepone/guard.conf " + harness.DataDir + "/peers.json " + harness.DataDir + "/fence-cache.json"
	if _, err := harness.Sh(ctx, n, "sha256sum "+files+" >/run/checksums"); err != nil {
		return err
	}
	if err := n.Start(ctx, lab.Daemon); err != nil {
		return err
	}
	if err := harness.Pass(ctx, 3*time.Second); err != nil {
		return err
	}
	if _, err := harness.Sh(ctx, n, "sha256sum --check /run/checksums"); err != nil {
		return fmt.Errorf("the start of keeponed has changed files: %w", err)
	}
	return nil
}
