package cases

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	addVM("unit/apparmor", vmOne, func(ctx context.Context, c *cluster) error {
		if err := parserMissing(ctx, c); err != nil {
			return err
		}
		return profileDamaged(ctx, c)
	})
}

const (
	profileOfOne = "lxc-one_</var/lib/keepone/volumes>"
	profileFile  = "lxc-one_<-var-lib-keepone-volumes>"
	// profileSource and cachedProfile are quoted for a shell.
	profileSource = "'" + kernelVolume + "/apparmor/" + profileFile + "'"
	cachedProfile = "/var/cache/lxc/apparmor/*/'" + profileFile + "'"
)

var errCompiled = errors.New("the start has compiled the AppArmor profile")

// awaitProfiles waits until each node has compiled the container's AppArmor profile.
func (c *cluster) awaitProfiles(ctx context.Context) error {
	return each(c.Nodes(), func(n *lab.Node) error {
		return await(ctx, vmFormLimit, "the compiled AppArmor profile on "+n.Name, func() error {
			// Each login takes processor time from the compiler, which has the lowest priority.
			_, err := sh(ctx, n, `for i in $(seq 30); do [ -e '/var/cache/keepone/apparmor/`+profileFile+`.json' ] && exit; sleep 1; done
				journalctl --no-pager -u keeponed --grep AppArmor; exit 1`)
			return err
		})
	})
}

// confinedAtOnce returns an error unless AppArmor enforces the generated profile for the container's init, and
// its start has compiled nothing.
func confinedAtOnce(ctx context.Context, holder *lab.Node) error {
	label, err := sh(ctx, holder, `cat /proc/$(lxc-info -P /var/lib/keepone/volumes -n one -pH)/attr/current`)
	if err != nil {
		return err
	}
	if !strings.HasPrefix(label, profileOfOne) || !strings.HasSuffix(label, " (enforce)") {
		return fmt.Errorf("the container's init has the AppArmor label %q, expected %s in enforce mode", label, profileOfOne)
	}
	// keepone writes the cached file before the source. The parser would replace it after the source.
	newest, err := sh(ctx, holder, "find "+cachedProfile+" -newercc "+profileSource)
	if err == nil && newest != "" {
		err = fmt.Errorf("%w: the parser wrote %s", errCompiled, newest)
	}
	return err
}

// profileDamaged starts the container although the prepared profile is damaged. It then adds a rule to the
// container's config, and removes it again. Each start must have the profile of its own config.
func profileDamaged(ctx context.Context, c *cluster) error {
	n := c.Node(1)
	stored := "'/var/cache/keepone/apparmor/" + profileFile + ".json'"
	// keeponed can't repair a directory in place of the stored profile.
	if err := c.restartAfter(ctx, n, "rm "+stored+" && mkdir "+stored); err != nil {
		return err
	}
	if err := confinedAtOnce(ctx, n); !errors.Is(err, errCompiled) {
		return errors.Join(errors.New("expected a confined container whose profile was compiled by its start"), err)
	}
	if _, err := sh(ctx, n, "rmdir "+stored+" && systemctl restart keeponed"); err != nil {
		return err
	}
	if err := c.awaitProfiles(ctx); err != nil {
		return err
	}
	if err := c.restartAfter(ctx, n, "echo 'lxc.apparmor.raw = deny /etc/hostname w,' >>"+kernelVolume+"/config"); err != nil {
		return err
	}
	const write = inside + `/bin/sh -c ": >>/etc/hostname"` // AppArmor does not mediate touch on an existing file
	if _, err := sh(ctx, n, "! "+write); err != nil {
		return fmt.Errorf("lxc.apparmor.raw has no effect: %w", err)
	}
	if err := c.restartAfter(ctx, n, "sed -i /lxc.apparmor.raw/d "+kernelVolume+"/config"); err != nil {
		return err
	}
	if _, err := sh(ctx, n, write); err != nil {
		return fmt.Errorf("the container has the profile of its last config: %w", err)
	}
	return confinedAtOnce(ctx, n)
}

// restartAfter runs a shell command on the holder, and restarts the service.
func (c *cluster) restartAfter(ctx context.Context, holder *lab.Node, line string) error {
	if _, err := sh(ctx, holder, line); err != nil {
		return err
	}
	if _, err := c.keepone(ctx, holder, "service", "restart", service, "--yes"); err != nil {
		return err
	}
	return c.awaitRunning(ctx, vmFormLimit)
}

// parserMissing expects doctor to name a node that has AppArmor without its parser.
func parserMissing(ctx context.Context, c *cluster) error {
	n := c.Node(1)
	out, err := sh(ctx, n, "mv /sbin/apparmor_parser /root/; keepone doctor; mv /root/apparmor_parser /sbin/")
	return errors.Join(err, contains("doctor", strings.Join(strings.Fields(out), " "), []string{"apparmor_parser is missing"}))
}

// noProfileOfClone returns an error if a rehearsal has left its profile in the kernel or in LXC's cache.
func noProfileOfClone(ctx context.Context, n *lab.Node) error {
	left, err := sh(ctx, n, `cd /sys/kernel/security/apparmor && { cat profiles; ls policy/namespaces /var/cache/lxc/apparmor/*; } | grep rehearsals; true`)
	if err != nil || left != "" {
		return errors.Join(err, fmt.Errorf("the clone's AppArmor profile is left: %s", left))
	}
	return nil
}
