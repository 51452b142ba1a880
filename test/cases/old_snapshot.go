package cases

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	addBad("old-snapshot", true, 3, oldSnapshot)
}

// oldSnapshot restarts a cluster whose members and addresses have changed since the last Raft snapshot. Until a
// leader is elected, a daemon has only the State of that snapshot.
func oldSnapshot(ctx context.Context, l *lab.Lab) error {
	c, err := formFromSnapshot(ctx, l)
	if err != nil {
		return err
	}
	for _, n := range c.Nodes() {
		if err := c.changeAddresses(ctx, n); err != nil {
			return fmt.Errorf("change the addresses of %s: %w", n.Name, err)
		}
	}
	if err := each(c.Nodes(), func(n *lab.Node) error { return n.Stop(ctx, lab.Daemon) }); err != nil {
		return err
	}
	first := c.Node(1)
	filesErr := startKeepsFiles(ctx, first)
	if err := each(c.others(first), func(n *lab.Node) error { return n.Start(ctx, lab.Daemon) }); err != nil {
		return err
	}
	if err := errors.Join(filesErr, c.awaitOnline(ctx, formLimit)); err != nil {
		return err
	}
	return c.restartWithoutFenceCache(ctx)
}

// restartWithoutFenceCache restarts all daemons without the file that tells the age of their saved addresses.
func (c *cluster) restartWithoutFenceCache(ctx context.Context) error {
	const cache = dataDir + "/fence-cache.json"
	for _, n := range c.Nodes() {
		if err := n.Stop(ctx, lab.Daemon); err != nil {
			return err
		}
		if _, err := sh(ctx, n, "rm "+cache); err != nil {
			return err
		}
	}
	if err := each(c.Nodes(), func(n *lab.Node) error { return n.Start(ctx, lab.Daemon) }); err != nil {
		return err
	}
	if err := c.awaitOnline(ctx, formLimit); err != nil {
		return fmt.Errorf("restart without %s: %w", cache, err)
	}
	return nil
}

// formFromSnapshot forms a cluster in which every node has a snapshot with only the first member. Raft would take a
// snapshot after 1024 entries, but `keepone recover` takes one at once.
func formFromSnapshot(ctx context.Context, l *lab.Lab) (*cluster, error) {
	c, err := foundAlone(ctx, l)
	if err != nil {
		return nil, err
	}
	first := c.Node(1)
	if err := first.Stop(ctx, lab.Daemon); err != nil {
		return nil, err
	}
	if _, err := c.keepone(ctx, first, "recover", "--yes"); err != nil {
		return nil, err
	}
	if err := first.Start(ctx, lab.Daemon); err != nil {
		return nil, err
	}
	if err := c.awaitSaid(ctx, formLimit, first, []string{"status"}, "led by "+first.Name); err != nil {
		return nil, err
	}
	for _, n := range c.others(first) {
		if err := c.joinsNow(ctx, n); err != nil {
			return nil, err
		}
		if _, err := sh(ctx, n, "ls "+dataDir+"/raft/snapshots/*/state.bin"); err != nil {
			return nil, fmt.Errorf("%s has received no snapshot: %w", n.Name, err)
		}
	}
	return c, c.awaitOnline(ctx, formLimit)
}

// changeAddresses moves a node's daemons to another address on each link.
func (c *cluster) changeAddresses(ctx context.Context, n *lab.Node) error {
	var replacements []string
	for link := range 2 {
		old := n.Address(link)
		octets := netip.MustParseAddr(old).As4()
		octets[3] += 200
		next := netip.AddrFrom4(octets).String()
		script := fmt.Sprintf("ip address add %s/24 dev $(ip -o address show to %s | cut -d' ' -f2)", next, old)
		if _, err := sh(ctx, n, script); err != nil {
			return err
		}
		replacements = append(replacements, strconv.Quote(old), strconv.Quote(next))
	}
	replacer := strings.NewReplacer(replacements...)
	c.document = replacer.Replace(c.document)
	other := c.anyUp(n)
	if err := write(other, clusterFile, c.document); err != nil {
		return err
	}
	if _, err := c.keepone(ctx, other, "config", "apply", "--yes", clusterFile); err != nil {
		return err
	}
	if err := errors.Join(n.Stop(ctx, lab.Daemon), n.Stop(ctx, lab.Guard)); err != nil {
		return err
	}
	if err := c.awaitSaid(ctx, formLimit, other, []string{"history", "--all"}, n.Name+" is down"); err != nil {
		return err
	}
	if err := write(n, nodeFile, replacer.Replace(c.node(n))); err != nil {
		return err
	}
	if err := boot(ctx, n); err != nil {
		return err
	}
	return c.awaitOnline(ctx, formLimit)
}

// startKeepsFiles starts a daemon without a quorum, and checks that the files that it derives from State do not change.
func startKeepsFiles(ctx context.Context, n *lab.Node) error {
	const files = "/run/keepone/guard.conf " + dataDir + "/peers.json " + dataDir + "/fence-cache.json"
	if _, err := sh(ctx, n, "sha256sum "+files+" >/run/checksums"); err != nil {
		return err
	}
	if err := n.Start(ctx, lab.Daemon); err != nil {
		return err
	}
	if err := pass(ctx, 3*time.Second); err != nil {
		return err
	}
	if _, err := sh(ctx, n, "sha256sum --check /run/checksums"); err != nil {
		return fmt.Errorf("the start of keeponed has changed files: %w", err)
	}
	return nil
}
