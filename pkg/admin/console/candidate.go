package console

import (
	"context"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// AwaitCandidate waits briefly until a node runs a service, or could. The nodes poll a new volume, so a start right after its creation
// would first report it as missing.
func (c *Console) AwaitCandidate(ctx context.Context, service core.ServiceName) {
	const timeout, every = 5 * time.Second, 100 * time.Millisecond
	ctx, cancel := clock.WithTimeout(ctx, timeout)
	defer cancel()
	canRun := func(s status.Service) bool {
		return s.Name == string(service) && (len(s.Next) > 0 || s.Holder != "")
	}
	for {
		snapshot, err := c.Snapshot(ctx)
		if err != nil || slices.ContainsFunc(status.NewStatus(snapshot, c.Views).Services, canRun) || clock.Pause(ctx, every) != nil {
			return
		}
	}
}
