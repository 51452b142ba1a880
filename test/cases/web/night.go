package web

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/browser"
	"github.com/keepone-ha/keepone/test/lab"
)

// What people see on a bad night. Each case saves pictures for a phone and a desktop.

// night is a cluster in which each node serves its page, with ann's browser.
type night struct {
	browser.Visit
	holder, other *lab.Node
	pages         map[*lab.Node]string
	token         string
}

func atNight(play func(context.Context, night) error, options ...string) func(context.Context, *harness.Cluster) error {
	return func(ctx context.Context, c *harness.Cluster) (err error) {
		n := night{pages: map[*lab.Node]string{}}
		for _, node := range c.Nodes() {
			if n.pages[node], err = browser.Serve(ctx, c, node); err != nil {
				return err
			}
		}
		if n.token, err = browser.Token(ctx, c, "ann", "operate"); err != nil {
			return err
		}
		if err := c.Recover(ctx); err != nil {
			return err
		}
		if n.holder, _, err = c.Holder(ctx, c.AnyUp()); err != nil {
			return err
		}
		b, err := browser.Open(ctx, c, options...)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, b.Close()) }()
		n.Visit, n.other = browser.Visit{Cluster: c, Browser: b}, c.AnyUp(n.holder)
		if err = play(ctx, n); err != nil {
			n.LogPage()
		}
		return errors.Join(err, noFaults(n.Visit))
	}
}

// of returns a visit to the page of a node.
func (n night) of(node *lab.Node) browser.Visit {
	return browser.Visit{Cluster: n.Cluster, Browser: n.Browser, URL: "https://" + n.pages[node]}
}

// visit logs in on the page of a node. From then on the page notes each statement that it shows.
func (n night) visit(node *lab.Node) func() error {
	return func() error {
		return harness.InTurn(
			func() error { return n.of(node).LogIn(n.token) }, n.Sees(browser.RunsOn(n.holder.Name)), n.Sees(`document.querySelectorAll("#peers a").length == 2`),
			n.recordStatements)
	}
}

// recordStatements makes the page note each statement that it changes to, with its first card, until another page is opened.
func (n night) recordStatements() error {
	return n.Do(browser.Order{Do: "evaluate", In: `var said = new Set();
		var statement = () => document.querySelector(".statement [role=status]").innerText.replace(/\s+/g, " "), initial = statement();
		var firstCard = () => document.querySelector(".cards h2")?.textContent ?? "";
		new MutationObserver(() => { if (statement() != initial) said.add(statement() + " | " + firstCard()); }).
			observe(document.body, {subtree: true, childList: true, characterData: true}); 0`})
}

// frontEndRuns is true when the overview says that the service runs on any node.
var frontEndRuns = browser.Has(`#overview [data-key="Front-end"]`, "running on ")

// offersLogin is true on a page that may only view, because the reader has logged in on another node.
var offersLogin = browser.Has(`#view-only a[href="/login"]`, "log in with your token")

// hasSaid checks the statements since the visit: one has the first words, and none the second ones.
func (n night) hasSaid(words, never string) func() error {
	return func() error {
		var said []string
		err := n.Evaluate("[...said]", &said)
		n.Logf("the page has said: %q", said)
		if all := strings.Join(said, "\n"); err == nil && (!strings.Contains(all, words) || strings.Contains(all, never)) {
			err = fmt.Errorf("the page has said %q: want %q, and never %q", said, words, never)
		}
		return err
	}
}

func (n night) runs(ctx context.Context, node *lab.Node, args ...string) func() error {
	return func() error {
		_, err := n.Keepone(ctx, node, args...)
		return err
	}
}

func (n night) clicks(selector string) func() error {
	return func() error {
		return harness.InTurn(n.Sees(fmt.Sprintf("document.querySelector(%q)", selector)), n.Orders(browser.Order{Do: "click", In: selector}))
	}
}

