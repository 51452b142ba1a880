package storm

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// Cases returns the cases of this package.
func Cases() []lab.Case {
	var cases []lab.Case
	for _, fixed := range []chaosOrders{
		{Lab: "namespaces", Manager: "keepone", Seed: 1, Faults: 14, Duration: 2 * time.Minute},
		{Lab: "namespaces", Manager: "pacemaker", Seed: 2, Faults: 5, Duration: 3 * time.Minute},
	} {
		cases = append(cases, lab.Case{
			Name: "chaos/" + fixed.Manager, Limit: 6 * time.Minute, Takes: 90 * time.Second, Needs: pcmk.Needs, Parallel: true,
			OnHost: func(ctx context.Context, host *lab.Host) error { return fixed.run(ctx, host, "") },
		})
	}
	return cases
}
