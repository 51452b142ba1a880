package setup

import (
	"context"
	"errors"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

const (
	checkOfStorageFence = "storage fence"
	vmsWouldWait        = "the VMs of a host that fails together with its BMC would wait for an operator"
)

// checkStorageFence returns the lines about storage fences for `keepone doctor` and the setup. lacksPermission means that
// keepone's Ceph user needs more caps.
func (s *Server) checkStorageFence(ctx context.Context, service core.ServiceName) (checks []api.Check, lacksPermission bool) {
	state := s.Cluster.State()
	setup, restarts := opennebula.Restarts(&state, service)
	if !restarts || len(setup.Pools) == 0 || s.Ceph == nil {
		return nil, false
	}
	line := func(ok bool, text string) []api.Check {
		return []api.Check{{What: checkOfStorageFence, OK: ok, Text: text}}
	}
	if obstacle := opennebula.ServiceFenceObstacle(&state, service); obstacle.Exists() {
		return line(true, explainObstacle(vmsWouldWait, obstacle, service)), false
	}
	ctx, cancel := clock.WithTimeout(ctx, poolsTimeout)
	defer cancel()
	err := s.Ceph.CheckPermissions(ctx, setup.Pools)
	if failure, is := errors.AsType[*fault.Failure](err); is && failure.Code == fault.CodeNoCap {
		obstacle := opennebula.FenceObstacle{Kind: opennebula.FenceNoPermission, Detail: failure.Message}
		return line(false, explainObstacle(vmsWouldWait, obstacle, service)), true
	}
	if err != nil {
		return line(false, "its permissions in Ceph can't be checked: "+err.Error()), false
	}
	const works = "a silent host whose BMC does not respond is cut off from Ceph, and its VMs start elsewhere. "
	switch checks, unchecked := hostObstacles(&state, service); {
	case len(checks) > 0:
		return checks, false
	case len(unchecked) > 0:
		return line(true, works+"Not checked yet: "+terminal.Names(unchecked, "and")), false
	}
	return line(true, works+"Each host is checked"), false
}

// hostObstacles returns a line for each machine whose own check has found an obstacle, and the machines whose check is due.
func hostObstacles(state *core.State, service core.ServiceName) (checks []api.Check, unchecked []string) {
	obstacles := opennebula.FenceObstacles(state, service)
	for _, m := range state.Spec.Machines() {
		obstacle := obstacles[m.Name]
		sendsHeartbeats := state.Spec.Host(m.Name) == nil || state.HasGuard(m.Name)
		if !obstacle.Exists() || m.Witness || !sendsHeartbeats {
			continue
		}
		isNotCheckedYet := obstacle.Kind == opennebula.FenceUnchecked && obstacle.Detail == ""
		// The caller has just tested the permissions, and the machine's check is repeated soon.
		if isNotCheckedYet || obstacle.Kind == opennebula.FenceNoPermission {
			unchecked = append(unchecked, string(m.Name))
			continue
		}
		checks = append(checks, api.Check{
			What: checkOfStorageFence, OK: obstacle.Kind == opennebula.FenceOtherCluster, // that is a choice, not a fault
			Text: explainObstacle(fmt.Sprintf("%s could not be cut off from Ceph", m.Name), obstacle, service),
		})
	}
	return checks, unchecked
}

func explainObstacle(effect string, obstacle opennebula.FenceObstacle, service core.ServiceName) string {
	text := effect + ", because " + obstacle.Text()
	if advice := obstacle.Advice(service); advice != "" {
		text += ": " + advice
	}
	return text
}
