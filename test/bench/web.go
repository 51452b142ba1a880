package bench

import (
	"context"
	"errors"
	"io"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/browser"
	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	benches = append(benches, benchCase{
		name: "web-large", unit: "s", nodes: lab.MaxNodes, mark: mark{Median: 1, Max: 1}, edit: browser.OnSharedCores, run: measureLargePage,
		note: "Chromium loads the page of 15 nodes, 100 hosts and 5,000 VMs, beside all of them. The phases include the time for the login page, and the size of the page and of its updates",
	})
}

// measureWeb measures keepone-web and keeponed on the leader: at rest, and while one browser shows the page.
func measureWeb(measure func(ctx context.Context, n *lab.Node, pid string) (float64, error)) func(context.Context, *harness.Cluster) (harness.Sample, error) {
	return func(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
		if err := c.AwaitSettled(ctx); err != nil {
			return harness.Sample{}, err
		}
		status, err := c.Status(ctx, c.AnyUp())
		if err != nil {
			return harness.Sample{}, err
		}
		n := c.AnyUp(c.Named(status.Leader), c.Named(status.Services[0].Holder)) // a restart of the leader would make another one lead
		at, err := browser.Serve(ctx, c, n)
		if err != nil {
			return harness.Sample{}, err
		}
		token, err := browser.Token(ctx, c, "display", "view")
		if err != nil {
			return harness.Sample{}, err
		}
		page, err := n.Exec(ctx, "pidof", "-s", "keepone-web")
		if err != nil {
			return harness.Sample{}, err
		}
		s := harness.Sample{Phases: map[string]float64{}}
		both := func(when string) error {
			if err := harness.Pass(ctx, 10*time.Second); err != nil { // until everything after a start has ended
				return err
			}
			var web, daemon float64
			var webErr, daemonErr error
			var all sync.WaitGroup
			all.Go(func() { web, webErr = measure(ctx, n, strings.TrimSpace(page)) })
			all.Go(func() { daemon, daemonErr = measure(ctx, n, strconv.Itoa(n.PID(ctx, lab.Daemon))) })
			all.Wait()
			s.Phases["page "+when], s.Phases["daemon "+when] = web, daemon
			return errors.Join(webErr, daemonErr)
		}
		if err := both("idle"); err != nil {
			return s, err
		}
		s.Value = s.Phases["page idle"]
		browser, err := openPage(ctx, at, token)
		if err != nil {
			return s, err
		}
		return s, errors.Join(both("visited"), browser.Close())
	}
}

// openPage follows the updates of a page until it is closed.
func openPage(ctx context.Context, at, token string) (io.Closer, error) {
	stream, err := browser.RequestUpdates(ctx, at, token)
	if err != nil {
		return nil, err
	}
	go func() { _, _ = io.Copy(io.Discard, stream) }() // returns when the page is closed
	return stream, nil
}

func measureLargePage(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	const updates = 20
	var result harness.Sample
	err := browser.WithLargeSite(ctx, c, func(s browser.LargeSite) error {
		var login, cloud browser.PageLoad
		var rest int
		leave := s.Orders(browser.Order{Do: "open", In: "about:blank"})
		err := harness.InTurn(
			s.Orders(browser.Order{Do: "window", Size: browser.Desktop}),
			leave, func() error { return harness.Pass(ctx, 15*time.Second) }, // keepone-web then has nothing ready
			s.RaisePriority, // a visitor has processors of their own
			s.Load(s.URL+"/login", &login),
			leave, func() error { return harness.Pass(ctx, 3*time.Second) },
			s.Load(s.URL, &cloud), s.Sees(browser.Has("#vm-count", "5000 VMs")),
			func() (err error) { _, rest, err = s.BytesOfUpdates(ctx, updates); return err },
		)
		result = harness.Sample{Value: cloud.LoadEventEnd / 1000, Phases: map[string]float64{
			"node":         (cloud.ResponseEnd - cloud.RequestStart) / 1000,
			"browser":      (cloud.LoadEventEnd - cloud.ResponseEnd + cloud.RequestStart) / 1000,
			"login-page":   login.LoadEventEnd / 1000,
			"page-kb":      cloud.DecodedBodySize / 1000,
			"update-bytes": float64(rest) / updates,
		}}
		return err
	})
	return result, err
}
