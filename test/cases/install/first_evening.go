package install

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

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
		harness.Write(n, harness.AdminKeyring, "[client.admin]\n\tkey = "+strings.TrimSpace(key)+"\n"),
		os.Remove(n.Path(lab.ClientKeyring)),
		l.SetCaps(ctx, lab.CephUser, "mon", "allow r"),
	); err != nil {
		return fmt.Errorf("take keepone's Ceph user away: %w", err)
	}
	screen, err := converse(ctx, n, []harness.Typed{
		{Prompt: "Name of the cluster", Answer: "evening"},
		{Prompt: "for heartbeats", Answer: n.Address(0) + ", " + n.Address(1)},
		{Prompt: "Address of this node's BMC", Answer: bmc.Address},
		{Prompt: "User of the BMC", Answer: bmc.User},
		{Prompt: "Password of the BMC", Answer: bmc.Password},
		{Prompt: "Ceph user client.keepone", Answer: ""},
		{Prompt: "Bridge", Answer: "svc0"},
		{Prompt: "Address of the front-end", Answer: lab.ServiceAddress(1)},
		{Prompt: "Type yes", Answer: "yes"},
	})
	l.Logf("the terminal of %s:\n%s", n.Name, screen)
	if err == nil {
		err = harness.Contains("keepone init", screen, []string{
			"Ceph responds", "service one " + lab.ServiceAddress(1) + "/24 on svc0", "client.keepone can use the pool keepone", "Next steps", "keepone volume create one",
		})
	}
	if err != nil {
		return err
	}
	c := &harness.Cluster{Lab: l, Address: lab.ServiceAddress(1)}
	if err := errors.Join(harness.Boot(ctx, n), c.CreateVolume(ctx), c.AwaitRunning(ctx, harness.FormLimit)); err != nil {
		return err
	}
	if err := c.Says(ctx, n, []string{"config", "check", harness.ClusterFile}, "is valid: cluster evening, 1 node, 1 service."); err != nil {
		return err
	}
	if _, err := l.RBD(ctx, "info", "keepone/one"); err != nil {
		return err
	}
	return anotherEvening(ctx, c, n, strings.TrimSpace(key))
}

// anotherEvening removes the cluster and all of Ceph's files from the node, and creates a cluster
// from an answers file with the address of the monitor and the administrator's key.
func anotherEvening(ctx context.Context, c *harness.Cluster, n *lab.Node, key string) error {
	const answers = "/etc/keepone/answers.toml"
	text := fmt.Sprintf("cluster = \"another\"\nbridge = \"svc0\"\nceph-monitors = %q\nceph-admin-key = %q\n", lab.LabAddress, key)
	if err := errors.Join(
		harness.Write(n, answers, text),
		c.Refused(ctx, n, []string{"already a member of a cluster"}, "init", "--answers", answers),
		c.Says(ctx, n, []string{"service", "stop", harness.Service}, "Done"),
		n.Stop(ctx, lab.Daemon), n.Stop(ctx, lab.Guard),
		c.Says(ctx, n, []string{"reset", "--yes"}, "is not in a cluster"),
		os.Remove(n.Path(harness.ClusterFile)), os.Remove(n.Path(lab.ClientConf)), os.Remove(n.Path(lab.ClientKeyring)), os.Remove(n.Path(harness.AdminKeyring)),
		c.Refused(ctx, n, []string{"Address of the front-end", "Set address in the file of --answers"}, "init", "--answers", answers),
		harness.Write(n, answers, text+fmt.Sprintf("address = %q\n", c.Address)),
	); err != nil {
		return err
	}
	return errors.Join(
		c.Says(ctx, n, []string{"init", "--answers", answers}, "Cluster another", "client.keepone can use the pool keepone", "Done: the cluster is created"),
		harness.Boot(ctx, n), c.Says(ctx, n, []string{"service", "start", harness.Service}, "Done"), c.AwaitRunning(ctx, harness.FormLimit),
	)
}

// converse runs `keepone init` at a terminal of the node. It waits for each prompt and types its
// answer. It agrees to no change that is not in answers, and presses Enter for other prompts. It
// returns what the terminal has shown.
func converse(ctx context.Context, n *lab.Node, answers []harness.Typed) (string, error) {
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
		err := harness.Await(ctx, harness.FormLimit, "a prompt or the end", func() error {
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
			code, ended := process.Wait(harness.FormLimit)
			if err == nil && code != 0 {
				err = fmt.Errorf("keepone init ended with %d", code)
			}
			return process.Output(), errors.Join(err, ended)
		}
		if _, err := fmt.Fprintln(keys, harness.AnswerTo(screen[read:], answers)); err != nil {
			return screen, fmt.Errorf("type an answer: %w", err)
		}
		read = len(screen)
	}
}
