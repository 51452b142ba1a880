package api

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
)

const (
	// beyondProbes is longer than the default probes need to give up a front-end.
	beyondProbes = 40 * time.Second
	// quickRestart is far below the 90 s after which systemd kills a unit that does not stop.
	quickRestart = 40 * time.Second
)

// wholeFrontEnd stops a unit of OpenNebula, stalls Ceph, and makes oned listen only on loopback. keepone reports the first, and
// restarts the front-end for none of them.
func wholeFrontEnd(ctx context.Context, c *harness.Cluster) error {
	if c.HasRealFrontend() { // the stand-in's container has the files of the setup already
		if _, err := cloud.EstateOf(ctx, c); err != nil {
			return err
		}
		if err := c.Says(ctx, c.AnyUp(), []string{"switchover", harness.Service, "--yes"}); err != nil {
			return err
		}
	}
	holder, epoch, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	inside := func(script string) func() error {
		return func() error { return c.Inside(ctx, holder, "sh", "-c", script) }
	}
	says := func(command string, words ...string) func() error {
		return func() error { return c.AwaitSaid(ctx, 90*time.Second, holder, strings.Fields(command), words...) }
	}
	awaitRunning := func() error { // by keepone's probes, because oned may not listen at the service's address
		return harness.Await(ctx, beyondProbes, "the running service", func() error {
			_, _, err := c.Holder(ctx, c.AnyUp())
			return err
		})
	}
	undisturbed := func(during func() error) func() error {
		return func() error {
			events, err := c.History(ctx, holder)
			if err := errors.Join(err, during(), awaitRunning(), c.StaysAt(ctx, holder, epoch)); err != nil {
				return err
			}
			return expectNoRestart(ctx, c, len(events))
		}
	}
	return harness.InTurn(
		inside("systemctl stop opennebula-flow"),
		says("status", "opennebula-flow.service is inactive", "OneFlow manages no service"),
		says("doctor", "opennebula-flow.service"),
		inside("systemctl start opennebula-flow"),
		undisturbed(func() error { return errors.Join(c.StopCeph(), harness.Pass(ctx, beyondProbes), c.ContinueCeph()) }),
		inside(`sed -i '/^LISTEN_ADDRESS/d' /etc/one/oned.conf && echo 'LISTEN_ADDRESS = "127.0.0.1"' >>/etc/one/oned.conf`),
		undisturbed(func() error {
			return errors.Join(inside(fmt.Sprintf("timeout %.0f systemctl restart opennebula", quickRestart.Seconds()))(), harness.Pass(ctx, beyondProbes))
		}),
		func() error {
			if c.AnswersNow(ctx) == nil {
				return errors.New("oned still listens at the service's address")
			}
			return c.Says(ctx, holder, []string{"switchover", harness.Service, "--yes"})
		},
		says("opennebula reconcile "+harness.Service, "Nothing"),
		awaitRunning,
	)
}

// expectNoRestart returns an error if an event after the first ones has stopped or started the front-end.
func expectNoRestart(ctx context.Context, c *harness.Cluster, known int) error {
	events, err := c.History(ctx, c.AnyUp())
	for _, e := range events[min(known, len(events)):] {
		if slices.Contains([]string{"restart", "started", "failover", "vacated"}, e.Kind) {
			err = errors.Join(err, fmt.Errorf("the history has %s: %s", e.Kind, e.Reason))
		}
	}
	return err
}
