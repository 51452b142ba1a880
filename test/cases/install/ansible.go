package install

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// playbooks is on the first node, which runs Ansible.
const playbooks = "/var/lib/lxc/ansible"

func prepareAnsible(ctx context.Context, host *lab.Host, work string) error {
	if _, err := exec.LookPath("ansible-playbook"); err != nil {
		return lab.Skip("ansible-core is not installed: test/deps.sh")
	}
	return harness.GetSSHServer(ctx, host, work)
}

// installWithAnsible runs the role on three nodes without keepone, first on only some of them, and then twice on all.
func installWithAnsible(ctx context.Context, l *lab.Lab) error {
	c := &harness.Cluster{Lab: l, Address: lab.ServiceAddress(1), CLI: "/usr/sbin/keepone"}
	if err := harness.InTurn(
		func() error { return harness.InstallSSHServer(ctx, l) },
		func() error { return c.TrustFirst(ctx) },
		func() error { return writePlaybooks(ctx, c) },
	); err != nil {
		return err
	}
	if out, err := play(ctx, c, "--limit", "n2"); err == nil || !strings.Contains(out, "not all nodes of the group keepone were checked") {
		return errors.Join(err, errors.New("a play without all nodes was not refused"))
	}
	starts := make([]error, len(l.Nodes()))
	starting, stop := context.WithCancel(ctx)
	var units sync.WaitGroup
	for i, n := range l.Nodes() {
		if starts[i] = harness.GiveSystemctl(ctx, n); starts[i] == nil {
			units.Go(func() { starts[i] = startWhenAsked(starting, n) })
		}
	}
	out, err := play(ctx, c, "-vv", "--diff")
	stop()
	units.Wait()
	if err := errors.Join(err, errors.Join(starts...)); err != nil {
		return err
	}
	if strings.Contains(out, c.Node(2).BMC().Password) || strings.Contains(out, "/keepone1.") {
		return errors.New("the output of Ansible contains a password or an invitation")
	}
	out, err = play(ctx, c)
	if unchanged := regexp.MustCompile(`changed=0 +unreachable=0 +failed=0`).FindAllString(out, -1); err != nil || len(unchanged) != len(l.Nodes()) {
		return errors.Join(err, errors.New("the second run has changed something"))
	}
	if _, err := harness.Sh(ctx, c.Node(2), "! test -e /run/keepone-ansible"); err != nil {
		return err
	}
	return harness.InTurn(
		func() error { return c.AwaitOnline(ctx, harness.FormLimit) },
		func() error { return c.CreateVolume(ctx) },
		func() error { return c.AwaitRunning(ctx, harness.FormLimit) },
		func() error { _, err := l.RBD(ctx, "info", "keepone/one"); return err },
		func() error {
			return c.AwaitSaid(ctx, harness.FormLimit, c.Node(3), []string{"fence", "check"}, "Every node that may run a service can be fenced.")
		},
	)
}

func play(ctx context.Context, c *harness.Cluster, args ...string) (string, error) {
	argv := append([]string{"env", "LC_ALL=C.UTF-8", "ansible-playbook", "--inventory", playbooks + "/lab.json", playbooks + "/keepone.yml"}, args...)
	out, err := c.Node(1).ExecInput(ctx, "\n", argv...)
	c.Logf("%s → %s", strings.Join(argv, " "), out)
	return out, err
}

// writePlaybooks gives the first node the package, the role, an inventory, and the key with which init creates the pool.
func writePlaybooks(ctx context.Context, c *harness.Cluster) error {
	first := c.Node(1)
	if err := os.CopyFS(first.Path(playbooks), os.DirFS(harness.InCheckout("packaging/ansible"))); err != nil {
		return fmt.Errorf("copy the role: %w", err)
	}
	file, err := harness.BuildPackage(ctx, c.Lab, first)
	if err != nil {
		return err
	}
	key, err := c.Ceph(ctx, "auth", "get-key", "client.admin")
	if err != nil {
		return err
	}
	if err := harness.Write(first, harness.AdminKeyring, "[client.admin]\n\tkey = "+strings.TrimSpace(key)+"\n"); err != nil {
		return err
	}
	hosts := map[string]map[string]any{}
	for _, n := range c.Nodes() {
		if err := os.Remove(n.Path(harness.NodeFile)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("make %s fresh: %w", n.Name, err)
		}
		bmc := n.BMC()
		hosts[n.Name] = map[string]any{"ansible_host": n.Address(0), "keepone_node": map[string]any{
			"name": n.Name, "links": []string{n.Address(0), n.Address(1)}, "bmc-address": bmc.Address, "bmc-user": bmc.User, "bmc-password": bmc.Password,
			"watchdog": false,
		}}
	}
	hosts[first.Name]["ansible_connection"] = "local"
	inventory, err := json.Marshal(map[string]any{"keepone": map[string]any{"hosts": hosts, "vars": map[string]any{
		"keepone_package": file, "ansible_python_interpreter": "/usr/bin/python3", "ansible_pipelining": true, "ansible_ssh_transfer_method": "piped",
		"keepone_cluster": map[string]any{"cluster": "lab", "bridge": "svc0", "address": c.Address},
	}}})
	return errors.Join(err, harness.Write(first, playbooks+"/lab.json", string(inventory)))
}
