package machines

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

const (
	profileOfOne = "lxc-one_</var/lib/keepone/volumes>"
	ProfileFile  = "lxc-one_<-var-lib-keepone-volumes>"
	// profileSource and cachedProfile are quoted for a shell.
	profileSource = "'" + KernelVolume + "/apparmor/" + ProfileFile + "'"
	cachedProfile = "/var/cache/lxc/apparmor/*/'" + ProfileFile + "'"
)

var ErrCompiled = errors.New("the start has compiled the AppArmor profile")

// AwaitProfiles waits until each node has compiled the container's AppArmor profile.
func AwaitProfiles(ctx context.Context, c *harness.Cluster) error {
	return harness.Each(c.Nodes(), func(n *lab.Node) error {
		return harness.Await(ctx, FormLimit, "the compiled AppArmor profile on "+n.Name, func() error {
			// Each login takes processor time from the compiler, which has the lowest priority.
			_, err := harness.Sh(ctx, n, `for i in $(seq 30); do [ -e '/var/cache/keepone/apparmor/`+ProfileFile+`.json' ] && exit; sleep 1; done
				journalctl --no-pager -u keeponed --grep AppArmor; exit 1`)
			return err
		})
	})
}

// ConfinedAtOnce returns an error unless AppArmor enforces the generated profile for the container's init, and
// its start has compiled nothing.
func ConfinedAtOnce(ctx context.Context, holder *lab.Node) error {
	label, err := harness.Sh(ctx, holder, `cat /proc/$(lxc-info -P /var/lib/keepone/volumes -n one -pH)/attr/current`)
	if err != nil {
		return err
	}
	if !strings.HasPrefix(label, profileOfOne) || !strings.HasSuffix(label, " (enforce)") {
		return fmt.Errorf("the container's init has the AppArmor label %q, expected %s in enforce mode", label, profileOfOne)
	}
	// keepone writes the cached file before the source. The parser would replace it after the source.
	newest, err := harness.Sh(ctx, holder, "find "+cachedProfile+" -newercc "+profileSource)
	if err == nil && newest != "" {
		err = fmt.Errorf("%w: the parser wrote %s", ErrCompiled, newest)
	}
	return err
}

// NoProfileOfClone returns an error if a rehearsal has left its profile in the kernel or in LXC's cache.
func NoProfileOfClone(ctx context.Context, n *lab.Node) error {
	left, err := harness.Sh(ctx, n, `cd /sys/kernel/security/apparmor && { cat profiles; ls policy/namespaces /var/cache/lxc/apparmor/*; } | grep rehearsals; true`)
	if err != nil || left != "" {
		return errors.Join(err, fmt.Errorf("the clone's AppArmor profile is left: %s", left))
	}
	return nil
}
