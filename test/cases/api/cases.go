// Package api contains the cases that use nothing of the front-end but OpenNebula's API. They run with the stand-in, and with the
// real OpenNebula that FRONTEND names. See docs/dev/real-frontend.md.
package api

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// Cases returns the cases of this package.
func Cases() []lab.Case {
	shortWait := []harness.Edit{func(c *harness.Cluster) { c.Document += "\n[service.opennebula]\nguests_after = \"15s\"\n" }}
	all := []lab.Case{
		cloud.Setup{Real: true, Edits: shortWait, Takes: 4 * time.Minute}.Case("api/losses", losses),
		cloud.Setup{Takes: 2 * time.Minute}.Case("api/interrupted", interruptedOperations),
		cloud.Setup{Edits: shortWait, Takes: 2 * time.Minute}.Case("api/silent-host", silentHost),
		cloud.Setup{}.Case("api/rollback", rollback),
		withRealFrontendOnly(cloud.Setup{}.Case("api/replaced-host", replacedHost), "the stand-in has no SSH"),
		withRealFrontendOnly(cloud.Setup{}.Case("api/groups", groups), "the stand-in has no groups"),
		withRealFrontendOnly(cloud.Setup{}.Case("api/placement", placement), "the stand-in has no groups, routers or OneFlow"),
		withRealFrontendOnly(cloud.Setup{}.Case("api/hooks", hooks), "the stand-in has no hook server"),
		harness.Setup{Takes: 2 * time.Minute}.Case("api/planned", harness.Planning(plannedWork)),
		harness.Setup{System: &harness.System{Fast: true}}.Case("api/front-end", wholeFrontEnd),
	}
	for i := range all {
		c := &all[i]
		c.OnlyAPI = true
		if c.Frontend() != "" { // it brings its own system and guests
			c.Prepare = nil
			c.Limit = 12 * time.Minute
			c.Alone = true
		}
	}
	return append(all, windowsCase())
}

func withRealFrontendOnly(c lab.Case, reason string) lab.Case {
	c.Prepare = func(context.Context, *lab.Host, string) error { return lab.Skip(reason + ": set FRONTEND") }
	return c
}
