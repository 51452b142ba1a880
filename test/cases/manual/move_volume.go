package manual

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// formInVMPool forms a cluster whose volume is in the pool of the datastores. keepone's key has no other pool.
func formInVMPool(ctx context.Context, l *lab.Lab, edits ...harness.Edit) (*harness.Cluster, error) {
	caps := ceph.NewCaps([]ceph.Use{{Pool: lab.VMPool}})
	if err := errors.Join(l.AddVMPool(ctx), l.SetCaps(ctx, lab.CephUser, "mon", caps.Mon, "osd", caps.OSD, "mgr", caps.Mgr)); err != nil {
		return nil, err
	}
	return harness.Form(ctx, l, append(edits, func(c *harness.Cluster) {
		c.Document = strings.Replace(c.Document, fmt.Sprintf("pool = %q", lab.Pool), fmt.Sprintf("pool = %q", lab.VMPool), 1)
	})...)
}

// moveVolume follows docs/how-to/ceph.md. Afterwards the volume has its data and its snapshot, another node can run the service,
// and the key of the VMs' pool can't open the image.
func moveVolume(ctx context.Context, c *harness.Cluster) error {
	commands, err := commandsBelow("docs/how-to/ceph.md", "## Move the volume to its own pool")
	if err != nil {
		return err
	}
	n := c.Node(1)
	for user, file := range map[string]string{"client.admin": harness.AdminKeyring, "client.libvirt": "/etc/ceph/ceph.client.libvirt.keyring"} {
		args := []string{"auth", "get-or-create", user}
		if user == "client.libvirt" {
			args = append(args, "mon", "profile rbd", "osd", "profile rbd pool="+lab.VMPool)
		}
		keyring, err := c.Ceph(ctx, args...)
		if err := errors.Join(err, harness.Write(n, file, keyring+"\n")); err != nil {
			return err
		}
	}
	states, err := c.SnapshotBetween(ctx)
	if err != nil {
		return err
	}
	if _, err := harness.Sh(ctx, n, "rbd --id libvirt info one/one"); err != nil {
		return err
	}
	out, err := c.Keepone(ctx, n, "doctor")
	if err == nil {
		return errors.New("doctor passes although a datastore uses the volume's pool")
	}
	if err := harness.Contains("doctor", out, []string{"uses the pool one too"}); err != nil {
		return err
	}

	for _, command := range commands {
		out, err := harness.ShWithin(ctx, n, harness.FormLimit, "cd /root && "+command)
		c.Logf("%s → %s", command, out)
		if err != nil {
			return fmt.Errorf("%s: %w", command, err)
		}
	}

	if out, err := harness.Sh(ctx, n, "! rbd --id libvirt info keepone/one 2>&1"); err != nil || !strings.Contains(out, "not permitted") {
		return errors.Join(err, fmt.Errorf("the key of the VMs' pool was not refused: %s", out))
	}
	if left, err := harness.Sh(ctx, n, "rbd ls one; rbd trash ls --all one"); err != nil || left != "" {
		return errors.Join(err, fmt.Errorf("the old pool still contains %q", left))
	}
	return harness.InTurn(
		func() error { return states.Present(ctx, true) },
		func() error { return c.Says(ctx, n, []string{"switchover", harness.Service, "--yes"}, "Done") },
		func() error { _, err := c.RollBack(ctx, n, "x"); return err },
		func() error { return c.AwaitRunning(ctx, harness.FormLimit) },
		func() error {
			return harness.Await(ctx, harness.FormLimit, "the snapshot's records", func() error { return states.Present(ctx, false) })
		},
	)
}

// commandsBelow returns the lines of the first code block below a heading of a page.
func commandsBelow(page, heading string) ([]string, error) {
	text, err := harness.ReadFromCheckout(page)
	if err != nil {
		return nil, err
	}
	_, section, _ := strings.Cut(string(text), "\n"+heading+"\n")
	parts := strings.Split(section, "\n```\n")
	if len(parts) < 3 {
		return nil, fmt.Errorf("%s has no commands below %q", page, heading)
	}
	return strings.Split(parts[1], "\n"), nil
}
