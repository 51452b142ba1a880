// Package adopt adopts running front-ends and zones, also while machines lose their power.
package adopt

import (
	"context"
	"slices"

	"github.com/keepone-ha/keepone/test/lab"
)

// Cases returns the cases of this package.
func Cases() []lab.Case {
	machine := oldSite{(*adoptSite).startOld}
	zone := oldSite{(*adoptSite).startZone}
	return []lab.Case{
		machine.Case("adopt/sqlite", adoptUnderLoad),
		machine.Case("volume/adopt-cut", func(ctx context.Context, s *adoptSite) error { return s.cutPower(ctx, moments[:3]) }),
		machine.Case("adopt/power-cut-switch", func(ctx context.Context, s *adoptSite) error { return s.cutPower(ctx, moments[3:]) }),
		machine.Case("adopt/remote-database", adoptRemoteDatabase),
		machine.Case("adopt/ordinary", adoptOrdinary),
		machine.Case("adopt/mariadb", adoptMariaDB),
		machine.Case("adopt/two-gib", adoptTwoGiB),
		machine.Case("assess/machine", assessMachine),
		machine.Case("leave/adopted", adoptAndLeave),
		zone.Case("adopt/zone", adoptZone),
		zone.Case("adopt/zone-node-cut", func(ctx context.Context, s *adoptSite) error { return s.cutEachStep(ctx, stepsOfCopy, s.cutNodeAt) }),
		zone.Case("adopt/zone-server-cut", func(ctx context.Context, s *adoptSite) error {
			return s.cutEachStep(ctx, slices.Concat(stepsOfSwitch, stepsOfCopy), s.cutServersAt)
		}),
		zone.Case("adopt/zone-late-cut", cutFromSwitch),
	}
}
