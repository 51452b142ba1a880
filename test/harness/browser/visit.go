// Package browser visits a cluster's web page, with Chromium or with plain requests.
package browser

import (
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
)

const PageLimit = 10 * time.Second // for a change of the page

// Visit is a visit to the web page of one node.
type Visit struct {
	*harness.Cluster
	*Browser
	URL string
}

var ListIsCurrent = Lacks("may be out of date")

func (w Visit) Orders(orders ...Order) func() error {
	return func() error { return w.Do(orders...) }
}

func (w Visit) Sees(expression string) func() error {
	return func() error { return w.Await(PageLimit, expression) }
}

// LogIn tries a wrong token first.
func (w Visit) LogIn(token string) error {
	return harness.InTurn(
		w.Orders(Order{Do: "window", Size: PhoneSize}, Order{Do: "open", In: w.URL + "/"}), w.IsAccessible,
		w.Orders(Order{Do: "type", In: "#token", Text: "wrong"}, Order{Do: "click", In: "button.main"}),
		w.Sees(Has("#problem[role=alert]", "token is not valid")), w.showsNoState,
		w.EntersToken(token),
	)
}

// EntersToken logs in on the login page that is open.
func (w Visit) EntersToken(token string) func() error {
	return func() error {
		return harness.InTurn(
			w.Orders(Order{Do: "type", In: "#token", Text: token}, Order{Do: "click", In: "button.main"}),
			w.Sees(`document.getElementById("live")`),
		)
	}
}

// showsNoState returns an error if the login page says anything about the cluster.
func (w Visit) showsNoState() error {
	var text string
	err := w.Evaluate("document.body.textContent", &text)
	if err == nil && (strings.Contains(text, "runs on") || strings.Contains(text, w.Address)) {
		err = fmt.Errorf("without a login the page shows %q", text)
	}
	return err
}

// RunsOn is true when the overview says that the service runs on a node.
func RunsOn(node string) string {
	return Has(`#overview [data-key="Front-end"]`, "running on "+node+" ")
}

// IsAccessible checks the page as a screen reader sees it, and that fingers hit its controls.
func (w Visit) IsAccessible() error {
	var controls []struct{ Role, Name string }
	var headings, twice int
	var small []string
	err := harness.InTurn(
		func() error { return w.Ask(Order{Do: "controls"}, &controls) },
		func() error { return w.Evaluate(`document.querySelectorAll("h1").length`, &headings) },
		func() error {
			return w.Evaluate(`(() => { const ids = [...document.querySelectorAll("[id]")].map((e) => e.id); return ids.length - new Set(ids).size; })()`, &twice)
		},
		func() error {
			return w.Evaluate(`[...document.querySelectorAll("button, input:not([type=hidden]), select, summary, a.button")].
				filter((e) => e.checkVisibility() && e.getBoundingClientRect().height < 44).map((e) => e.textContent)`, &small)
		},
	)
	if err != nil {
		return err
	}
	if headings != 1 || twice > 0 || len(small) > 0 {
		return fmt.Errorf("%d main headings, %d IDs that are not unique, controls that are too small for a finger: %q", headings, twice, small)
	}
	named := 0
	for _, control := range controls {
		switch control.Role {
		case "main", "banner", "contentinfo", "status", "alert": // they need no name
			continue
		}
		if named++; strings.TrimSpace(control.Name) == "" {
			return fmt.Errorf("a %s has no name", control.Role)
		}
	}
	if named < 2 {
		return fmt.Errorf("a screen reader finds only %v", controls)
	}
	return w.PassesAxe()
}

func (w Visit) Awaits(timeout time.Duration, expression string) func() error {
	return func() error { return w.Await(timeout, expression) }
}

// LogPage logs the text of the page, which explains most failures.
func (w Visit) LogPage() {
	var text string
	err := w.Evaluate("document.body.innerText", &text)
	w.Logf("the page (%v):\n%s", err, text)
}

// Lacks is true when the page does not show these words.
func Lacks(words string) string { return fmt.Sprintf(`!document.body.innerText.includes(%q)`, words) }

// Has is true when the first element of a kind has these words.
func Has(selector, words string) string {
	return fmt.Sprintf(`document.querySelector(%q)?.textContent.includes(%q)`, selector, words)
}
