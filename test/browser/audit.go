package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"

	"github.com/chromedp/chromedp"
)

const runAxe = `axe.run({resultTypes: ["violations"]}).then((result) => result.violations.map((v) => (
	{Rule: v.id, Impact: v.impact, Help: v.help, Elements: v.nodes.slice(0, 3).map((n) => n.html.slice(0, 200) + ": " + n.failureSummary)})))`

// audit returns the violations that axe-core finds in the page. The content security policy does not apply to
// scripts that the debugger evaluates.
func audit(ctx context.Context, axePath string) (json.RawMessage, error) {
	isLoaded, err := chromedp.Run(ctx, chromedp.Evaluate[bool](`typeof axe == "object"`))
	if err != nil {
		return nil, err
	}
	if !isLoaded {
		source, err := os.ReadFile(axePath)
		if err != nil {
			return nil, fmt.Errorf("read axe-core, which test/axe.sh downloads: %w", err)
		}
		if err := chromedp.Do(ctx, chromedp.Evaluate[chromedp.Void](string(source)+";0")); err != nil {
			return nil, fmt.Errorf("load axe-core: %w", err)
		}
	}
	return chromedp.Run(ctx, chromedp.Evaluate[json.RawMessage](runAxe, chromedp.EvalAwaitPromise))
}
