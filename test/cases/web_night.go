package cases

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

	"github.com/keepone-ha/keepone/test/lab"
)

// What people see on a bad night. Each case saves pictures for a phone and a desktop.
func init() {
	add("web/two-people", kind{}, atNight(twoPeople))
	add("web/ordered-failover", kind{}, atNight(orderedFailover))
	add("web/stuck-fence", kind{edit: bmcAlone}, atNight(stuckFence))
	add("web/no-quorum", kind{}, atNight(lostQuorum))
	add("web/isolated-holder", kind{}, atNight(isolatedHolder))
	add("web/lost-connection", kind{}, atNight(lostConnection))
	add("web/fifteen-nodes", kind{bare: true}, fifteenNodes)
	lab.Register(lab.Case{Name: "web/values", Limit: caseLimit, Parallel: true, OnHost: goTests(map[string]string{
		"./pkg/operate/report":  "TestBMCThatOthersHaveNotTried|TestLostServiceCountsFromTheLoss",
		"./pkg/operate/metrics": "TestLeaseOfOldHolder",
		"./pkg/notify":          "TestLastCallOfHeartbeat",
		"./pkg/web/page":        "TestGrowthOfPredictions|TestWholeNight",
		"./pkg/web/server":      "TestChangesOfALargePage",
	})})
}

// night is a cluster in which each node serves its page, with ann's browser.
type night struct {
	webVisit
	holder, other *lab.Node
	pages         map[*lab.Node]string
	token         string
}

func atNight(play func(context.Context, night) error) func(context.Context, *cluster) error {
	return func(ctx context.Context, c *cluster) (err error) {
		n := night{pages: map[*lab.Node]string{}}
		for _, node := range c.Nodes() {
			if n.pages[node], err = c.serveWeb(ctx, node); err != nil {
				return err
			}
		}
		if n.token, err = c.webToken(ctx, "ann", "operate"); err != nil {
			return err
		}
		if err := c.recover(ctx); err != nil {
			return err
		}
		if n.holder, _, err = c.holder(ctx, c.anyUp()); err != nil {
			return err
		}
		b, err := c.openBrowser(ctx)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, b.close()) }()
		n.webVisit, n.other = webVisit{cluster: c, browser: b}, c.anyUp(n.holder)
		if err = play(ctx, n); err != nil {
			n.logPage()
		}
		return errors.Join(err, n.noFaults())
	}
}

// of returns a visit to the page of a node.
func (n night) of(node *lab.Node) webVisit {
	return webVisit{n.cluster, n.browser, "https://" + n.pages[node]}
}

// visit logs in on the page of a node. From then on the page notes each statement that it shows.
func (n night) visit(node *lab.Node) func() error {
	return func() error {
		return inTurn(
			func() error { return n.of(node).logIn(n.token) }, n.sees(runsOn(n.holder.Name)), n.sees(`document.querySelectorAll("#peers a").length == 2`),
			n.recordStatements)
	}
}

// recordStatements makes the page note each statement that it changes to, until another page is opened.
func (n night) recordStatements() error {
	return n.do(browserOrder{Do: "evaluate", In: `var said = new Set();
		var statement = () => document.querySelector(".statement [role=status]").innerText.replace(/\s+/g, " "), initial = statement();
		new MutationObserver(() => { if (statement() != initial) said.add(statement()); }).
			observe(document.body, {subtree: true, childList: true, characterData: true}); 0`})
}

// has is true when the first element of a kind has these words.
func has(selector, words string) string {
	return fmt.Sprintf(`document.querySelector(%q)?.textContent.includes(%q)`, selector, words)
}

// frontEndRuns is true when the overview says that the service runs on any node.
var frontEndRuns = has(`#overview [data-key="Front-end"]`, "running on ")

// hasSaid checks the statements since the visit: one has the first words, and none the second ones.
func (n night) hasSaid(words, never string) func() error {
	return func() error {
		var said []string
		err := n.evaluate("[...said]", &said)
		n.Logf("the page has said: %q", said)
		if all := strings.Join(said, "\n"); err == nil && (!strings.Contains(all, words) || strings.Contains(all, never)) {
			err = fmt.Errorf("the page has said %q: want %q, and never %q", said, words, never)
		}
		return err
	}
}

