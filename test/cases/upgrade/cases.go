// Package upgrade upgrades clusters from the releases to this version.
package upgrade

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
	"github.com/keepone-ha/keepone/test/released"
)

// Cases returns the cases of this package. They run alone, because each one compiles a release first.
func Cases() []lab.Case {
	cases := []lab.Case{
		{
			Name: "upgrade/outages", Limit: 12 * time.Minute, Takes: 3 * time.Minute, Needs: harness.Needs, Programs: oldDir, Alone: true,
			Prepare: firstReleaseWith(levelOfBatteries).prepare,
			Run: func(ctx context.Context, t *lab.T) error {
				c, err := harness.Form(ctx, t.Lab)
				if err != nil {
					return err
				}
				return harness.Planning(outagesDuringAnUpgrade)(ctx, c)
			},
		},
	}
	all := released.All()
	cases = append(cases, release(all[len(all)-1]).cloudCase())
	for _, r := range released.Distinct(all) {
		from := release(r)
		cases = append(cases, lab.Case{
			Name: "upgrade/from-" + from.Name, LogWriters: true, Limit: 8 * time.Minute, Takes: 2 * time.Minute, Needs: harness.Needs, Programs: oldDir, Alone: true,
			Prepare: from.prepare, Run: from.rollingUpgrade,
		})
	}
	return cases
}