// twoPeople: bob moves the service while ann has the same form open. Her click must not move it back. Her own
// result ends when the state changes, and a drained node has its button in its card.
func twoPeople(ctx context.Context, n night) error {
	bob, err := browser.Token(ctx, n.Visit.Cluster, "bob", "operate")
	if err != nil {
		return err
	}
	to := n.AnyUp(n.holder, n.other)
	return harness.InTurn(
		n.visit(n.other), n.clicks(`a[href^="/do/switchover"]`), n.Sees(`document.querySelector("form select")`),
		func() error {
			_, _, err := postPage(ctx, n.pages[n.holder], bob, "/do/switchover", url.Values{"service": {harness.Service}, "node": {to.Name}, "confirm": {"yes"}})
			return err
		},
		func() error { _, err := n.AwaitHolder(ctx, harness.TakeoverBound, n.holder); return err },
		n.clicks("button.main"), n.Sees(browser.Has("#notice", "bob moved "+harness.Service+" to "+to.Name+" at ")), n.Sees(browser.RunsOn(to.Name)), pictures(n.Visit, "two-people"),
		func() error {
			out, err := n.Keepone(ctx, n.other, "switchover", harness.Service, "--from", n.holder.Name)
			if err == nil {
				return errors.New("a switchover from the old holder was not refused")
			}
			return harness.Contains("switchover", out, []string{"bob moved " + harness.Service + " to " + to.Name})
		},

		n.runs(ctx, n.other, "drain", n.holder.Name, "--yes"), n.Sees(browser.Has(".todo", n.holder.Name+" is drained")),
		n.clicks(`.cards a[href^="/do/mute"]`), n.clicks("button.main"), n.Sees(browser.Has(".cards .word", "Muted by ann until")), pictures(n.Visit, "muted"),
		n.runs(ctx, n.other, "unmute", "drained/"+n.holder.Name),
		n.clicks(`.steps a[href^="/do/undrain"]`), n.clicks("button.main"), n.Sees(browser.Has("#notice", "Done: ")),
		n.runs(ctx, n.other, "switchover", harness.Service), n.Sees(`!document.getElementById("notice")`),
		n.Sees(browser.Has(`[data-key="service `+harness.Service+`"]`, "no outage")),
		func() error { return n.Says(ctx, n.other, []string{"history", "--summary"}, "100.000%") },
	)
}

// orderedFailover: what an operator has ordered is no alarm. The holder's own page offers no drill, because
// the node that controls a drill must stay on.
func orderedFailover(ctx context.Context, n night) error {
	const drill = `document.querySelector('a[href^="/do/drill-failover"]')`
	return harness.InTurn(
		n.visit(n.holder), n.Sees(browser.Has(tileOf(n.holder)+" .forecast", "would restart")+" && !"+drill),
		n.visit(n.other), n.Sees(drill),
		n.runs(ctx, n.other, "failover", harness.Service, "--yes"), n.Sees(frontEndRuns),
		n.hasSaid("Failover requested by root. Wait.", "You have to act"),
	)
}

// stuckFence: the holder hangs, its BMC is dead, and only a BMC counts. One card has the steps on the first
// screen of a phone, and each command fits on a small console.
func stuckFence(ctx context.Context, n night) error {
	confirm := "keepone fence confirm " + n.holder.Name
	return harness.InTurn(
		n.visit(n.other),
		func() error { n.holder.BMC().StopAnswering(); return n.holder.PowerCut(ctx) },
		n.Sees(browser.Has(".cards h2", "Front-end is down")), n.hasSaid("Checking whether "+n.holder.Name+" has failed. Wait.", "Nothing is urgent"),
		func() error { return n.Await(time.Minute, browser.Has(".todo", "You have to act")) },
		n.Sees(`document.querySelectorAll(".cards > li").length == 1`), n.Sees(browser.Has(".steps li:nth-child(2)", "Pull its power cord")), n.Sees(browser.Has(".steps code", confirm)),
		n.Sees(`document.querySelector(".steps").getBoundingClientRect().bottom < innerHeight && !document.querySelector(".cards details").open`),
		n.Sees(`/on \S+ for \d\d s/.test(document.querySelector('[data-key="service `+harness.Service+`"] summary').textContent)`),
		n.IsAccessible, pictures(n.Visit, "stuck-fence"),
		func() error { return n.fitOnAScreen(ctx) },
		n.runs(ctx, n.other, "fence", "confirm", n.holder.Name, "--yes"), n.Sees(frontEndRuns),
		func() error { return n.fitOnAScreen(ctx) },
	)
}

// fitOnAScreen runs the commands of a night in a terminal. Each must print at most 24 lines of 80 columns.
func (n night) fitOnAScreen(ctx context.Context) error {
	events, err := n.History(ctx, n.other)
	if err != nil {
		return err
	}
	for _, command := range []string{
		"status", "history", "history --summary", fmt.Sprint("explain ", events[len(events)-1].ID), "doctor", "what-if --lose " + n.other.Name, "fence list",
		"fence check", "service list", "node list",
	} {
		noAnswer := func(_, _ string) string { return "" }
		// On a terminal, stderr would also show progress, which scrolls away before the report.
		line := fmt.Sprintf("stty cols 80; %s %s 2>/run/stderr; cat /run/stderr", n.Program(), command)
		out, _, err := harness.RunInTerminal(ctx, n.other, line, noAnswer) // some report problems by their exit code
		if err != nil {
			return err
		}
		lines := strings.Split(strings.TrimSpace(out), "\n")
		for _, line := range lines {
			if len(lines) < 2 || len(lines) > 24 || utf8.RuneCountInString(line) > 80 {
				return fmt.Errorf("keepone %s prints %d lines, and one of %d columns:\n%s", command, len(lines), utf8.RuneCountInString(line), out)
			}
		}
	}
	return nil
}

