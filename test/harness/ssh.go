package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/keepone-ha/keepone/test/lab"
)

const AskedOfSystemd = "/run/asked-of-systemd"

// GetSSHServer is lab.GetSSHServer as the preparation of a case.
func GetSSHServer(ctx context.Context, _ *lab.Host, work string) error {
	return lab.GetSSHServer(ctx, work)
}

// GiveSystemctl gives a node a systemctl that passes its arguments to the lab, which starts programs
// in place of systemd.
func GiveSystemctl(ctx context.Context, n *lab.Node) error {
	_, err := n.ExecInput(ctx, "#!/bin/sh\necho \"$*\" >"+AskedOfSystemd+"\n", "sh", "-c",
		"mkdir -p /run/systemd/system && cat >/usr/bin/systemctl && chmod 755 /usr/bin/systemctl")
	return err
}

// InstallSSHServer installs sshd on all nodes.
func InstallSSHServer(ctx context.Context, l *lab.Lab) error {
	sshd, err := os.ReadFile(lab.SSHServerIn(l.Work))
	if err != nil {
		return err
	}
	if err := l.Install("/usr/sbin/sshd", sshd); err != nil {
		return err
	}
	for _, n := range l.Nodes() {
		// A home of its own: ssh must not use the settings of the person who runs the tests.
		if _, err := Sh(ctx, n, `mount -t tmpfs -o mode=700 tmpfs /root && mkdir -m 700 /root/.ssh && mkdir -p /run/sshd /run/keys
			getent passwd sshd >/dev/null || useradd --system --no-create-home --home-dir /run/sshd --shell /usr/sbin/nologin sshd
			ssh-keygen -q -t ed25519 -N '' -f /run/keys/host`); err != nil {
			return err
		}
	}
	return nil
}

// TrustFirst lets root of the first node log in on the others.
func (c *Cluster) TrustFirst(ctx context.Context) error {
	first := c.Node(1)
	key, err := Sh(ctx, first, "ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519 && cat /root/.ssh/id_ed25519.pub")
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

// BuildPackage writes a package with the programs of this build to one node, and returns its path there. The package is made
// like a real one, and has no units.
func BuildPackage(ctx context.Context, l *lab.Lab, n *lab.Node) (string, error) {
	tree := filepath.Join(l.Work, "package")
	for _, program := range []string{"keepone", "keeponed", "keepone-guard"} {
		text, err := os.ReadFile(filepath.Join(l.BinDir, program))
		if err != nil {
			return "", err
		}
		if err := errors.Join(os.MkdirAll(filepath.Join(tree, "usr/sbin"), 0o755), os.WriteFile(filepath.Join(tree, "usr/sbin", program), text, 0o755)); err != nil {
			return "", err
		}
	}
	control := "Package: keepone\nVersion: 1.0\nArchitecture: amd64\nMaintainer: lab <lab@localhost>\nDepends: e2fsprogs\nDescription: programs of this build\n"
	if err := errors.Join(os.MkdirAll(filepath.Join(tree, "DEBIAN"), 0o755), os.WriteFile(filepath.Join(tree, "DEBIAN/control"), []byte(control), 0o644)); err != nil {
		return "", err
	}
	const inside = "/var/lib/lxc/keepone.deb"
	if _, err := lab.RunTool(ctx, "env", "TMPDIR="+l.Work, "dpkg-deb", "--root-owner-group", "-Znone", "--build", tree, n.Path(inside)); err != nil {
		return "", err
	}
	return inside, nil
}

// InstallKeepone installs the package of BuildPackage on one node.
func InstallKeepone(ctx context.Context, l *lab.Lab, n *lab.Node) error {
	inside, err := BuildPackage(ctx, l, n)
	if err != nil {
		return err
	}
	out, err := n.Exec(ctx, "dpkg", "--install", inside)
	if err != nil {
		return fmt.Errorf("install keepone: %w: %s", err, strings.TrimSpace(out))
	}
	return nil
}
