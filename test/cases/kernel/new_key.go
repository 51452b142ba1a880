package kernel

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// newTypeKey is a key of the type aes256k whose secret consists of zeros.
const newTypeKey = "AgAAAAAAAAAAACAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="

// keyTooNewForKernel puts a key of the type aes256k into the keyring of a node with Linux 6.1. The kernel's own
// refusal must reach the status and doctor, and the running service must not be affected. The lab's Ceph does not
// know that key, so this case can't start the service with it: mixedMappers covers the start with librbd.
func keyTooNewForKernel(ctx context.Context, c *harness.Cluster) error {
	const refusal = "can't use a Ceph key of type aes256k"
	n := c.Node(1)
	before, err := serviceIdentity(ctx, n)
	if err != nil {
		return err
	}
	if _, err := harness.Sh(ctx, n, "cp "+lab.ClientKeyring+" /root/keyring"); err != nil {
		return err
	}
	if err := harness.Put(ctx, n, lab.ClientKeyring, "["+lab.CephUser+"]\n\tkey = "+newTypeKey+"\n"); err != nil {
		return err
	}
	// The status comes first, because doctor discards earlier results.
	if err := awaitWords(ctx, n, "keepone status -o json", "krbd would fail", refusal); err != nil {
		return err
	}
	if err := awaitWords(ctx, n, "keepone doctor", refusal, `set mapper = "auto"`); err != nil {
		return err
	}
	if err := useAutoMapper(ctx, c); err != nil {
		return err
	}
	if err := awaitWords(ctx, n, "keepone doctor --all", "librbd, because Linux", refusal); err != nil {
		return err
	}
	if _, err := harness.Sh(ctx, n, "cp /root/keyring "+lab.ClientKeyring); err != nil {
		return err
	}
	if err := awaitWords(ctx, n, "keepone doctor --all", "krbd, because the kernel", "image opens"); err != nil {
		return err
	}
	after, err := serviceIdentity(ctx, n)
	if err == nil && after != before {
		err = fmt.Errorf("the service was %q, is %q", before, after)
	}
	return err
}

// mixedMappers fails over from a holder with krbd to one with librbd, and back. An operator fences the first
// holder, and the second loses its power. No record is lost (I6, I8).
func mixedMappers(ctx context.Context, c *harness.Cluster) error {
	const (
		block   = "echo 'install rbd /bin/false' >/etc/modprobe.d/no-rbd.conf && rmmod rbd"
		unblock = "rm /etc/modprobe.d/no-rbd.conf"
	)
	first, _, err := c.Holder(ctx, c.Node(1))
	if err != nil {
		return err
	}
	if err := useAutoMapper(ctx, c); err != nil {
		return err
	}
	for _, n := range c.Nodes() {
		if n == first {
			continue
		}
		if _, err := harness.Sh(ctx, n, block); err != nil {
			return err
		}
	}
	if err := awaitWords(ctx, first, "keepone doctor --all", "librbd, because", "krbd, because"); err != nil {
		return err
	}
	if err := c.AwaitCandidates(ctx, machines.StepLimit); err != nil {
		return err
	}

	t, err := machines.FailOverMachine(ctx, c, func(ctx context.Context, n *lab.Node) error { return fenceByHand(ctx, c, n) })
	if err != nil {
		return err
	}
	if err := errors.Join(harness.NothingLost(t.Verdict), harness.Named(t, "bmc-off"), awaitWords(ctx, t.To, "findmnt -no SOURCE "+machines.KernelVolume, "/dev/loop")); err != nil {
		return fmt.Errorf("from krbd to librbd: %w", err)
	}

	for _, n := range c.Nodes() {
		if n == first {
			continue
		}
		if _, err := harness.Sh(ctx, n, unblock); err != nil {
			return err
		}
	}
	if err := powerOnByBMC(ctx, c, first); err != nil {
		return err
	}
	if err := awaitWords(ctx, t.To, "keepone doctor --all", "has the module rbd and can use the Ceph key (all nodes)"); err != nil {
		return err
	}
	if err := expectKernelTakeover(ctx, c, "", harness.PowerCut); err != nil {
		return fmt.Errorf("from librbd to krbd: %w", err)
	}
	return nil
}

// useAutoMapper changes the mapper from krbd to auto while the service runs.
func useAutoMapper(ctx context.Context, c *harness.Cluster) error {
	n := c.Node(1)
	text, err := c.Keepone(ctx, n, "config", "show", "--document")
	if err != nil {
		return err
	}
	if err := harness.Put(ctx, n, "/root/auto.toml", strings.Replace(text, `mapper = "krbd"`, `mapper = "auto"`, 1)); err != nil {
		return err
	}
	_, err = c.Keepone(ctx, n, "config", "apply", "/root/auto.toml", "--yes")
	return err
}

// awaitWords repeats a command until its output contains all phrases, which may be wrapped. It ignores the exit code,
// because status and doctor report problems with it.
func awaitWords(ctx context.Context, n *lab.Node, line string, phrases ...string) error {
	return harness.Await(ctx, machines.StepLimit, fmt.Sprintf("%q in the output of %s", phrases, line), func() error {
		out, err := harness.Sh(ctx, n, line+" 2>&1 || true")
		if err != nil {
			return err
		}
		unwrapped := strings.Join(strings.Fields(out), " ")
		for _, phrase := range phrases {
			if !strings.Contains(unwrapped, phrase) {
				return fmt.Errorf("no %q in: %s", phrase, out)
			}
		}
		return nil
	})
}
