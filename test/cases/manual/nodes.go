package manual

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

// hideHardware keeps `keepone init` from finding the BMC, the watchdog and the RBD module of the
// machine that runs the lab, so that it asks the same questions on every machine.
const hideHardware = `for folder in /sys/class/watchdog /sys/module /lib/modules; do
	[ ! -d $folder ] || mount -t tmpfs tmpfs $folder
done
for device in /dev/ipmi0 /dev/ipmi/0 /dev/ipmidev/0; do
	[ ! -e $device ] || mount --bind /dev/null $device
done`

// prepareTutorial gives the nodes what the tutorial requires: the first one has the package, Ceph's
// admin key, a container in a tar file and SSH access to the others. No node is configured.
func prepareTutorial(ctx context.Context, c *harness.Cluster) error {
	first := c.Node(1)
	key, err := c.Ceph(ctx, "auth", "get-key", "client.admin")
	if err != nil {
		return err
	}
	err = harness.InTurn(
		func() error { return harness.InstallSSHServer(ctx, c.Lab) },
		func() error { return harness.InstallKeepone(ctx, c.Lab, first) },
		func() error { return c.TrustFirst(ctx) },
		func() error {
			return harness.Write(first, harness.AdminKeyring, "[client.admin]\n\tkey = "+strings.TrimSpace(key)+"\n")
		},
		func() error { return c.SetCaps(ctx, lab.CephUser, "mon", "allow r") },
	)
	if err != nil {
		return err
	}
	tar, err := first.LivePath("/root/front-end.tar")
	if err != nil {
		return err
	}
	if err := c.Tarball(tar, lab.Payload{Credentials: harness.Session}); err != nil {
		return err
	}
	for _, n := range c.Nodes() {
		if _, err := harness.Sh(ctx, n, "set -e; rm "+lab.ClientKeyring+"; "+hideHardware); err != nil {
			return err
		}
		if _, err := n.ExecInput(ctx, systemctlScript, "sh", "-c", installSystemctl); err != nil {
			return err
		}
	}
	_, err = harness.Sh(ctx, first, "ssh n2 true && ssh n3 true") // records their host keys
	return err
}

// The nodes have no systemd. Their systemctl writes its arguments to a file, and waits until the lab
// has done the work and has removed that file.
const (
	systemctlRequest = "/run/systemctl-request"
	systemctlScript  = `#!/bin/sh
echo "$*" >/run/systemctl-draft && mv /run/systemctl-draft ` + systemctlRequest + `
while [ -e ` + systemctlRequest + ` ]; do sleep 0.1; done
`
	installSystemctl = "mkdir -p /run/systemd/system && cat >/usr/bin/systemctl && chmod 755 /usr/bin/systemctl"
)

// withSystemctl calls run while the nodes' systemctl works.
func withSystemctl(ctx context.Context, l *lab.Lab, run func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	served := make(chan error, 1)
	go func() {
		served <- serveSystemctl(ctx, l.Nodes())
		cancel() // otherwise the next systemctl would wait forever
	}()
	err := run(ctx)
	cancel()
	return errors.Join(<-served, err)
}

// serveSystemctl carries out the systemctl commands of all nodes until ctx is cancelled.
func serveSystemctl(ctx context.Context, nodes []*lab.Node) error {
	for harness.Pass(ctx, 100*time.Millisecond) == nil {
		for _, n := range nodes {
			path, err := n.LivePath(systemctlRequest)
			if err != nil {
				continue // the node is off
			}
			request, err := os.ReadFile(path)
			if err != nil {
				continue
			}
			err = runSystemctl(ctx, n, strings.TrimSpace(string(request)))
			if err := errors.Join(err, os.Remove(path)); err != nil {
				return fmt.Errorf("systemctl on %s: %w", n.Name, err)
			}
		}
	}
	return nil
}

func runSystemctl(ctx context.Context, n *lab.Node, arguments string) error {
	switch arguments {
	case "enable --now keepone-guard keeponed keepone-shutdown":
		// With this folder keeponed would ask systemd for the scope of each container.
		if _, err := harness.Sh(ctx, n, "rmdir /run/systemd/system"); err != nil {
			return err
		}
		return harness.Boot(ctx, n)
	case "restart keeponed":
		if err := n.Stop(ctx, lab.Daemon); err != nil {
			return err
		}
		return harness.Boot(ctx, n)
	}
	return fmt.Errorf("the lab does not support %q", arguments)
}
