package cases

import (
	"context"
	"fmt"
	"strings"
	"time"
)

func init() {
	add("volume/rehearse-booted", kind{edit: func(c *cluster) {
		c.document = strings.NewReplacer("failures = 4\n", "failures = 4\naction = \"warn\"\n", `stop_limit = "10s"`, fmt.Sprintf("stop_limit = %q", killedAfter)).Replace(c.document)
	}}, rehearseBooted)
}

// killedAfter is longer than a whole rehearsal on a busy machine. A clone that does not shut down is killed
// only then.
const killedAfter = time.Minute

// rehearseBooted rehearses with systemd in the clone, and without a probe that shows when the clone works,
// as `keepone init` writes it. The command runs once systemd has started everything, and the restart after
// it is orderly.
func rehearseBooted(ctx context.Context, c *cluster) error {
	holder, _, err := c.holder(ctx, c.anyUp())
	if err != nil {
		return err
	}
	if _, err := sh(ctx, holder, debianInside); err != nil { // it applies to the clone, the service keeps running
		return err
	}
	began := time.Now()
	out, err := c.keepone(ctx, c.anyUp(holder), "service", "rehearse", service, "--", "sh", "-c", "systemctl is-system-running; systemctl is-active frontend multi-user.target")
	if err != nil {
		return err
	}
	if took := time.Since(began); took > killedAfter {
		return fmt.Errorf("the clone's systemd did not shut down, and was killed: the rehearsal took %s: %s", took, out)
	}
	return contains("the rehearsal", out, []string{"\nactive\nactive\n", "No probe was checked"})
}
