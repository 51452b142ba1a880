package network

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// bareMachines describes three machines that have no cluster yet.
type bareMachines struct{ bonds bool }

// Case returns a case that installs a cluster, and then rehearses a command on it.
func (b bareMachines) Case(name string, install func(context.Context, *harness.Cluster) error) lab.Case {
	return lab.Case{
		Name: name, Nodes: 3, Machines: true, Bonds: b.bonds, Takes: 15 * time.Minute, Limit: vmEveningLimit,
		Run: func(ctx context.Context, t *lab.T) error {
			c := &harness.Cluster{Lab: t.Lab, Address: lab.ServiceAddress(1), CLI: "/usr/sbin/keepone"}
			return machines.WithJournals(ctx, c, name, func(ctx context.Context, c *harness.Cluster) error {
				if err := install(ctx, c); err != nil {
					return err
				}
				return rehearsesAlone(ctx, c)
			})
		},
	}
}

// rehearsesAlone returns an error unless a clone of the service responds, and has no link to the service's network.
func rehearsesAlone(ctx context.Context, c *harness.Cluster) error {
	out, err := c.Keepone(ctx, c.Node(1), "service", "rehearse", harness.Service, "--", "sh", "-c", "cd /sys/class/net; echo links: */ end")
	if err != nil {
		return err
	}
	if err := harness.Contains("the rehearsal", out, []string{"links: lo/ end", "Done: the command succeeded in a clone of one"}); err != nil {
		return err
	}
	return harness.Each(c.Nodes(), func(n *lab.Node) error { return machines.NoProfileOfClone(ctx, n) })
}

// vmEveningLimit includes the installation of packages on three emulated machines.
const vmEveningLimit = 40 * time.Minute

// firstEvening installs a cluster on three machines without keepone, as a person does who has the
// package, Ceph's configuration with the administrator's key, and root's password on the other nodes.
// There are three commands on the first node, none on the others, and no edited file. more has the
// answers that differ from keepone's proposals.
func firstEvening(ctx context.Context, c *harness.Cluster, more ...harness.Typed) error {
	first := c.Node(1)
	if err := bare(ctx, c); err != nil {
		return fmt.Errorf("prepare: %w", err)
	}
	if _, err := harness.Sh(ctx, first, "apt-get install -q -y --no-install-recommends /root/keepone.deb 2>&1"); err != nil {
		return err
	}
	screen, err := typeAtTerminal(ctx, c, first, "keepone init", append([]harness.Typed{
		{Prompt: "Address of the front-end", Answer: lab.ServiceAddress(1)},
		{Prompt: "Destination of backups", Answer: "none"},
		{Prompt: "Type yes", Answer: "yes"},
		{Prompt: "continue connecting", Answer: "yes"},
		{Prompt: "Other nodes", Answer: "root@" + c.Node(2).Address(0) + " root@" + c.Node(3).Address(0)},
	}, more...))
	c.Logf("the terminal of %s:\n%s", first.Name, screen)
	if err != nil {
		return err
	}
	if err := machines.AwaitProfiles(ctx, c); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, first, "volume", "create", harness.Service, "--size", "256M", "--from", "/root/front-end.tar"); err != nil {
		return err
	}
	if err := errors.Join(c.AwaitRunning(ctx, machines.FormLimit), c.AwaitCandidates(ctx, machines.FormLimit)); err != nil {
		return err
	}
	holder, _, err := c.Holder(ctx, first)
	if err != nil {
		return err
	}
	if err := machines.ConfinedAtOnce(ctx, holder); err != nil {
		return err
	}
	return harness.Await(ctx, machines.FormLimit, "a cluster without a problem", func() error {
		return c.AwaitSaid(ctx, harness.FormLimit, first, []string{"status"}, "Nothing is wrong.")
	})
}

