package web

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/browser"
	"github.com/keepone-ha/keepone/test/lab"
)

// webBrowser uses the web page as an operator does: it sees a failover without a reload, and moves the
// service. With the role view it can only look.
func webBrowser(ctx context.Context, c *harness.Cluster) (err error) {
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	page := c.AnyUp(holder)
	at, err := browser.Serve(ctx, c, page)
	if err != nil {
		return err
	}
	if err := c.AwaitCandidates(ctx, harness.FormLimit); err != nil {
		return err
	}
	operator, err := browser.Token(ctx, c, "ann", "operate")
	if err != nil {
		return err
	}
	viewer, err := browser.Token(ctx, c, "display", "view")
	if err != nil {
		return err
	}
	b, err := browser.Open(ctx, c)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.Close()) }()
	w := browser.Visit{Cluster: c, Browser: b, URL: "https://" + at}
	for _, step := range []struct {
		name string
		do   func() error
	}{
		{"log in", func() error { return w.LogIn(operator) }},
		{"watch a failover", func() error { return watchFailover(ctx, w, holder) }},
		{"take pictures", pictures(w, "failover")},
		{"move the service", func() error { return moveService(ctx, w) }},
		{"lose the connection", func() error { return loseConnection(ctx, w, page) }},
		{"log in to look", func() error { return errors.Join(logOut(w), w.LogIn(viewer)) }},
		{"act without the role", func() error { return actWithoutRole(ctx, w) }},
		{"faults of the page", func() error { return noFaults(w) }},
	} {
		c.Logf("== %s", step.name)
		if err := step.do(); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
	}
	return nil
}

func logOut(w browser.Visit) error {
	return harness.InTurn(w.Orders(browser.Order{Do: "click", In: "header button"}), w.Sees(`document.getElementById("token")`))
}

// moveOpenedRow shows the page with the opened row last and then first, as when its node loses and gets a fault.
const moveOpenedRow = `for (const where of ["append", "prepend"]) {
	const copy = document.getElementById("live").cloneNode(true);
	const row = copy.querySelector('[data-key="' + details.closest("[data-key]").dataset.key + '"]');
	row.parentElement[where](row);
	show(copy.outerHTML);
}`

// watchFailover cuts the holder's power. The open page shows the failover, and keeps what its reader has
// opened, selected and focused.
func watchFailover(ctx context.Context, w browser.Visit, holder *lab.Node) error {
	// The text of the focused row is not compared, because it changes with the node's roles and faults.
	const opened = `[document.activeElement === details.querySelector("summary"), getSelection().toString(), details.open,
		details.isConnected, scrollY > 0]`
	var before, after []any
	err := harness.InTurn(w.Sees(browser.RunsOn(holder.Name)), w.IsAccessible, func() error {
		return w.Evaluate(fmt.Sprintf(`
			var details = document.querySelector('[data-key="node %s"] details');
			details.querySelector("summary").click();
			details.querySelector("summary").focus();
			getSelection().selectAllChildren(details.querySelector("dt"));
			scrollTo(0, 300);
			%s`, w.AnyUp(holder).Name, opened), &before)
	})
	if err != nil {
		return err
	}
	t, err := w.FailOver(ctx, harness.TakeoverBound, harness.PowerCut)
	if err != nil {
		return err
	}
	title := fmt.Sprintf("Front-end moved from %s to %s in", holder.Name, t.To.Name)
	err = harness.InTurn(
		func() error { return harness.NothingLost(t.Verdict) },
		w.Sees(browser.RunsOn(t.To.Name)),
		w.Sees(browser.Has("#timeline > li.now", title)+" && "+browser.Has("#timeline .phases", "Fencing")),
		w.Orders(browser.Order{Do: "evaluate", In: moveOpenedRow}),
		func() error { return w.Evaluate(opened, &after) }, // after a reload there would be no details
	)
	if err != nil {
		return err
	}
	if !slices.Equal(before, after) || before[0] != true || before[1] == "" || before[2] != true {
		return fmt.Errorf("focus, selection, details and position were %v and became %v", before, after)
	}
	return w.IsAccessible()
}

