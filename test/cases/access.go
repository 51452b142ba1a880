package cases

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	addBad("void-certificates", true, 3, voidCertificates)
}

const dataDir = "/var/lib/keepone"

// otherKey is the refusal of a certificate that the CA signed, but whose key is not the member's.
const otherKey = "its certificate is not that of the member"

// voidCertificates starts a node from the disk that it had before it joined again, and a removed
// node with a certificate that it made for another node's name. The cluster's CA signed both. The
// members must refuse both.
func voidCertificates(ctx context.Context, l *lab.Lab) error {
	c, err := foundAlone(ctx, l)
	if err != nil {
		return err
	}
	for _, n := range []*lab.Node{l.Node(2), l.Node(3)} {
		if err := c.joinsNow(ctx, n); err != nil {
			return err
		}
	}
	if err := c.awaitOnline(ctx, formLimit); err != nil {
		return err
	}
	if err := c.oldDisk(ctx, l.Node(2)); err != nil {
		return fmt.Errorf("the disk of an earlier incarnation: %w", err)
	}
	if err := c.ownCertificate(ctx, l.Node(3)); err != nil {
		return fmt.Errorf("a removed node's own certificate: %w", err)
	}
	s, err := c.status(ctx, l.Node(1))
	if err == nil && (!s.Quorum || len(s.Nodes) != 2) {
		err = fmt.Errorf("status %+v", s)
	}
	return err
}

// oldDisk lets a node join again, and then starts it with its earlier data.
func (c *cluster) oldDisk(ctx context.Context, n *lab.Node) error {
	if err := errors.Join(n.Stop(ctx, lab.Daemon), n.Stop(ctx, lab.Guard), moveData(n, "", ".old")); err != nil {
		return err
	}
	if err := await(ctx, formLimit, "the cluster lets "+n.Name+" in again", func() error { return c.admit(ctx, c.Node(1), n) }); err != nil {
		return err
	}
	if err := errors.Join(boot(ctx, n), c.awaitOnline(ctx, formLimit), n.Stop(ctx, lab.Daemon)); err != nil {
		return err
	}
	if err := errors.Join(moveData(n, "", ".new"), moveData(n, ".old", ""), n.Start(ctx, lab.Daemon)); err != nil {
		return err
	}
	if err := errors.Join(c.awaitRefused(ctx, c.Node(1), n.Name), n.Stop(ctx, lab.Daemon)); err != nil {
		return err
	}
	if err := errors.Join(moveData(n, "", ".old"), moveData(n, ".new", ""), n.Start(ctx, lab.Daemon)); err != nil {
		return err
	}
	return c.awaitOnline(ctx, formLimit)
}

// moveData renames the files that make a node a member of its cluster.
func moveData(n *lab.Node, from, to string) error {
	for _, name := range []string{"/pki", "/raft"} {
		path := n.Path(dataDir + name)
		if err := os.Rename(path+from, path+to); err != nil {
			return fmt.Errorf("move the data of %s: %w", n.Name, err)
		}
	}
	return nil
}

// ownCertificate removes a node, which then poses as n1. It has a certificate that it signed
// itself, and the cluster's log with n1's incarnation. It tries to become the leader.
func (c *cluster) ownCertificate(ctx context.Context, n *lab.Node) error {
	if err := errors.Join(n.Stop(ctx, lab.Daemon), n.Stop(ctx, lab.Guard)); err != nil {
		return err
	}
	// A node that has just come back may not vote yet. Then the leader steps down, and the outcome
	// is unknown.
	err := await(ctx, formLimit, "the removal of "+n.Name, func() error {
		_, err := c.keepone(ctx, c.Node(1), "node", "remove", n.Name, "--yes")
		return err
	})
	if err != nil {
		return err
	}
	const name = "n1"
	incarnation, err := os.ReadFile(c.Node(1).Path(dataDir + "/pki/incarnation"))
	if err := errors.Join(err, forge(ctx, n.Path(dataDir), name), write(n, dataDir+"/pki/incarnation", string(incarnation))); err != nil {
		return err
	}
	if err := write(n, nodeFile, strings.Replace(c.node(n), fmt.Sprintf("name = %q", n.Name), fmt.Sprintf("name = %q", name), 1)); err != nil {
		return err
	}
	if _, err := c.keepone(ctx, n, "recover", "--yes"); err != nil {
		return err
	}
	if err := n.Start(ctx, lab.Daemon); err != nil {
		return err
	}
	return errors.Join(c.awaitRefused(ctx, c.Node(2), name), n.Stop(ctx, lab.Daemon))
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
func (c *cluster) awaitRefused(ctx context.Context, by *lab.Node, name string) error {
	return awaitLogged(ctx, formLimit, by, lab.Daemon, "connection refused", "node "+name+":", otherKey)
}
