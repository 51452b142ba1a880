// Package upgrade upgrades clusters from the releases to this version.
package upgrade

import (
	"context"
	"errors"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
	"github.com/keepone-ha/keepone/test/released"
)

// Cases returns the cases of this package. They run alone, because each one compiles a release first.
func Cases() []lab.Case {
	all := released.All()
	first, previous := release(all[0]), release(all[len(all)-1])
	return []lab.Case{first.caseOf((*upgrade).atOnce), previous.caseOf((*upgrade).nodeByNode), previous.cloudCase()}
}

// caseOf returns the case that upgrades a cluster of the release in one of the two ways.
func (r release) caseOf(run func(*upgrade, context.Context, *lab.Lab) error) lab.Case {
	return lab.Case{
		Name: "upgrade/from-" + r.Name, LogWriters: true, Limit: 8 * time.Minute, Takes: 2 * time.Minute, Needs: harness.Needs,
		Programs: oldDir, Alone: true, Prepare: r.prepare,
		Run: func(ctx context.Context, t *lab.T) error {
			u := &upgrade{from: r}
			defer u.stopClient()
			return errors.Join(run(u, ctx, t.Lab), harness.OneWriter(t.Lab))
		},
	}
}
