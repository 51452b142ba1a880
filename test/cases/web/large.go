package web

import (
	"context"
	"fmt"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/browser"
	"github.com/keepone-ha/keepone/test/lab"
)

func largeCloudOnThePage(ctx context.Context, c *harness.Cluster) error {
	hasAllTiles := fmt.Sprintf(`document.querySelectorAll(".tile").length >= %d`, lab.MaxNodes+harness.ManyHosts)
	return browser.WithLargeSite(ctx, c, func(s browser.LargeSite) error {
		return harness.InTurn(
			s.Sees(`[...document.querySelectorAll(".tile")].filter((e) => e.checkVisibility()).length < 30`),
			s.IsAccessible, pictures(s.Visit, "large-cloud"),
			s.Orders(browser.Order{Do: "click", In: "#more-hosts a"}), s.Sees(browser.Has("#more-hosts", "Show fewer hosts")), s.Sees(hasAllTiles),
			s.Sees(`document.body.textContent.indexOf("kvm9 ") < document.body.textContent.indexOf("kvm10 ")`),
			s.Orders(browser.Order{Do: "type", In: "#q", Text: "vm4999"}), s.Sees(browser.Has("#vm-count", "1 of 5000 VMs")), s.Sees(hasAllTiles),
			func() error {
				first, rest, err := s.BytesOfUpdates(ctx, 10)
				if err == nil && rest > first/10 {
					err = fmt.Errorf("the state has %d bytes, and ten updates have %d", first, rest)
				}
				return err
			},
			func() error { return noFaults(s.Visit) },
		)
	})
}
