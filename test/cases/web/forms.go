package web

import (
	"context"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/browser"
)

// doubleClick sends each form twice, as a double click does. The page must report the first result, and the history one action.
func doubleClick(ctx context.Context, n night) error {
	twice := func(link string) func() error {
		return func() error {
			return harness.InTurn(
				n.clicks(link), n.Sees(`document.querySelector("button.main")`),
				// The browser cancels the first request of a fast double click, so a script makes sure that both arrive.
				n.Orders(browser.Order{Do: "evaluate", In: `var form = document.querySelector("button.main").form, button = form.querySelector("button.main");
					fetch(form.action, {method: "POST", body: new URLSearchParams(new FormData(form, button)), keepalive: true});
					setTimeout(() => button.click(), 200); 0`}),
				n.Sees(browser.Has("#notice", "Done")+" && "+browser.Lacks("Refused")),
			)
		}
	}
	drain := fmt.Sprintf(`a[href^="/do/drain"][href*=%q]`, n.other.Name)
	return harness.InTurn(
		n.visit(n.other), n.clicks(tileOf(n.other)+" summary"),
		twice(drain), twice(`.cards a[href^="/do/mute"]`),
		func() error { return n.hasOneEvent(ctx, "muted for") },
		n.runs(ctx, n.other, "unmute", "drained/"+n.other.Name), twice(`.steps a[href^="/do/undrain"]`),
	)
}

func (n night) hasOneEvent(ctx context.Context, words string) error {
	out, err := n.Keepone(ctx, n.other, "history")
	if count := strings.Count(out, words); err == nil && count != 1 {
		return fmt.Errorf("%d events say %q:\n%s", count, words, out)
	}
	return err
}
