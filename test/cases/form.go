package cases

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/keepone-ha/keepone/test/lab"
)

// form creates a cluster of all nodes in a lab with the operator's commands, and starts the
// service.
func form(ctx context.Context, l *lab.Lab, edits ...edit) (*cluster, error) {
	c, err := prepare(ctx, l, edits...)
	if err != nil {
		return nil, err
	}
	if err := c.createVolume(ctx); err != nil {
		return nil, err
	}
	if err := c.awaitRunning(ctx, c.system.startBound()); err != nil {
		return nil, err
	}
	return c, c.awaitCandidates(ctx, formLimit)
}

// prepare creates the cluster and lets every node join. The service has no volume yet.
func prepare(ctx context.Context, l *lab.Lab, edits ...edit) (*cluster, error) {
	c, err := found(ctx, l, edits...)
	if err != nil {
		return nil, err
	}
	for _, n := range c.Nodes()[1:] {
		if err := c.join(ctx, n); err != nil {
			return nil, err
		}
	}
	return c, c.awaitOnline(ctx, formLimit)
}

// planned returns a cluster that exists only as a document.
func planned(l *lab.Lab, edits ...edit) *cluster {
	c := &cluster{Lab: l, address: lab.ServiceAddress(1)}
	c.document = c.text()
	for _, change := range edits {
		change(c)
	}
	return c
}

// found creates the cluster on the first node. Its document names all nodes.
func found(ctx context.Context, l *lab.Lab, edits ...edit) (*cluster, error) {
	c := planned(l, edits...)
	for _, n := range c.Nodes() {
		if err := write(n, nodeFile, c.node(n)); err != nil {
			return nil, err
		}
	}
	first := l.Node(1)
	if err := write(first, clusterFile, c.document); err != nil {
		return nil, err
	}
	if _, err := c.keepone(ctx, first, "init", "--config", clusterFile); err != nil {
		return nil, err
	}
	return c, boot(ctx, first)
}

// join lets one node join with a token of its own.
func (c *cluster) join(ctx context.Context, n *lab.Node) error {
	// Asks the newest member, usually a follower: any member can do it.
	asked := c.Node(max(1, n.Index-1))
	if err := c.admit(ctx, asked, n); err != nil {
		return err
	}
	return boot(ctx, n)
}

// admit creates a token on a member and enters it on the new node's standard input, so that no log
// or process list has it.
func (c *cluster) admit(ctx context.Context, asked, n *lab.Node) error {
	token, err := asked.Exec(ctx, c.program(), "node", "add", n.Name, "--quiet")
	if err != nil {
		return err
	}
	c.tokens = append(c.tokens, strings.TrimSpace(token))
	out, err := n.ExecInput(ctx, token, c.program(), "join", "--server", asked.Address(0))
	c.Logf("%s: keepone join → %s", n.Name, strings.TrimSpace(out))
	return errors.Join(err, contains("keepone join", out, []string{"Done: " + n.Name + " is a member."}))
}

// boot starts the programs that systemd would start.
func boot(ctx context.Context, n *lab.Node) error {
	if err := n.Start(ctx, lab.Guard); err != nil {
		return err
	}
	if err := n.Start(ctx, lab.Daemon); err != nil {
		return err
	}
	return await(ctx, formLimit, "keeponed of "+n.Name+" ready", func() error {
		socket, err := n.LivePath("/run/keepone/keeponed.sock")
		if err == nil {
			_, err = os.Stat(socket)
		}
		return err
	})
}

// createVolume creates the service's image, file system and container from a tarball.
func (c *cluster) createVolume(ctx context.Context) error {
	tar := c.Node(1).Path(frontendTar)
	payload, size, err := c.system.payload(c.Lab)
	if err != nil {
		return err
	}
	payload.EmptyFiles = c.emptyFiles
	if err := c.Tarball(tar, payload); err != nil {
		return err
	}
	_, err = c.keepone(ctx, c.Node(1), "volume", "create", service, "--size", cmp.Or(c.volumeSize, fmt.Sprintf("%dM", size)), "--from", frontendTar)
	return err
}

// foundAlone creates a cluster on the first node and waits until it answers.
func foundAlone(ctx context.Context, l *lab.Lab, edits ...edit) (*cluster, error) {
	c, err := found(ctx, l, edits...)
	if err != nil {
		return nil, err
	}
	return c, await(ctx, formLimit, "quorum of one", func() error {
		s, err := c.status(ctx, l.Node(1))
		if err == nil && !s.Quorum {
			err = errors.New("no quorum")
		}
		return err
	})
}

const identityDir = "/var/lib/keepone/pki"

// noIdentity returns an error if a refused node kept files that would make the next join fail.
func noIdentity(n *lab.Node) error {
	if _, err := os.Stat(n.Path(identityDir)); err == nil {
		return fmt.Errorf("%s was turned away and has %s", n.Name, identityDir)
	}
	return nil
}

// joinsNow lets a node join with a new token, and waits until it is online.
func (c *cluster) joinsNow(ctx context.Context, n *lab.Node) error {
	if err := errors.Join(noIdentity(n), c.join(ctx, n)); err != nil {
		return err
	}
	return await(ctx, formLimit, n.Name+" online", func() error {
		s, err := c.status(ctx, c.Node(1))
		for _, node := range s.Nodes {
			if node.Name == n.Name && node.State == "online" {
				return nil
			}
		}
		return errors.Join(errors.New("it is not"), err)
	})
}
