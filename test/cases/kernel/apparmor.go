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

// profileDamaged starts the container although the prepared profile is damaged. It then adds a rule to the
// container's config, and removes it again. Each start must have the profile of its own config.
func profileDamaged(ctx context.Context, c *harness.Cluster) error {
	n := c.Node(1)
	stored := "'/var/cache/keepone/apparmor/" + machines.ProfileFile + ".json'"
	// keeponed can't repair a directory in place of the stored profile.
	if err := restartAfter(ctx, c, n, "rm "+stored+" && mkdir "+stored); err != nil {
		return err
	}
	if err := machines.ConfinedAtOnce(ctx, n); !errors.Is(err, machines.ErrCompiled) {
		return errors.Join(errors.New("expected a confined container whose profile was compiled by its start"), err)
	}
	if _, err := harness.Sh(ctx, n, "rmdir "+stored+" && systemctl restart keeponed"); err != nil {
		return err
	}
	if err := machines.AwaitProfiles(ctx, c); err != nil {
		return err
	}
	if err := restartAfter(ctx, c, n, "echo 'lxc.apparmor.raw = deny /etc/hostname w,' >>"+machines.KernelVolume+"/config"); err != nil {
		return err
	}
	const write = inside + `/bin/sh -c ": >>/etc/hostname"` // AppArmor does not mediate touch on an existing file
	if _, err := harness.Sh(ctx, n, "! "+write); err != nil {
		return fmt.Errorf("lxc.apparmor.raw has no effect: %w", err)
	}
	if err := restartAfter(ctx, c, n, "sed -i /lxc.apparmor.raw/d "+machines.KernelVolume+"/config"); err != nil {
		return err
	}
	if _, err := harness.Sh(ctx, n, write); err != nil {
		return fmt.Errorf("the container has the profile of its last config: %w", err)
	}
	return machines.ConfinedAtOnce(ctx, n)
}

// restartAfter runs a shell command on the holder, and restarts the service.
func restartAfter(ctx context.Context, c *harness.Cluster, holder *lab.Node, line string) error {
	if _, err := harness.Sh(ctx, holder, line); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, holder, "service", "restart", harness.Service, "--yes"); err != nil {
		return err
	}
	return c.AwaitRunning(ctx, machines.FormLimit)
}

// parserMissing expects doctor to name a node that has AppArmor without its parser.
func parserMissing(ctx context.Context, c *harness.Cluster) error {
	n := c.Node(1)
	out, err := harness.Sh(ctx, n, "mv /sbin/apparmor_parser /root/; keepone doctor; mv /root/apparmor_parser /sbin/")
	return errors.Join(err, harness.Contains("doctor", strings.Join(strings.Fields(out), " "), []string{"apparmor_parser is missing"}))
}