// moveService moves the service by the page. The history says who did it.
func moveService(ctx context.Context, w browser.Visit) error {
	holder, _, err := w.Holder(ctx, w.AnyUp())
	if err != nil {
		return err
	}
	const link = `a[href^="/do/switchover"]`
	err = harness.InTurn(
		func() error { return w.AwaitCandidates(ctx, harness.FormLimit) },
		w.Sees(fmt.Sprintf("document.querySelector(%q)", link)),
		w.Orders(browser.Order{Do: "click", In: link}),
		w.Sees(`document.querySelector("form select")`), w.IsAccessible,
		w.Orders(browser.Order{Do: "screenshot", In: picture(w, "web-confirm")}, browser.Order{Do: "click", In: "button.main"}),
	)
	if err != nil {
		return err
	}
	to, err := w.AwaitHolder(ctx, harness.TakeoverBound, holder)
	if err != nil {
		return err
	}
	if err := w.Await(browser.PageLimit, browser.RunsOn(to.Name)); err != nil {
		return err
	}
	events, err := w.History(ctx, to)
	if err == nil && !slices.ContainsFunc(events, func(e harness.Event) bool {
		return strings.Contains(e.Reason, "ann") && strings.Contains(e.Reason, "switchover")
	}) {
		err = errors.New("the history does not say who moved the service")
	}
	return err
}

// loseConnection restarts the daemon of the node that serves the page. The page says that it has no
// connection, and finds the new daemon.
func loseConnection(ctx context.Context, w browser.Visit, n *lab.Node) error {
	const lost = `!document.getElementById("connection").hidden`
	return harness.InTurn(
		w.Sees("!("+lost+")"),
		func() error { return n.Stop(ctx, lab.Daemon) },
		w.Sees(lost),
		func() error { return harness.Boot(ctx, n) },
		func() error { return w.Await(2*browser.PageLimit, "!("+lost+")") },
	)
}

// actWithoutRole tries to drain a node with the role view. The page offers no action, and the server
// refuses the request.
func actWithoutRole(ctx context.Context, w browser.Visit) error {
	var offers int
	if err := w.Evaluate(`document.querySelectorAll('a[href^="/do/"]').length`, &offers); err != nil {
		return err
	}
	if offers > 0 {
		return fmt.Errorf("a viewer is offered %d actions", offers)
	}
	n := w.AnyUp()
	err := harness.InTurn(
		w.Orders(browser.Order{Do: "evaluate", In: fmt.Sprintf(
			`fetch("/do/drain", {method: "POST", body: new URLSearchParams({node: %q, confirm: "yes"})}); 0`, n.Name)}),
		w.Sees(`document.getElementById("notice")?.textContent.includes("display may only view")`),
	)
	if err != nil {
		return err
	}
	out, err := w.Keepone(ctx, n, "node", "list")
	if err == nil && (!strings.Contains(out, n.Name) || strings.Contains(out, "drained")) {
		err = errors.New("a viewer drained a node")
	}
	return err
}

// noFaults returns what Chromium reported about the pages, besides refused logins and lost connections.
func noFaults(w browser.Visit) error { return noFaultsBut(w) }

// noFaultsBut is noFaults, and also accepts faults with some words.
func noFaultsBut(w browser.Visit, expected ...string) error {
	expected = append(expected, "status of 401", "net::ERR_")
	var all []string
	if err := w.Ask(browser.Order{Do: "faults"}, &all); err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(fault string) bool {
		return slices.ContainsFunc(expected, func(words string) bool { return strings.Contains(fault, words) })
	})
	if len(all) > 0 {
		return errors.New(strings.Join(all, "; "))
	}
	return nil
}
