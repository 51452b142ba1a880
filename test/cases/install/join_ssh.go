package install

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// joinOverSSH adds nodes that have no keepone yet from the first node, over a real sshd. One target
// can't be reached.
func joinOverSSH(ctx context.Context, l *lab.Lab) error {
	if err := harness.InstallSSHServer(ctx, l); err != nil {
		return err
	}
	first := l.Node(1)
	if err := harness.InstallKeepone(ctx, l, first); err != nil {
		return err
	}
	c, err := harness.FoundAlone(ctx, l, func(c *harness.Cluster) { c.Document, c.CLI = c.TextFor(l.Nodes()[:1]), "/usr/sbin/keepone" })
	if err != nil {
		return err
	}
	if err := c.TrustFirst(ctx); err != nil {
		return err
	}
	n2, n3 := l.Node(2), l.Node(3)
	for _, n := range []*lab.Node{n2, n3} {
		if err := os.Remove(n.Path(harness.NodeFile)); err != nil {
			return fmt.Errorf("make %s fresh: %w", n.Name, err)
		}
		if err := harness.Write(first, "/etc/keepone/"+n.Name+".toml", answersFor(c, n, n)); err != nil {
			return err
		}
	}
	add := func(n *lab.Node, targets ...string) []string {
		return append([]string{"node", "add", "--yes", "--answers", "/etc/keepone/" + n.Name + ".toml"}, targets...)
	}
	// The unreachable target comes first, and does not stop the other.
	out, err := c.Keepone(ctx, first, add(n2, "root@"+n3.Address(0)+":2222", "root@"+n2.Address(0))...)
	if err == nil {
		return errors.New("a target without sshd was added")
	}
	if err := harness.Contains("keepone node add", out, []string{
		"ssh can't connect", "installing keepone", "n2 is a member of the cluster lab", "1 of 2 nodes were not added", "keepone node add root@" + n3.Address(0) + ":2222",
	}); err != nil {
		return err
	}
	if err := harness.Boot(ctx, n2); err != nil {
		return err
	}
	// Again for a member. The other one is reached by a name of ssh's configuration.
	if err := c.Says(ctx, first, add(n2, "root@second"), "n2 is already a member", "Done: n2 is online"); err != nil {
		return err
	}
	if err := addAtTerminal(ctx, c, first, n3); err != nil {
		return err
	}
	return errors.Join(c.AwaitOnline(ctx, harness.FormLimit), nothingLeft(ctx, c, n2), nothingLeft(ctx, c, n3))
}

// addAtTerminal adds a node from a terminal. The operator confirms what keepone shows on the other
// node. That is all: the node is online and can be fenced at the end of the command.
func addAtTerminal(ctx context.Context, c *harness.Cluster, from, n *lab.Node) error {
	if err := harness.GiveSystemctl(ctx, n); err != nil {
		return err
	}
	started := make(chan error, 1)
	go func() { started <- startWhenAsked(ctx, n) }()
	command := fmt.Sprintf("%s node add --answers /etc/keepone/%s.toml 'root@[%s]:22'", c.Program(), n.Name, lab.LinkAddress6(n.Index))
	out, err := from.ExecInput(ctx, "yes\n", "script", "--quiet", "--return", "--command", command, "/dev/null")
	c.Logf("%s: %s → %s", from.Name, command, out)
	words := strings.Join(strings.Fields(out), " ") // the terminal breaks lines
	if err != nil {
		return err
	}
	return errors.Join(<-started, harness.Contains("keepone node add", words, []string{
		"installing keepone", "This node will join the cluster lab (n1, n2) as n3", "Type yes to continue", "n3 is a member of the cluster lab",
		"Done: n3 is online. The cluster can power it off through its BMC.",
	}))
}

func startWhenAsked(ctx context.Context, n *lab.Node) error {
	const installed = 2 * time.Minute // apt writes everything to disk
	if err := harness.Await(ctx, installed, n.Name+" to start its units", func() error {
		out, err := harness.Sh(ctx, n, "cat "+harness.AskedOfSystemd)
		if err == nil && out != "enable --now keepone-guard keeponed keepone-shutdown" {
			err = fmt.Errorf("systemctl %s", out)
		}
		return err
	}); err != nil {
		return err
	}
	return harness.Boot(ctx, n)
}

// nothingLeft returns an error if a file with a secret or the package stayed on the node.
func nothingLeft(ctx context.Context, c *harness.Cluster, n *lab.Node) error {
	out, err := harness.Sh(ctx, n, "ls -d /run/keepone-join.* /var/tmp/keepone.* 2>/dev/null || true")
	if err == nil && out != "" {
		err = fmt.Errorf("left on %s: %s", n.Name, out)
	}
	return err
}

// answersFor returns the answers of a node, with the BMC of another one.
func answersFor(c *harness.Cluster, n, bmcOf *lab.Node) string {
	bmc := bmcOf.BMC()
	return fmt.Sprintf("name = %q\nlinks = [%q, %q]\nbmc-address = %q\nbmc-user = %q\nbmc-password = %q\n",
		n.Name, n.Address(0), n.Address(1), bmc.Address, bmc.User, bmc.Password)
}
