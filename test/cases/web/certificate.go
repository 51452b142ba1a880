package web

import (
	"context"
	"fmt"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/browser"
)

// withoutCA cuts the power of the node whose page is open in a browser that has not imported the CA. The page can't move by
// itself, so it offers the other nodes. The session survives the browser's warning.
func withoutCA(ctx context.Context, n night) error {
	acceptWarning := func() error { return harness.InTurn(n.clicks("#details-button"), n.clicks("#proceed-link")) }
	return harness.InTurn(
		n.Orders(
			browser.Order{Do: "window", Size: browser.PhoneSize},
			browser.Order{Do: "evaluate", In: fmt.Sprintf("location.assign(%q)", n.of(n.holder).URL)}),
		acceptWarning, n.Sees(`document.getElementById("token")`), n.EntersToken(n.token),
		n.Sees(`document.querySelectorAll("#peers a").length == 2`),
		func() error { return n.holder.PowerCut(ctx) },
		n.Awaits(3*browser.PageLimit, browser.Has("#untrusted:not([hidden])", "accept the certificate there")),
		n.IsAccessible, pictures(n.Visit, "without-ca"),
		n.clicks("#untrusted a"), acceptWarning,
		n.Awaits(3*browser.PageLimit, frontEndRuns+" && !location.hash"), n.Sees(offersLogin),
		n.clicks("#view-only a"), n.Sees(`document.getElementById("token")`), n.EntersToken(n.token),
		n.Sees(`!document.getElementById("view-only") && document.querySelector('a[href^="/do/"]')`),
	)
}
