package volume

import (
	"context"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
)

// killedAfter is longer than a whole rehearsal on a busy machine. A clone that does not shut down is killed
// only then.
const killedAfter = time.Minute

// rehearseBooted rehearses with systemd in the clone, and without a probe that shows when the clone works,
// as `keepone init` writes it. The command runs once systemd has started everything, and the restart after
// it is orderly.
func rehearseBooted(ctx context.Context, c *harness.Cluster) error {
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	if _, err := harness.Sh(ctx, holder, machines.DebianInside); err != nil { // it applies to the clone, the service keeps running
		return err
	}
	began := time.Now()
	out, err := c.Keepone(ctx, c.AnyUp(holder), "service", "rehearse", harness.Service, "--", "sh", "-c", "systemctl is-system-running; systemctl is-active frontend multi-user.target")
	if err != nil {
		return err
	}
	if took := time.Since(began); took > killedAfter {
		return fmt.Errorf("the clone's systemd did not shut down, and was killed: the rehearsal took %s: %s", took, out)
	}
	return harness.Contains("the rehearsal", out, []string{"\nactive\nactive\n", "No probe was checked"})
}
