package notify

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// leaderLostWhileSending cuts the leader's power while a target has its message, but has not
// answered. The next leader must send it again. Then it calls heartbeat_url too.
func leaderLostWhileSending(ctx context.Context, c *harness.Cluster) error {
	const drained = "drain done"
	p := &harness.Phone{Log: c.Logf, Hold: drained, Held: make(chan struct{})}
	stop, err := p.Listen(ctx)
	if err != nil {
		return err
	}
	defer stop()

	if err := c.TargetsWork(ctx, p); err != nil {
		return err
	}
	s, err := c.Status(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	leader, holder := c.Named(s.Leader), c.Named(s.Services[0].Holder)
	third := c.AnyUp(leader, holder)
	if _, err := c.Keepone(ctx, third, "drain", third.Name, "--yes"); err != nil {
		return err
	}
	select {
	case <-p.Held:
	case <-time.After(30 * time.Second):
		return errors.New("no message about the drain within 30 s")
	}
	if err := leader.PowerCut(ctx); err != nil {
		return err
	}
	_, before := p.Got("")
	return harness.Await(ctx, time.Minute, "the message again, and heartbeats, from the next leader", func() error {
		if messages, pings := p.Got(drained); messages < 2 || pings <= before {
			return fmt.Errorf("%d messages, %d heartbeats after %d", messages, pings, before)
		}
		return nil
	})
}

// trueCauses has an operator order a failover, then loses the quorum, and then all nodes. Each message has the
// true cause, and the time that users waited.
func trueCauses(ctx context.Context, c *harness.Cluster) error {
	const dark = 15 * time.Second
	p := &harness.Phone{Log: c.Logf}
	stop, err := p.Listen(ctx)
	if err != nil {
		return err
	}
	defer stop()
	gets := func(pattern string) func() error {
		return func() error {
			return harness.Await(ctx, time.Minute, "a message like "+pattern, func() error {
				p.Mu.Lock()
				defer p.Mu.Unlock()
				if !slices.ContainsFunc(p.Texts, regexp.MustCompile(pattern).MatchString) {
					return fmt.Errorf("only %q", p.Texts)
				}
				return nil
			})
		}
	}
	cut := func(keepHolder bool) func() error {
		return func() error {
			holder, _, err := c.Holder(ctx, c.AnyUp())
			lost := slices.DeleteFunc(slices.Clone(c.Nodes()), func(n *lab.Node) bool { return keepHolder && n == holder })
			return errors.Join(err, harness.Each(lost, func(n *lab.Node) error { return n.PowerCut(ctx) }), harness.Pass(ctx, dark), c.Recover(ctx))
		}
	}
	err = harness.InTurn(
		func() error { return c.Recover(ctx) },
		func() error { _, err := c.Keepone(ctx, c.AnyUp(), "failover", harness.Service, "--yes"); return err },
		gets(`Front-end moved from n. to n. in .*, as requested by root\.`),
		cut(true), gets(`Front-end was paused for [1-4]\d s because its node reached no quorum`),
		cut(false), gets(`Most nodes were off at the same time, for up to \d\d+ s`),
	)
	for _, wrong := range []string{"lost its connection", "unreachable for 0."} {
		if messages, _ := p.Got(wrong); messages > 0 {
			err = errors.Join(err, fmt.Errorf("a message says %q", wrong))
		}
	}
	return err
}
