// Package web tests the web page in Chromium.
package web

import (
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/browser"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// Cases returns the cases of this package.
func Cases() []lab.Case {
	return []lab.Case{
		harness.Setup{}.Case("web/browser", webBrowser),
		harness.Setup{Edit: harness.ScheduleBackups, Takes: 2 * time.Minute}.Case("web/cloud", withCloud(lostHostOnThePage)),
		harness.Setup{Takes: time.Minute}.Case("web/pulled-plug", withCloud(pulledPlugOnThePage)),
		harness.Setup{Takes: time.Minute}.Case("web/blackout", withCloud(blackoutOnThePage)),
		harness.Setup{Takes: 2 * time.Minute}.Case("web/battery", withCloud(batteryOnThePage)),
		harness.Setup{Takes: time.Minute}.Case("web/halted-roll", withCloud(haltedRollOnThePage)),
		harness.Setup{Edit: harness.BMCAlone}.Case("web/drill", webDrill),
		// It measures the updates of a page on which nothing happens. Beside other cases the checks of BMCs time out, and the
		// page reports each of them.
		harness.Setup{Nodes: lab.MaxNodes, Edit: browser.OnSharedCores, Alone: true, Takes: 3 * time.Minute}.Case("web/large-cloud", largeCloudOnThePage),
		harness.Setup{}.Case("web/load", webLoad),
		harness.Setup{}.Case("web/two-people", atNight(twoPeople)),
		harness.Setup{}.Case("web/ordered-failover", atNight(orderedFailover)),
		harness.Setup{Edit: harness.BMCAlone}.Case("web/stuck-fence", atNight(stuckFence)),
		harness.Setup{}.Case("web/logout", atNight(logoutEverywhere)),
		harness.Setup{}.Case("web/no-quorum", atNight(lostQuorum)),
		harness.Setup{}.Case("web/isolated-holder", atNight(isolatedHolder)),
		harness.Setup{}.Case("web/lost-connection", atNight(lostConnection)),
		harness.Setup{}.Case("web/without-ca", atNight(withoutCA, browser.WithoutCA)),
		harness.Setup{}.Case("web/double-click", atNight(doubleClick)),
		harness.Setup{Takes: 2 * time.Minute}.Case("web/switch-reboot", withCloud(switchRebootOnThePage)),
		harness.Setup{Bare: true}.Case("web/fifteen-nodes", fifteenNodes),
		pcmk.WithAgents(harness.Setup{Form: pcmk.FormRecommended, Takes: 2 * time.Minute}.Case("pcmk/page", atNight(underPacemaker))),
	}
}
