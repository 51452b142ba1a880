package setup

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/pacemaker/scheduler"
)

// CheckRecovery lists the settings of a CIB that keep Pacemaker from starting, monitoring or recovering a service. It asks
// Pacemaker's scheduler, and so also finds settings that the setup does not contain. It changes nothing.
func CheckRecovery(ctx context.Context, spec core.Spec, cib []byte) ([]string, error) {
	cluster, err := scheduler.Scheduler{}.Open(cib, spec)
	if err != nil {
		return nil, err
	}
	return cluster.Check(ctx)
}
