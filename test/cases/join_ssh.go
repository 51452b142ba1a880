package cases

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	lab.Register(lab.Case{
		Name: "join/ssh", Nodes: 3, NoCeph: true, Limit: caseLimit, Needs: needs,
		Prepare: getSSHServer,
		Run:     func(ctx context.Context, t *lab.T) error { return joinOverSSH(ctx, t.Lab) },
	})
}

// sshdIn returns where the work folder has Debian's sshd.
func sshdIn(work string) string { return filepath.Join(work, "sshd", "root/usr/sbin/sshd") }

// getSSHServer unpacks Debian's sshd in the work folder. It is not installed: the machine needs no
// server and no user for it.
func getSSHServer(ctx context.Context, _ *lab.Host, work string) error {
	dir := filepath.Join(work, "sshd")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	const unpack = `cd "$0" && apt-get download -q openssh-server && dpkg-deb -x openssh-server_*.deb root`
	if _, err := lab.RunTool(ctx, "sh", "-c", unpack, dir); err != nil {
		return lab.Skip(fmt.Sprintf("Debian's openssh-server can't be downloaded: %v", err))
	}
	return nil
}

// joinOverSSH adds nodes that have no keepone yet from the first node, over a real sshd. One target
// can't be reached.
func joinOverSSH(ctx context.Context, l *lab.Lab) error {
	if err := installSSHServer(ctx, l); err != nil {
		return err
	}
	first := l.Node(1)
	if err := installKeepone(ctx, l, first); err != nil {
		return err
	}
	c, err := foundAlone(ctx, l, func(c *cluster) { c.document, c.cli = c.textFor(l.Nodes()[:1]), "/usr/sbin/keepone" })
	if err != nil {
		return err
	}
	if err := c.trustFirst(ctx); err != nil {
		return err
	}
	n2, n3 := l.Node(2), l.Node(3)
	for _, n := range []*lab.Node{n2, n3} {
		if err := os.Remove(n.Path(nodeFile)); err != nil {
			return fmt.Errorf("make %s fresh: %w", n.Name, err)
		}
		if err := write(first, "/etc/keepone/"+n.Name+".toml", c.answersFor(n, n)); err != nil {
			return err
		}
	}
	add := func(n *lab.Node, targets ...string) []string {
		return append([]string{"node", "add", "--yes", "--answers", "/etc/keepone/" + n.Name + ".toml"}, targets...)
	}
	// The unreachable target comes first, and does not stop the other.
	out, err := c.keepone(ctx, first, add(n2, "root@"+n3.Address(0)+":2222", "root@"+n2.Address(0))...)
	if err == nil {
		return errors.New("a target without sshd was added")
	}
	if err := contains("keepone node add", out, []string{
		"ssh can't connect", "installing keepone", "n2 is a member of the cluster lab", "1 of 2 nodes were not added", "keepone node add root@" + n3.Address(0) + ":2222",
	}); err != nil {
		return err
	}
	if err := boot(ctx, n2); err != nil {
		return err
	}
	// Again for a member. The other one is reached by a name of ssh's configuration.
	if err := c.says(ctx, first, add(n2, "root@second"), "n2 is already a member", "Done: n2 is online"); err != nil {
		return err
	}
	if err := c.addAtTerminal(ctx, first, n3); err != nil {
		return err
	}
	return errors.Join(c.awaitOnline(ctx, formLimit), c.nothingLeft(ctx, n2), c.nothingLeft(ctx, n3))
}

// addAtTerminal adds a node from a terminal. The operator confirms what keepone shows on the other
// node. That is all: the node is online and can be fenced at the end of the command.
func (c *cluster) addAtTerminal(ctx context.Context, from, n *lab.Node) error {
	if err := giveSystemctl(ctx, n); err != nil {
		return err
	}
	started := make(chan error, 1)
	go func() { started <- startWhenAsked(ctx, n) }()
	command := fmt.Sprintf("%s node add --answers /etc/keepone/%s.toml 'root@[%s]:22'", c.program(), n.Name, lab.LinkAddress6(n.Index))
	out, err := from.ExecInput(ctx, "yes\n", "script", "--quiet", "--return", "--command", command, "/dev/null")
	c.Logf("%s: %s → %s", from.Name, command, out)
	words := strings.Join(strings.Fields(out), " ") // the terminal breaks lines
	if err != nil {
		return err
	}
	return errors.Join(<-started, contains("keepone node add", words, []string{
		"installing keepone", "This node will join the cluster lab (n1, n2) as n3", "Type yes to continue", "n3 is a member of the cluster lab",
		"Done: n3 is online. The cluster can power it off through its BMC.",
	}))
}

const askedOfSystemd = "/run/asked-of-systemd"

// giveSystemctl gives a node a systemctl that passes its arguments to the lab, which starts programs
// in place of systemd.
func giveSystemctl(ctx context.Context, n *lab.Node) error {
	_, err := n.ExecInput(ctx, "#!/bin/sh\necho \"$*\" >"+askedOfSystemd+"\n", "sh", "-c",
		"mkdir -p /run/systemd/system && cat >/usr/bin/systemctl && chmod 755 /usr/bin/systemctl")
	return err
}