func (n night) runs(ctx context.Context, node *lab.Node, args ...string) func() error {
	return func() error {
		_, err := n.keepone(ctx, node, args...)
		return err
	}
}

func (n night) clicks(selector string) func() error {
	return func() error {
		return inTurn(n.sees(fmt.Sprintf("document.querySelector(%q)", selector)), n.orders(browserOrder{Do: "click", In: selector}))
	}
}

// twoPeople: bob moves the service while ann has the same form open. Her click must not move it back. Her own
// result ends when the state changes, and a drained node has its button in its card.
func twoPeople(ctx context.Context, n night) error {
	bob, err := n.webToken(ctx, "bob", "operate")
	if err != nil {
		return err
	}
	to := n.anyUp(n.holder, n.other)
	return inTurn(
		n.visit(n.other), n.clicks(`a[href^="/do/switchover"]`), n.sees(`document.querySelector("form select")`),
		func() error {
			_, _, err := postPage(ctx, n.pages[n.holder], bob, "/do/switchover", url.Values{"service": {service}, "node": {to.Name}, "confirm": {"yes"}})
			return err
		},
		func() error { _, err := n.awaitHolder(ctx, takeoverBound, n.holder); return err },
		n.clicks("button.main"), n.sees(has("#notice", "bob moved "+service+" to "+to.Name+" at ")), n.sees(runsOn(to.Name)), n.pictures("two-people"),
		func() error {
			out, err := n.keepone(ctx, n.other, "switchover", service, "--from", n.holder.Name)
			if err == nil {
				return errors.New("a switchover from the old holder was not refused")
			}
			return contains("switchover", out, []string{"bob moved " + service + " to " + to.Name})
		},

		n.runs(ctx, n.other, "drain", n.holder.Name, "--yes"), n.sees(has(".todo", n.holder.Name+" is drained")),
		n.clicks(`.cards a[href^="/do/mute"]`), n.clicks("button.main"), n.sees(has(".cards .word", "Muted by ann until")), n.pictures("muted"),
		n.runs(ctx, n.other, "unmute", "drained/"+n.holder.Name),
		n.clicks(`.steps a[href^="/do/undrain"]`), n.clicks("button.main"), n.sees(has("#notice", "Done: ")),
		n.runs(ctx, n.other, "switchover", service), n.sees(`!document.getElementById("notice")`),
		n.sees(has(`[data-key="service `+service+`"]`, "no outage")),
		func() error { return n.says(ctx, n.other, []string{"history", "--summary"}, "100.000%") },
	)
}

// orderedFailover: what an operator has ordered is no alarm. The holder's own page offers no drill, because
// the node that controls a drill must stay on.
func orderedFailover(ctx context.Context, n night) error {
	const drill = `document.querySelector('a[href^="/do/drill-failover"]')`
	return inTurn(
		n.visit(n.holder), n.sees(has(tileOf(n.holder)+" .forecast", "would restart")+" && !"+drill),
		n.visit(n.other), n.sees(drill),
		n.runs(ctx, n.other, "failover", service, "--yes"), n.sees(frontEndRuns),
		n.hasSaid("Failover requested by root. Wait.", "You have to act"),
	)
}

// stuckFence: the holder hangs, its BMC is dead, and only a BMC counts. One card has the steps on the first
// screen of a phone, and each command fits on a small console.
func stuckFence(ctx context.Context, n night) error {
	confirm := "keepone fence confirm " + n.holder.Name
	return inTurn(
		n.visit(n.other),
		func() error { n.holder.BMC().StopAnswering(); return n.holder.PowerCut(ctx) },
		n.sees(has(".cards h2", "Front-end is down")), n.hasSaid("Checking whether "+n.holder.Name+" has failed. Wait.", "Nothing is urgent"),
		func() error { return n.await(time.Minute, has(".todo", "You have to act")) },
		n.sees(`document.querySelectorAll(".cards > li").length == 1`), n.sees(has(".steps li:nth-child(2)", "Pull its power cord")), n.sees(has(".steps code", confirm)),
		n.sees(`document.querySelector(".steps").getBoundingClientRect().bottom < innerHeight && !document.querySelector(".cards details").open`),
		n.sees(`/on \S+ for \d\d s/.test(document.querySelector('[data-key="service `+service+`"] summary').textContent)`),
		n.isAccessible, n.pictures("stuck-fence"),
		func() error { return n.fitOnAScreen(ctx) },
		n.runs(ctx, n.other, "fence", "confirm", n.holder.Name, "--yes"), n.sees(frontEndRuns),
		func() error { return n.fitOnAScreen(ctx) },
	)
}

