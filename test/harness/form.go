package harness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/keepone-ha/keepone/test/lab"
)

// Form creates a cluster of all nodes in a lab with the operator's commands, and starts the
// service.
func Form(ctx context.Context, l *lab.Lab, edits ...Edit) (*Cluster, error) {
	c, err := Prepare(ctx, l, edits...)
	if err != nil {
		return nil, err
	}
	if err := c.CreateVolume(ctx); err != nil {
		return nil, err
	}
	if err := c.AwaitFirstStart(ctx); err != nil {
		return nil, err
	}
	return c, c.AwaitCandidates(ctx, FormLimit)
}

// Prepare creates the cluster and lets every node join. The service has no volume yet.
func Prepare(ctx context.Context, l *lab.Lab, edits ...Edit) (*Cluster, error) {
	c, err := Found(ctx, l, edits...)
	if err != nil {
		return nil, err
	}
	for _, n := range c.Nodes()[1:] {
		if err := c.join(ctx, n); err != nil {
			return nil, err
		}
	}
	return c, c.AwaitOnline(ctx, FormLimit)
}

// Planned returns a cluster that exists only as a document.
func Planned(l *lab.Lab, edits ...Edit) *Cluster {
	c := &Cluster{Lab: l, Address: lab.ServiceAddress(1)}
	c.Document = c.Text()
	for _, change := range edits {
		change(c)
	}
	if l.HasRealFrontend() {
		withTimingOfRealFrontend(c)
	}
	return c
}

// Found creates the cluster on the first node. Its document names all nodes.
func Found(ctx context.Context, l *lab.Lab, edits ...Edit) (*Cluster, error) {
	c := Planned(l, edits...)
	c.DeclineAutoSetup()
	for _, n := range c.Nodes() {
		if err := Write(n, NodeFile, c.NodeFileText(n)); err != nil {
			return nil, err
		}
	}
	first := l.Node(1)
	if err := Write(first, ClusterFile, c.Document); err != nil {
		return nil, err
	}
	if _, err := c.Keepone(ctx, first, "init", "--config", ClusterFile); err != nil {
		return nil, err
	}
	return c, Boot(ctx, first)
}

// join lets one node join with a token of its own.
func (c *Cluster) join(ctx context.Context, n *lab.Node) error {
	// Asks the newest member, usually a follower: any member can do it.
	asked := c.Node(max(1, n.Index-1))
	if err := c.Admit(ctx, asked, n); err != nil {
		return err
	}
	return Boot(ctx, n)
}

// Admit creates a token on a member and enters it on the new node's standard input, so that no log
// or process list has it.
func (c *Cluster) Admit(ctx context.Context, asked, n *lab.Node) error {
	token, err := asked.Exec(ctx, c.Program(), "node", "add", n.Name, "--quiet")
	if err != nil {
		return err
	}
	c.Tokens = append(c.Tokens, strings.TrimSpace(token))
	out, err := n.ExecInput(ctx, token, c.Program(), "join", "--server", asked.Address(0))
	c.Logf("%s: keepone join → %s", n.Name, strings.TrimSpace(out))
	return errors.Join(err, Contains("keepone join", out, []string{"Done: " + n.Name + " is a member."}))
}

// Boot starts the programs that systemd would start.
func Boot(ctx context.Context, n *lab.Node) error {
	if err := n.Start(ctx, lab.Guard); err != nil {
		return err
	}
	if err := n.Start(ctx, lab.Daemon); err != nil {
		return err
	}
	return Await(ctx, FormLimit, "keeponed of "+n.Name+" ready", func() error {
		socket, err := n.LivePath("/run/keepone/keeponed.sock")
		if err == nil {
			_, err = os.Stat(socket)
		}
		return err
	})
}

// CreateVolume creates the service's image, file system and container from a tarball.
func (c *Cluster) CreateVolume(ctx context.Context) error {
	size, err := c.writeContainer(c.Node(1).Path(FrontendTar))
	if err != nil {
		return err
	}
	_, err = c.Keepone(ctx, c.Node(1), "volume", "create", Service, "--size", cmp.Or(c.VolumeSize, fmt.Sprintf("%dM", size)), "--from", FrontendTar)
	return err
}

// writeContainer writes the front-end as a tar file, and returns a size for its volume in MiB.
func (c *Cluster) writeContainer(tar string) (int, error) {
	if c.HasRealFrontend() {
		bytes, err := c.RealTarball(tar)
		return int(bytes/MiB) + roomOfRealFrontend, err
	}
	payload, size, err := c.system.Payload(c.Lab)
	if err != nil {
		return 0, err
	}
	payload.EmptyFiles = c.EmptyFiles
	return size, c.Tarball(tar, payload)
}

// FoundAlone creates a cluster on the first node and waits until it answers.
func FoundAlone(ctx context.Context, l *lab.Lab, edits ...Edit) (*Cluster, error) {
	c, err := Found(ctx, l, edits...)
	if err != nil {
		return nil, err
	}
	return c, Await(ctx, FormLimit, "quorum of one", func() error {
		s, err := c.Status(ctx, l.Node(1))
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

// JoinsNow lets a node join with a new token, and waits until it is online.
func (c *Cluster) JoinsNow(ctx context.Context, n *lab.Node) error {
	if err := errors.Join(noIdentity(n), c.join(ctx, n)); err != nil {
		return err
	}
	return Await(ctx, FormLimit, n.Name+" online", func() error {
		s, err := c.Status(ctx, c.Node(1))
		for _, node := range s.Nodes {
			if node.Name == n.Name && node.State == "online" {
				return nil
			}
		}
		return errors.Join(errors.New("it is not"), err)
	})
}

const DataDir = "/var/lib/keepone"

// DeclineAutoSetup leaves `keepone opennebula setup` to the case, unless its document decides that. Earlier releases lack
// the setting.
func (c *Cluster) DeclineAutoSetup() {
	const table, key = "[service.opennebula]\n", "auto_setup = false\n"
	switch {
	case c.BeginsWithOlderPrograms() || strings.Contains(c.Document, "auto_setup"):
	case strings.Contains(c.Document, table):
		c.Document = strings.Replace(c.Document, table, table+key, 1)
	default:
		c.Document = strings.Replace(c.Document, "[service.volume]", table+key+"[service.volume]", 1)
	}
}
