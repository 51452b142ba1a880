package web

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/browser"
)

// webDrill starts a failover drill on the web page, and closes the browser at once. The drill powers the
// holder off. It ends with the service on another node, and with the holder powered on again.
func webDrill(ctx context.Context, c *harness.Cluster) error {
	if err := c.AwaitSettled(ctx); err != nil {
		return err
	}
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	seat := c.AnyUp(holder)
	at, err := browser.Serve(ctx, c, seat)
	if err != nil {
		return err
	}
	token, err := browser.Token(ctx, c, "ann", "operate")
	if err != nil {
		return err
	}
	if err := c.Recover(ctx); err != nil {
		return err
	}
	start := func(confirm string, want int) error {
		return harness.Await(ctx, harness.FormLimit, "drill on the web page", func() error { // a new leader waits for the reports of the nodes
			status, text, err := postPage(ctx, at, token, "/do/drill-failover", url.Values{"service": {harness.Service}, "confirm": {confirm}})
			if err == nil && status != want {
				err = fmt.Errorf("status %d, want %d: %s", status, want, text)
			}
			return err
		})
	}
	if err := errors.Join(start("yes", http.StatusUnprocessableEntity), start(harness.Service, http.StatusSeeOther)); err != nil {
		return err
	}
	if _, err := c.AwaitHolder(ctx, harness.TakeoverBound, holder); err != nil {
		return err
	}
	if err := harness.Await(ctx, time.Minute, holder.Name+" online again", func() error {
		s, err := c.Status(ctx, seat)
		for _, n := range s.Nodes {
			if n.Name == holder.Name && (n.State != "online" || !holder.IsUp()) {
				err = fmt.Errorf("it is %s", n.State)
			}
		}
		return err
	}); err != nil {
		return err
	}
	return c.Says(ctx, seat, []string{"history", "--all"}, "drill: "+harness.Service+" failed over from "+holder.Name+" to ", "ann (web page) on "+seat.Name, "power-off ordered")
}

// postPage sends a form, and returns the answer without its redirect.
func postPage(ctx context.Context, at, token, path string, fields url.Values) (status int, text string, err error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+at+path, strings.NewReader(fields.Encode()))
	if err != nil {
		return 0, "", err
	}
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.AddCookie(&http.Cookie{Name: "__Host-keepone", Value: token})
	browser := http.Client{
		Transport: &http.Transport{TLSClientConfig: browser.TLS, DisableKeepAlives: true}, Timeout: 15 * time.Second,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	answer, err := browser.Do(r)
	if err != nil {
		return 0, "", err
	}
	body, err := io.ReadAll(answer.Body)
	return answer.StatusCode, string(body), errors.Join(err, answer.Body.Close())
}