func startWhenAsked(ctx context.Context, n *lab.Node) error {
	const installed = 2 * time.Minute // apt writes everything to disk
	if err := await(ctx, installed, n.Name+" to start its units", func() error {
		out, err := sh(ctx, n, "cat "+askedOfSystemd)
		if err == nil && out != "enable --now keepone-guard keeponed keepone-shutdown" {
			err = fmt.Errorf("systemctl %s", out)
		}
		return err
	}); err != nil {
		return err
	}
	return boot(ctx, n)
}

// nothingLeft returns an error if a file with a secret or the package stayed on the node.
func (c *cluster) nothingLeft(ctx context.Context, n *lab.Node) error {
	out, err := sh(ctx, n, "ls -d /run/keepone-join.* /var/tmp/keepone.* 2>/dev/null || true")
	if err == nil && out != "" {
		err = fmt.Errorf("left on %s: %s", n.Name, out)
	}
	return err
}

// installSSHServer installs sshd on all nodes.
func installSSHServer(ctx context.Context, l *lab.Lab) error {
	sshd, err := os.ReadFile(sshdIn(l.Work))
	if err != nil {
		return err
	}
	if err := l.Install("/usr/sbin/sshd", sshd); err != nil {
		return err
	}
	for _, n := range l.Nodes() {
		// A home of its own: ssh must not use the settings of the person who runs the tests.
		if _, err := sh(ctx, n, `mount -t tmpfs -o mode=700 tmpfs /root && mkdir -m 700 /root/.ssh && mkdir -p /run/sshd /run/keys
			getent passwd sshd >/dev/null || useradd --system --no-create-home --home-dir /run/sshd --shell /usr/sbin/nologin sshd
			ssh-keygen -q -t ed25519 -N '' -f /run/keys/host`); err != nil {
			return err
		}
	}
	return nil
}

// trustFirst lets root of the first node log in on the others.
func (c *cluster) trustFirst(ctx context.Context) error {
	first := c.Node(1)
	key, err := sh(ctx, first, "ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519 && cat /root/.ssh/id_ed25519.pub")
	if err != nil {
		return err
	}
	config := "StrictHostKeyChecking accept-new\nHost second\n  HostName " + c.Node(2).Address(1) + "\n"
	if _, err := first.ExecInput(ctx, config, "sh", "-c", "umask 077; cat >/root/.ssh/config"); err != nil {
		return err
	}
	for _, n := range c.Nodes()[1:] {
		if _, err := n.ExecInput(ctx, key+"\n", "sh", "-c", `umask 077; cat >/root/.ssh/authorized_keys
			/usr/sbin/sshd -f /dev/null -h /run/keys/host -o PidFile=none -o UseDNS=no`); err != nil {
			return err
		}
	}
	return nil
}

// installKeepone installs a package with the programs of this build on one node. The package is made
// like a real one, and has no units.
func installKeepone(ctx context.Context, l *lab.Lab, n *lab.Node) error {
	tree := filepath.Join(l.Work, "package")
	for _, program := range []string{"keepone", "keeponed", "keepone-guard"} {
		text, err := os.ReadFile(filepath.Join(l.BinDir, program))
		if err != nil {
			return err
		}
		if err := errors.Join(os.MkdirAll(filepath.Join(tree, "usr/sbin"), 0o755), os.WriteFile(filepath.Join(tree, "usr/sbin", program), text, 0o755)); err != nil {
			return err
		}
	}
	control := "Package: keepone\nVersion: 1.0\nArchitecture: amd64\nMaintainer: lab <lab@localhost>\nDepends: e2fsprogs\nDescription: programs of this build\n"
	if err := errors.Join(os.MkdirAll(filepath.Join(tree, "DEBIAN"), 0o755), os.WriteFile(filepath.Join(tree, "DEBIAN/control"), []byte(control), 0o644)); err != nil {
		return err
	}
	const inside = "/var/lib/lxc/keepone.deb"
	if _, err := lab.RunTool(ctx, "env", "TMPDIR="+l.Work, "dpkg-deb", "--root-owner-group", "-Znone", "--build", tree, n.Path(inside)); err != nil {
		return err
	}
	out, err := n.Exec(ctx, "dpkg", "--install", inside)
	if err != nil {
		return fmt.Errorf("install keepone: %w: %s", err, strings.TrimSpace(out))
	}
	return nil
}

// answersFor returns the answers of a node, with the BMC of another one.
func (c *cluster) answersFor(n, bmcOf *lab.Node) string {
	bmc := bmcOf.BMC()
	return fmt.Sprintf("name = %q\nlinks = [%q, %q]\nbmc-address = %q\nbmc-user = %q\nbmc-password = %q\n",
		n.Name, n.Address(0), n.Address(1), bmc.Address, bmc.User, bmc.Password)
}