// lostQuorum cuts the power of two nodes. The page of the third one says what to power on, and offers no
// recovery. A login is possible.
func lostQuorum(ctx context.Context, n night) error {
	last := n.AnyUp(n.holder, n.other)
	return harness.InTurn(
		n.visit(n.holder), func() error { return errors.Join(n.other.PowerCut(ctx), last.PowerCut(ctx)) },
		n.Sees(browser.Has("#live", "No leader responds. This is only what "+n.holder.Name+" knows.")), n.Sees(browser.Has("h1", "Front-end is paused")),
		n.Sees(browser.Has(".steps li", "If they are off, power on "+n.other.Name+" or "+last.Name)),
		n.Sees(`!document.body.innerText.includes("keepone recover") && !document.querySelector('a[href^="/do/"]') && `+browser.Has(".manual a", "Quorum lost permanently")),
		n.IsAccessible, pictures(n.Visit, "no-quorum"), func() error { return logOut(n.Visit) }, func() error { return n.of(n.holder).LogIn(n.token) },
	)
}

// isolatedHolder: the browser still reaches a holder that has lost the other nodes. Its page must not say that
// all is well, and its link leads to a page that knows more.
func isolatedHolder(ctx context.Context, n night) error {
	return harness.InTurn(
		n.visit(n.holder),
		func() error {
			return errors.Join(n.holder.Partition(ctx, n.other), n.holder.Partition(ctx, n.AnyUp(n.holder, n.other)))
		},
		n.Sees(browser.Has(".cards h2", "No quorum: "+n.holder.Name+" can't reach")), n.hasSaid("Wait", "Nothing is urgent"), pictures(n.Visit, "isolated-holder"),
		n.clicks("#peers a"), n.Sees(`document.body.dataset.node && document.body.dataset.node != "`+n.holder.Name+`" && `+frontEndRuns),
		n.Sees(offersLogin),
	)
}

// lostConnection cuts the power of the node whose page is open. The page turns grey, and then moves to a
// node on which the browser has never logged in. There it may only view.
func lostConnection(ctx context.Context, n night) error {
	return harness.InTurn(
		n.visit(n.holder), func() error { return n.holder.PowerCut(ctx) },
		n.Sees(`document.title.startsWith("No connection to `+n.holder.Name+`") && !document.body.innerText.includes("Nothing is wrong")`),
		n.Sees(browser.Has("#connection:not([hidden])", "Last known at")), pictures(n.Visit, "lost-connection"),
		func() error {
			return n.Await(3*browser.PageLimit, browser.Has("#moved:not([hidden])", "The page of "+n.holder.Name+" did not respond"))
		},
		n.Sees(frontEndRuns+` && !location.hash && !document.querySelector('a[href^="/do/"]')`), n.Sees(offersLogin), pictures(n.Visit, "moved-on"),
	)
}

// fifteenNodes shows the sample of pkg/web/page with 15 nodes, 32 services and 100 hosts: a lab has no room
// for so many services.
func fifteenNodes(ctx context.Context, c *harness.Cluster) (err error) {
	source := filepath.Join(filepath.Dir(c.BinDir), "pkg/web/page")
	text, err := os.ReadFile(filepath.Join(source, "testdata/large.html"))
	if err != nil {
		return err
	}
	routes := http.NewServeMux()
	routes.Handle("/assets/", http.FileServer(http.Dir(source)))
	routes.HandleFunc("/{$}", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = strings.NewReplacer("-HASH", "", ` data-live="/live"`, "").WriteString(w, string(text))
	})
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", lab.LabAddress+":0")
	if err != nil {
		return err
	}
	server := &http.Server{Handler: routes, ReadHeaderTimeout: time.Second}
	go func() { _ = server.Serve(l) }()
	b, err := browser.Open(ctx, c)
	if err != nil {
		return errors.Join(err, server.Close())
	}
	defer func() { err = errors.Join(err, b.Close(), server.Close()) }()
	w := browser.Visit{Cluster: c, Browser: b, URL: "http://" + l.Addr().String()}
	return harness.InTurn(
		w.Orders(browser.Order{Do: "open", In: w.URL}), pictures(w, "fifteen-nodes"),
		w.Sees(`[...document.querySelectorAll(".tile, .rows > li")].filter((e) => e.checkVisibility()).length < 25`),
		w.Sees(browser.Has("#more-hosts", "99 standalone hosts")), w.IsAccessible,
	)
}