// bare removes keepone from the nodes, and gives the first one what the operator has.
func bare(ctx context.Context, c *harness.Cluster) error {
	debs, err := filepath.Glob(filepath.Join(c.Node(1).BinDir(), "keepone_*_*.deb")) // the last one is not that for upgrades
	if err != nil || len(debs) == 0 {
		return fmt.Errorf("find the package: %w", errors.Join(err, os.ErrNotExist))
	}
	tar := filepath.Join(c.Work, "one.tar")
	if err := c.Tarball(tar, lab.Payload{}); err != nil {
		return err
	}
	key, err := c.Ceph(ctx, "auth", "get-key", "client.admin")
	if err != nil {
		return err
	}
	if err := harness.Each(c.Nodes(), func(n *lab.Node) error {
		_, err := harness.Sh(ctx, n, "dpkg --purge keepone && rm -rf /etc/ceph/*")
		return err
	}); err != nil {
		return err
	}
	if err := machines.KeepClocks(ctx, c); err != nil {
		return err
	}
	first := c.Node(1)
	for path, from := range map[string]string{"/root/keepone.deb": debs[len(debs)-1], "/root/front-end.tar": tar, lab.ClientConf: first.Path(lab.ClientConf)} {
		text, err := os.ReadFile(from)
		if err != nil {
			return err
		}
		if err := harness.Put(ctx, first, path, string(text)); err != nil {
			return err
		}
	}
	if err := harness.Put(ctx, first, harness.AdminKeyring, "[client.admin]\n\tkey = "+strings.TrimSpace(key)+"\n"); err != nil {
		return err
	}
	public, err := harness.Sh(ctx, first, "ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519 && cat /root/.ssh/id_ed25519.pub")
	if err != nil {
		return err
	}
	return harness.Each(c.Nodes()[1:], func(n *lab.Node) error {
		_, err := n.ExecInput(ctx, public+"\n", "sh", "-c", "cat >>/root/.ssh/authorized_keys")
		return err
	})
}

// typeAtTerminal runs a command at a terminal of a machine. It waits for each prompt and types the
// answer, or only Enter for prompts without one. It returns what the terminal has shown.
func typeAtTerminal(ctx context.Context, c *harness.Cluster, n *lab.Node, command string, answers []harness.Typed) (string, error) {
	const limit = 15 * time.Minute
	start := `rm -f /run/screen /run/keyboard && mkfifo /run/keyboard && systemd-run --quiet --unit=terminal --setenv=HOME=/root \
		sh -c 'exec 9<>/run/keyboard && exec script -qefc "stty cols 80; exec ` + command + `" /run/screen <&9 >/dev/null'`
	if _, err := harness.Sh(ctx, n, start); err != nil {
		return "", err
	}
	screen, read := "", 0
	err := harness.Await(ctx, limit, "the end of "+command, func() error {
		out, err := harness.Sh(ctx, n, "systemctl is-active terminal; cat /run/screen")
		if err != nil {
			return err
		}
		state, shown, _ := strings.Cut(out, "\n")
		screen = strings.ReplaceAll(shown, "\r", "")
		if state != "active" {
			return nil
		}
		if prompt := screen[min(read, len(screen)):]; strings.HasSuffix(prompt, ":") || strings.HasSuffix(prompt, "?") {
			read = len(screen)
			if _, err := n.Exec(ctx, "sh", "-c", `printf '%s\n' "$0" >/run/keyboard`, lastAnswer(prompt, answers)); err != nil {
				return err
			}
		}
		return fmt.Errorf("the terminal shows %q", screen[max(0, len(screen)-200):])
	})
	if err != nil {
		return screen, err
	}
	if result, _ := harness.Sh(ctx, n, "systemctl show -P Result terminal"); result != "success" {
		return screen, fmt.Errorf("%s: %s", command, result)
	}
	return screen, nil
}

// lastAnswer returns the answer to the last of the prompts in text; "" if none matches.
func lastAnswer(text string, answers []harness.Typed) string {
	text = strings.Join(strings.Fields(text), " ")
	best, answer := -1, ""
	for _, a := range answers {
		if at := strings.LastIndex(text, a.Prompt); at > best {
			best, answer = at, a.Answer
		}
	}
	return answer
}
