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
	addEvening("first-evening", false, func(ctx context.Context, c *cluster) error { return c.firstEvening(ctx) })
	for _, b := range []trunkBridge{switchBridge, usualVLANBridge} {
		addEvening("first-evening-"+b.name, true, b.firstEvening)
	}
}

// addEvening registers a case on three machines that have no cluster yet, and ends it with a rehearsal.
func addEvening(name string, bonds bool, install func(context.Context, *cluster) error) {
	lab.Register(lab.Case{
		Name: "vm/" + name, Nodes: 3, Machines: true, Bonds: bonds, Takes: 8 * time.Minute, Limit: vmEveningLimit,
		Run: func(ctx context.Context, t *lab.T) error {
			c := &cluster{Lab: t.Lab, address: lab.ServiceAddress(1), cli: "/usr/sbin/keepone"}
			return c.withJournals(ctx, name, func(ctx context.Context, c *cluster) error {
				if err := install(ctx, c); err != nil {
					return err
				}
				return c.rehearsesAlone(ctx)
			})
		},
	})
}

// rehearsesAlone returns an error unless a clone of the service responds, and has no link to the service's network.
func (c *cluster) rehearsesAlone(ctx context.Context) error {
	out, err := c.keepone(ctx, c.Node(1), "service", "rehearse", service, "--", "sh", "-c", "cd /sys/class/net; echo links: */ end")
	if err != nil {
		return err
	}
	if err := contains("the rehearsal", out, []string{"links: lo/ end", "Done: the command succeeded in a clone of one"}); err != nil {
		return err
	}
	return each(c.Nodes(), func(n *lab.Node) error { return noProfileOfClone(ctx, n) })
}

// vmEveningLimit includes the installation of packages on three emulated machines.
const vmEveningLimit = 25 * time.Minute

// firstEvening installs a cluster on three machines without keepone, as a person does who has the
// package, Ceph's configuration with the administrator's key, and root's password on the other nodes.
// There are three commands on the first node, none on the others, and no edited file. more has the
// answers that differ from keepone's proposals.
func (c *cluster) firstEvening(ctx context.Context, more ...typed) error {
	first := c.Node(1)
	if err := c.bare(ctx); err != nil {
		return fmt.Errorf("prepare: %w", err)
	}
	if _, err := sh(ctx, first, "apt-get install -q -y --no-install-recommends /root/keepone.deb 2>&1"); err != nil {
		return err
	}
	screen, err := c.typeAtTerminal(ctx, first, "keepone init", append([]typed{
		{"Address of the front-end", lab.ServiceAddress(1)},
		{"Type yes", "yes"},
		{"continue connecting", "yes"},
		{"Other nodes", "root@" + c.Node(2).Address(0) + " root@" + c.Node(3).Address(0)},
	}, more...))
	c.Logf("the terminal of %s:\n%s", first.Name, screen)
	if err != nil {
		return err
	}
	if err := c.awaitProfiles(ctx); err != nil {
		return err
	}
	if _, err := c.keepone(ctx, first, "volume", "create", service, "--size", "256M", "--from", "/root/front-end.tar"); err != nil {
		return err
	}
	if err := errors.Join(c.awaitRunning(ctx, vmFormLimit), c.awaitCandidates(ctx, vmFormLimit)); err != nil {
		return err
	}
	holder, _, err := c.holder(ctx, first)
	if err != nil {
		return err
	}
	if err := confinedAtOnce(ctx, holder); err != nil {
		return err
	}
	return await(ctx, vmFormLimit, "a cluster without a problem", func() error {
		return c.says(ctx, first, []string{"status"}, "Nothing is wrong.")
	})
}

// bare removes keepone from the nodes, and gives the first one what the operator has.
func (c *cluster) bare(ctx context.Context) error {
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
	if err := each(c.Nodes(), func(n *lab.Node) error {
		_, err := sh(ctx, n, "dpkg --purge keepone && rm -rf /etc/ceph/*")
		return err
	}); err != nil {
		return err
	}
	if err := c.keepClocks(ctx); err != nil {
		return err
	}
	first := c.Node(1)
	for path, from := range map[string]string{"/root/keepone.deb": debs[len(debs)-1], "/root/front-end.tar": tar, lab.ClientConf: first.Path(lab.ClientConf)} {
		text, err := os.ReadFile(from)
		if err != nil {
			return err
		}
		if err := put(ctx, first, path, string(text)); err != nil {
			return err
		}
	}
	if err := put(ctx, first, adminKeyring, "[client.admin]\n\tkey = "+strings.TrimSpace(key)+"\n"); err != nil {
		return err
	}
	public, err := sh(ctx, first, "ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519 && cat /root/.ssh/id_ed25519.pub")
	if err != nil {
		return err
	}
	return each(c.Nodes()[1:], func(n *lab.Node) error {
		_, err := n.ExecInput(ctx, public+"\n", "sh", "-c", "cat >>/root/.ssh/authorized_keys")
		return err
	})
}

// typeAtTerminal runs a command at a terminal of a machine. It waits for each prompt and types the
// answer, or only Enter for prompts without one. It returns what the terminal has shown.
func (c *cluster) typeAtTerminal(ctx context.Context, n *lab.Node, command string, answers []typed) (string, error) {
	const limit = 15 * time.Minute
	start := `rm -f /run/screen /run/keyboard && mkfifo /run/keyboard && systemd-run --quiet --unit=terminal --setenv=HOME=/root \
		sh -c 'exec 9<>/run/keyboard && exec script -qefc "stty cols 80; exec ` + command + `" /run/screen <&9 >/dev/null'`
	if _, err := sh(ctx, n, start); err != nil {
		return "", err
	}
	screen, read := "", 0
	err := await(ctx, limit, "the end of "+command, func() error {
		out, err := sh(ctx, n, "systemctl is-active terminal; cat /run/screen")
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
	if result, _ := sh(ctx, n, "systemctl show -P Result terminal"); result != "success" {
		return screen, fmt.Errorf("%s: %s", command, result)
	}
	return screen, nil
}

// lastAnswer returns the answer to the last of the prompts in text; "" if none matches.
func lastAnswer(text string, answers []typed) string {
	text = strings.Join(strings.Fields(text), " ")
	best, answer := -1, ""
	for _, a := range answers {
		if at := strings.LastIndex(text, a.prompt); at > best {
			best, answer = at, a.answer
		}
	}
	return answer
}
