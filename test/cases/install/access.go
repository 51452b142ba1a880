package install

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// otherKey is the refusal of a certificate that the CA signed, but whose key is not the member's.
const otherKey = "its certificate is not that of the member"

// voidCertificates starts a node from the disk that it had before it joined again, and a removed
// node with a certificate that it made for another node's name. The cluster's CA signed both. The
// members must refuse both.
func voidCertificates(ctx context.Context, l *lab.Lab) error {
	c, err := harness.FoundAlone(ctx, l)
	if err != nil {
		return err
	}
	for _, n := range []*lab.Node{l.Node(2), l.Node(3)} {
		if err := c.JoinsNow(ctx, n); err != nil {
			return err
		}
	}
	if err := c.AwaitOnline(ctx, harness.FormLimit); err != nil {
		return err
	}
	if err := oldDisk(ctx, c, l.Node(2)); err != nil {
		return fmt.Errorf("the disk of an earlier incarnation: %w", err)
	}
	if err := ownCertificate(ctx, c, l.Node(3)); err != nil {
		return fmt.Errorf("a removed node's own certificate: %w", err)
	}
	s, err := c.Status(ctx, l.Node(1))
	if err == nil && (!s.Quorum || len(s.Nodes) != 2) {
		err = fmt.Errorf("status %+v", s)
	}
	return err
}

// oldDisk lets a node join again, and then starts it with its earlier data.
func oldDisk(ctx context.Context, c *harness.Cluster, n *lab.Node) error {
	if err := errors.Join(n.Stop(ctx, lab.Daemon), n.Stop(ctx, lab.Guard), moveData(n, "", ".old")); err != nil {
		return err
	}
	if err := harness.Await(ctx, harness.FormLimit, "the cluster lets "+n.Name+" in again", func() error { return c.Admit(ctx, c.Node(1), n) }); err != nil {
		return err
	}
	if err := errors.Join(harness.Boot(ctx, n), c.AwaitOnline(ctx, harness.FormLimit), n.Stop(ctx, lab.Daemon)); err != nil {
		return err
	}
	if err := errors.Join(moveData(n, "", ".new"), moveData(n, ".old", ""), n.Start(ctx, lab.Daemon)); err != nil {
		return err
	}
	if err := errors.Join(awaitRefused(ctx, c, c.Node(1), n.Name), n.Stop(ctx, lab.Daemon)); err != nil {
		return err
	}
	if err := errors.Join(moveData(n, "", ".old"), moveData(n, ".new", ""), n.Start(ctx, lab.Daemon)); err != nil {
		return err
	}
	return c.AwaitOnline(ctx, harness.FormLimit)
}

// moveData renames the files that make a node a member of its cluster.
func moveData(n *lab.Node, from, to string) error {
	for _, name := range []string{"/pki", "/raft"} {
		path := n.Path(harness.DataDir + name)
		if err := os.Rename(path+from, path+to); err != nil {
			return fmt.Errorf("move the data of %s: %w", n.Name, err)
		}
	}
	return nil
}

// ownCertificate removes a node, which then poses as n1. It has a certificate that it signed
// itself, and the cluster's log with n1's incarnation. It tries to become the leader.
func ownCertificate(ctx context.Context, c *harness.Cluster, n *lab.Node) error {
	if err := errors.Join(n.Stop(ctx, lab.Daemon), n.Stop(ctx, lab.Guard)); err != nil {
		return err
	}
	// A node that has just come back may not vote yet. Then the leader steps down, and the outcome
	// is unknown.
	err := harness.Await(ctx, harness.FormLimit, "the removal of "+n.Name, func() error {
		_, err := c.Keepone(ctx, c.Node(1), "node", "remove", n.Name, "--yes")
		return err
	})
	if err != nil {
		return err
	}
	const name = "n1"
	incarnation, err := os.ReadFile(c.Node(1).Path(harness.DataDir + "/pki/incarnation"))
	if err := errors.Join(err, forge(ctx, n.Path(harness.DataDir), name), harness.Write(n, harness.DataDir+"/pki/incarnation", string(incarnation))); err != nil {
		return err
	}
	if err := harness.Write(n, harness.NodeFile, strings.Replace(c.NodeFileText(n), fmt.Sprintf("name = %q", n.Name), fmt.Sprintf("name = %q", name), 1)); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, n, "recover", "--yes"); err != nil {
		return err
	}
	if err := n.Start(ctx, lab.Daemon); err != nil {
		return err
	}
	return errors.Join(awaitRefused(ctx, c, c.Node(2), name), n.Stop(ctx, lab.Daemon))
}

// forge replaces the identity in dir by one with another name, signed with the CA's key.
func forge(ctx context.Context, dir string, name core.NodeName) error {
	id, err := pki.Load(dir)
	if err != nil {
		return err
	}
	if err := pki.Remove(dir); err != nil {
		return err
	}
	newcomer, err := pki.NewNewcomer(dir, name, id.NewToken())
	if err != nil {
		return err
	}
	answer, err := id.Admit(ctx, newcomer.Request, func(context.Context, pki.JoinRequest, string) (pki.Welcome, error) { return pki.Welcome{}, nil })
	if err != nil {
		return err
	}
	_, err = newcomer.Finish(dir, answer)
	return err
}

// awaitRefused waits until a member has refused a connection under that name. The log has one
// refusal in ten seconds.
func awaitRefused(ctx context.Context, c *harness.Cluster, by *lab.Node, name string) error {
	return harness.AwaitLogged(ctx, harness.FormLimit, by, lab.Daemon, "connection refused", "node "+name+":", otherKey)
}
