package fencing

import (
	"context"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
)

// switchReboots takes all links of all nodes down and up, first at once and then one after the
// other, the holder's last.
func switchReboots(ctx context.Context, c *harness.Cluster) error {
	for _, apart := range []time.Duration{0, 2500 * time.Millisecond} {
		powerOffs, err := c.SwitchReboot(ctx, apart)
		if err != nil {
			return fmt.Errorf("ports %s apart: %w", apart, err)
		}
		if powerOffs > 0 {
			return fmt.Errorf("ports %s apart: %d power-offs", apart, powerOffs)
		}
	}
	return nil
}
