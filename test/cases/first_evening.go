package cases

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	lab.Register(lab.Case{
		Name: "first-evening/init", Nodes: 1, Limit: caseLimit, Needs: needs,
		Run: func(ctx context.Context, t *lab.T) error { return firstEvening(ctx, t.Lab) },
	})
}

const adminKeyring = "/etc/ceph/ceph.client.admin.keyring"

// typed is the answer to a prompt that has this text.
type typed struct{ prompt, answer string }

// firstEvening creates a cluster as a person does: at a terminal of a node that has Ceph's
// configuration and the administrator's key. The front-end runs with the user that keepone has
// created in Ceph. Then the same node creates another cluster from an answers file.
func firstEvening(ctx context.Context, l *lab.Lab) error {
	n, bmc := l.Node(1), l.Node(1).BMC()
	key, err := l.Ceph(ctx, "auth", "get-key", "client.admin")
	if err != nil {
		return err
	}
	if err := errors.Join(
		write(n, adminKeyring, "[client.admin]\n\tkey = "+strings.TrimSpace(key)+"\n"),
		os.Remove(n.Path(lab.ClientKeyring)),
		l.SetCaps(ctx, lab.CephUser, "mon", "allow r"),
	); err != nil {
		return fmt.Errorf("take keepone's Ceph user away: %w", err)
	}
	screen, err := converse(ctx, n, []typed{
		{"Name of the cluster", "evening"},
		{"for heartbeats", n.Address(0) + ", " + n.Address(1)},
		{"Address of this node's BMC", bmc.Address},
		{"User of the BMC", bmc.User},
		{"Password of the BMC", bmc.Password},
		{"Ceph user client.keepone", ""},
		{"Bridge", "svc0"},
		{"Address of the front-end", lab.ServiceAddress(1)},
		{"Type yes", "yes"},
	})
	l.Logf("the terminal of %s:\n%s", n.Name, screen)
	if err == nil {
		err = contains("keepone init", screen, []string{
			"Ceph responds", "service one " + lab.ServiceAddress(1) + "/24 on svc0", "client.keepone can use the pool rbd", "Next steps", "keepone volume create one",
		})
	}
	if err != nil {
		return err
	}
	c := &cluster{Lab: l, address: lab.ServiceAddress(1)}
	if err := errors.Join(boot(ctx, n), c.createVolume(ctx), c.awaitRunning(ctx, formLimit)); err != nil {
		return err
	}
	if err := c.says(ctx, n, []string{"config", "check", clusterFile}, "is valid: cluster evening, 1 nodes, 1 services"); err != nil {
		return err
	}
	return anotherEvening(ctx, c, n, strings.TrimSpace(key))
}

// anotherEvening removes the cluster and all of Ceph's files from the node, and creates a cluster
// from an answers file with the address of the monitor and the administrator's key.
func anotherEvening(ctx context.Context, c *cluster, n *lab.Node, key string) error {
	const answers = "/etc/keepone/answers.toml"
	text := fmt.Sprintf("cluster = \"another\"\nbridge = \"svc0\"\nceph-monitors = %q\nceph-admin-key = %q\n", lab.LabAddress, key)
	if err := errors.Join(
		write(n, answers, text),
		c.refused(ctx, n, []string{"already a member of a cluster"}, "init", "--answers", answers),
		c.says(ctx, n, []string{"service", "stop", service}, "Done"),
		n.Stop(ctx, lab.Daemon), n.Stop(ctx, lab.Guard),
		c.says(ctx, n, []string{"reset", "--yes"}, "is not in a cluster"),
		os.Remove(n.Path(clusterFile)), os.Remove(n.Path(lab.ClientConf)), os.Remove(n.Path(lab.ClientKeyring)), os.Remove(n.Path(adminKeyring)),
		c.refused(ctx, n, []string{"Address of the front-end", "Set address in the file of --answers"}, "init", "--answers", answers),
		write(n, answers, text+fmt.Sprintf("address = %q\n", c.address)),
	); err != nil {
		return err
	}
	return errors.Join(
		c.says(ctx, n, []string{"init", "--answers", answers}, "Cluster another", "client.keepone can use the pool rbd", "Done: the cluster is created"),
		boot(ctx, n), c.says(ctx, n, []string{"service", "start", service}, "Done"), c.awaitRunning(ctx, formLimit),
	)
}

// converse runs `keepone init` at a terminal of the node. It waits for each prompt and types its
// answer. It agrees to no change that is not in answers, and presses Enter for other prompts. It
// returns what the terminal has shown.
func converse(ctx context.Context, n *lab.Node, answers []typed) (string, error) {
	const keyboard = "/run/keyboard"
	if _, err := n.Exec(ctx, "mkfifo", keyboard); err != nil {
		return "", err
	}
	path, err := n.LivePath(keyboard)
	if err != nil {
		return "", err
	}
	process, err := n.Launch(ctx, "sh", "-c", "exec script -qefc 'stty cols 80; exec "+n.BinDir()+"/keepone init' /dev/null <"+keyboard)
	if err != nil {
		return "", err
	}
	keys, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return "", fmt.Errorf("open the keyboard: %w", err)
	}
	defer keys.Close()
	for read := 0; ; {
		var screen string
		err := await(ctx, formLimit, "a prompt or the end", func() error {
			screen = process.Output()
			if !strings.HasSuffix(screen, ": ") && !strings.Contains(screen, "Next steps") {
				return fmt.Errorf("the terminal shows %q", screen[read:])
			}
			if len(screen) == read {
				return errors.New("the answer has no effect yet")
			}
			return nil
		})
		if err != nil || strings.Contains(screen, "Next steps") {
			code, ended := process.Wait(formLimit)
			if err == nil && code != 0 {
				err = fmt.Errorf("keepone init ended with %d", code)
			}
			return process.Output(), errors.Join(err, ended)
		}
		if _, err := fmt.Fprintln(keys, answerTo(screen[read:], answers)); err != nil {
			return screen, fmt.Errorf("type an answer: %w", err)
		}
		read = len(screen)
	}
}

// answerTo returns the answer to the last prompt on a screen.
func answerTo(screen string, answers []typed) string {
	screen = strings.Join(strings.Fields(screen), " ")
	best, answer := -1, ""
	if strings.Contains(screen, "(yes or no)") {
		answer = "no"
	}
	for _, a := range answers {
		if at := strings.LastIndex(screen, a.prompt); at > best {
			best, answer = at, a.answer
		}
	}
	return answer
}
