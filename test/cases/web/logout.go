package web

import (
	"context"
	"fmt"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/browser"
	"github.com/keepone-ha/keepone/test/lab"
)

// hasReloaded is true on a page whose own session has ended, because it has joined that of a link.
const hasReloaded = `performance.getEntriesByType("navigation")[0].type == "reload"`

// follows selects the link to the page of another node, which must show the cluster without a login.
func (n night) follows(node *lab.Node) func() error {
	return func() error {
		return harness.InTurn(
			n.clicks(fmt.Sprintf(`#peers a[href*="%s"]`, n.pages[node])),
			n.Sees(`document.body.dataset.node == "`+node.Name+`" && document.getElementById("live") && !location.hash.includes("pass")`))
	}
}

// isLoggedOut opens the page of a node with the cookie that the browser still has for it.
func (n night) isLoggedOut(node *lab.Node) func() error {
	return func() error {
		return harness.InTurn(n.Orders(browser.Order{Do: "open", In: n.of(node).URL + "/"}), n.Sees(browser.Has("#problem", "You have logged out")))
	}
}

// logoutEverywhere: a logout ends the session on each node that the browser has visited, wherever it is made. That
// holds for a second login in the same browser, and without a quorum.
func logoutEverywhere(ctx context.Context, n night) error {
	first, second := n.holder, n.other
	third := n.AnyUp(first, second)
	logOutHere := func() error { return logOut(n.Visit) }
	logIn := func(node *lab.Node) func() error {
		return func() error {
			return harness.InTurn(n.Orders(browser.Order{Do: "open", In: n.of(node).URL + "/"}), n.EntersToken(n.token))
		}
	}
	others := []*lab.Node{first, third}
	return harness.InTurn(
		logIn(first), n.follows(second), logOutHere, n.isLoggedOut(first),

		logIn(first), n.follows(second), n.follows(first), logOutHere, n.isLoggedOut(second),

		logIn(second), logIn(first), n.follows(second), n.Sees(hasReloaded+` && document.querySelector('a[href^="/do/"]')`),
		n.follows(third), logOutHere, n.isLoggedOut(first), n.isLoggedOut(second),

		logIn(first), n.follows(second),
		func() error {
			return harness.Each(others, func(node *lab.Node) error { return node.Stop(ctx, lab.Daemon) })
		},
		logOutHere,
		func() error {
			return harness.Each(others, func(node *lab.Node) error { return harness.Boot(ctx, node) })
		},
		func() error { return n.Recover(ctx) }, n.isLoggedOut(first),
	)
}
