package guests

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// isolatedHostDisconnectsItsVM twice. The first time maintenance mode prevents the storage fence, and a new keeponed connects the VM
// again. The second time the VM starts elsewhere, and the old copy has no network.
func isolatedHostDisconnectsItsVM(ctx context.Context, s *cloud.Estate) error {
	n, ids, err := fenceableVictim(ctx, s, "")
	if err != nil {
		return err
	}
	maintenance := func(args ...string) error {
		_, err := s.Keepone(ctx, s.AnyUp(n), append([]string{"maintenance"}, args...)...)
		return err
	}
	isolate := func() error { return n.Isolate(ctx, lab.AllLinks, lab.BothWays) }
	loseBMC(s, n)
	return harness.InTurn(
		func() error { return maintenance("on", "--for", "10m") },
		isolate,
		func() error { return awaitHeldPorts(ctx, n, 1) },
		func() error { return errors.Join(n.Stop(ctx, lab.Daemon), n.Heal(ctx), n.Start(ctx, lab.Daemon)) },
		func() error { return awaitHeldPorts(ctx, n, 0) },
		func() error {
			return harness.Await(ctx, cloud.RestartLimit, "a response of the guest", func() error {
				_, err := lab.VMRun(ctx, ids[0], "true")
				return err
			})
		},
		func() error { return errors.Join(s.KeepsWriting(ctx, ids[0]), s.ExpectStarts(ids[0], n.Name)) },
		func() error { return errors.Join(s.AwaitOnline(ctx, cloud.RestartLimit), maintenance("off")) },
		// The new keeponed has checked the host while the VM's Ceph client was still reconnecting, and repeats that.
		func() error { return s.AwaitAddressesKnown(ctx) },
		isolate,
		func() error { return awaitHeldPorts(ctx, n, 1) },
		func() error { return s.AwaitRestart(ctx, ids, n) },
		func() error { return errors.Join(awaitCopies(ctx, s, n, 1), awaitHeldPorts(ctx, n, 1)) },
		func() error { return errors.Join(n.Heal(ctx), awaitCopies(ctx, s, n, 0), s.AwaitBack(ctx, n)) },
	)
}

// awaitHeldPorts waits until a host has that many ports that keepone has taken down.
func awaitHeldPorts(ctx context.Context, n *lab.Node, want int) error {
	return harness.Await(ctx, cloud.DefaultGuestsAfter+30*time.Second, fmt.Sprintf("%d ports that are down on %s", want, n.Name), func() error {
		links, err := harness.Sh(ctx, n, "ip -o link show")
		held := 0
		for line := range strings.Lines(links) {
			if strings.Contains(line, "alias keepone-down") && strings.Contains(line, "state DOWN") {
				held++
			}
		}
		if err != nil || held != want {
			return errors.Join(err, fmt.Errorf("its links are: %s", links))
		}
		return nil
	})
}
