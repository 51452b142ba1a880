package web

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/browser"
	"github.com/keepone-ha/keepone/test/lab"
)

// webLoad fails over twice, the second time while the leader's web page gets more requests than it can
// answer. No lease ends, the leader stays, and the failover takes about as long as the first one.
func webLoad(ctx context.Context, c *harness.Cluster) error {
	var pages []string
	for _, n := range c.Nodes() {
		at, err := browser.Serve(ctx, c, n)
		if err != nil {
			return err
		}
		pages = append(pages, at)
	}
	token, err := browser.Token(ctx, c, "display", "view")
	if err != nil {
		return err
	}
	if err := c.Recover(ctx); err != nil {
		return err
	}
	quiet, err := c.FailOver(ctx, harness.TakeoverBound, harness.PowerCut)
	if err != nil {
		return err
	}
	if err := errors.Join(harness.NothingLost(quiet.Verdict), c.Recover(ctx)); err != nil {
		return err
	}
	before, err := c.Status(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	leader := c.Named(before.Leader)
	from := c.AnyUp(leader, c.Named(before.Services[0].Holder))
	load := startWebLoad(ctx, from, pages[leader.Index-1], token)
	defer load.Stop()
	if err := harness.Pass(ctx, 5*time.Second); err != nil { // longer than a lease
		return err
	}
	during, err := c.Status(ctx, leader)
	if err != nil {
		return err
	}
	if err := unchanged(before, during); err != nil {
		return fmt.Errorf("under load, before the fault: %w", err)
	}
	busy, err := c.FailOver(ctx, harness.TakeoverBound, harness.PowerCut)
	if err != nil {
		return err
	}
	load.Stop()
	c.Logf("failover in %.2f s without load and %.2f s with it; %s", quiet.Took().Seconds(), busy.Took().Seconds(), load)
	after, err := c.Status(ctx, leader)
	if err != nil {
		return err
	}
	history, err := c.History(ctx, leader)
	if err != nil {
		return err
	}
	grants := 0 // the epoch does not count them, because a storage proof may raise it too
	for _, e := range history {
		if e.Kind == "grant" && e.Epoch > before.Services[0].Epoch {
			grants++
		}
	}
	if after.Leader != before.Leader || grants != 1 {
		return fmt.Errorf("%w: got leader %s and %d grants, want %s and 1", lab.ErrBroken, after.Leader, grants, before.Leader)
	}
	if most := 3*quiet.Took() + 3*time.Second; busy.Took() > most {
		return fmt.Errorf("the failover took %s under load, and %s without", busy.Took(), quiet.Took())
	}
	return errors.Join(harness.NothingLost(busy.Verdict), load.Enough())
}

// unchanged returns an error if a node lost its lease or the leader changed.
func unchanged(before, after harness.Status) error {
	if after.Leader != before.Leader || after.Services[0].Epoch != before.Services[0].Epoch || after.Services[0].State != "running" {
		return fmt.Errorf("%+v became %+v", before, after)
	}
	for _, n := range after.Nodes {
		if n.State != "online" {
			return fmt.Errorf("%s is %s: %s", n.Name, n.State, n.Reason)
		}
	}
	return nil
}

// startWebLoad sends requests from a node until stop is called.
func startWebLoad(ctx context.Context, from *lab.Node, at, token string) *browser.Requests {
	ctx, cancel := context.WithCancel(ctx)
	l := &browser.Requests{At: at, Token: token, Cancel: cancel}
	const visitorsOfEach = 16
	for range visitorsOfEach {
		for _, visit := range []func(context.Context) error{l.Idle, l.Page, l.Login} {
			l.Visitors.Go(func() { l.Visit(ctx, from, visit) })
		}
	}
	return l
}