// fitOnAScreen runs the commands of a night in a terminal. Each must print at most 24 lines of 80 columns.
func (n night) fitOnAScreen(ctx context.Context) error {
	events, err := n.history(ctx, n.other)
	if err != nil {
		return err
	}
	for _, command := range []string{
		"status", "history", "history --summary", fmt.Sprint("explain ", events[len(events)-1].ID), "doctor", "what-if --lose " + n.other.Name, "fence list",
		"fence check", "service list", "node list",
	} {
		noAnswer := func(_, _ string) string { return "" }
		// On a terminal, stderr would also show progress, which scrolls away before the report.
		line := fmt.Sprintf("stty cols 80; %s %s 2>/run/stderr; cat /run/stderr", n.program(), command)
		out, _, err := runInTerminal(ctx, n.other, line, noAnswer) // some report problems by their exit code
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
	last := n.anyUp(n.holder, n.other)
	return inTurn(
		n.visit(n.holder), func() error { return errors.Join(n.other.PowerCut(ctx), last.PowerCut(ctx)) },
		n.sees(has("#live", "No leader responds. This is only what "+n.holder.Name+" knows.")), n.sees(has("h1", "Front-end is down")),
		n.sees(has(".steps li", "Power on "+n.other.Name+" or "+last.Name)),
		n.sees(`!document.body.innerText.includes("keepone recover") && !document.querySelector('a[href^="/do/"]') && `+has(".manual a", "Quorum lost permanently")),
		n.isAccessible, n.pictures("no-quorum"), n.logOut, func() error { return n.of(n.holder).logIn(n.token) },
	)
}

// isolatedHolder: the browser still reaches a holder that has lost the other nodes. Its page must not say that
// all is well, and its link leads to a page that knows more.
func isolatedHolder(ctx context.Context, n night) error {
	return inTurn(
		n.visit(n.holder),
		func() error {
			return errors.Join(n.holder.Partition(ctx, n.other), n.holder.Partition(ctx, n.anyUp(n.holder, n.other)))
		},
		n.sees(has(".cards h2", "No quorum: "+n.holder.Name+" can't reach")), n.hasSaid("Wait", "Nothing is urgent"), n.pictures("isolated-holder"),
		n.clicks("#peers a"), n.sees(`document.body.dataset.node && document.body.dataset.node != "`+n.holder.Name+`" && `+frontEndRuns),
	)
}

// lostConnection cuts the power of the node whose page is open. The page turns grey, and then moves to a
// node on which the browser has never logged in. There it may only view.
func lostConnection(ctx context.Context, n night) error {
	return inTurn(
		n.visit(n.holder), func() error { return n.holder.PowerCut(ctx) },
		n.sees(`document.title.startsWith("No connection to `+n.holder.Name+`") && !document.body.innerText.includes("Nothing is wrong")`),
		n.sees(has("#connection:not([hidden])", "Last known at")), n.pictures("lost-connection"),
		func() error {
			return n.await(3*pageLimit, has("#moved:not([hidden])", "The page of "+n.holder.Name+" did not respond"))
		},
		n.sees(frontEndRuns+` && !location.hash && !document.querySelector('a[href^="/do/"]')`), n.pictures("moved-on"),
	)
}

// fifteenNodes shows the sample of pkg/web/page with 15 nodes, 32 services and 100 hosts: a lab has no room
// for so many services.
func fifteenNodes(ctx context.Context, c *cluster) (err error) {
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
	b, err := c.openBrowser(ctx)
	if err != nil {
		return errors.Join(err, server.Close())
	}
	defer func() { err = errors.Join(err, b.close(), server.Close()) }()
	w := webVisit{c, b, "http://" + l.Addr().String()}
	return inTurn(
		w.orders(browserOrder{Do: "open", In: w.url}), w.pictures("fifteen-nodes"),
		w.sees(`[...document.querySelectorAll(".tile, .rows > li")].filter((e) => e.checkVisibility()).length < 25`),
		w.sees(has("#more-hosts", "99 standalone hosts")), w.isAccessible,
	)
}
