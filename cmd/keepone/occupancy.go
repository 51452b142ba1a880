package main

import (
	"context"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// occupancyTimeout is short, because an operator may be about to fence a front-end that hangs.
const occupancyTimeout = 5 * time.Second

// queryOccupancy returns which VMs run on each machine, for the question before a power-off.
func queryOccupancy(ctx context.Context, c *console.Console) opennebula.Occupancy {
	ctx, cancel := context.WithTimeout(ctx, occupancyTimeout)
	defer cancel()
	reports, err := queryProtection(ctx, c, opennebula.ProtectionRequest{})
	switch {
	case err == nil:
		return opennebula.OccupancyOf(reports)
	case ctx.Err() != nil:
		return opennebula.Occupancy{Unknown: "the front-end has not responded within " + occupancyTimeout.String()}
	case rpc.CodeOf(err) == rpc.CodeRefused: // no service is known to be a front-end
		return opennebula.Occupancy{}
	}
	return opennebula.Occupancy{Unknown: err.Error()}
}

// withVMs adds the VMs of a machine to the question before its power-off.
func withVMs(question string, vms opennebula.Occupancy, machine core.NodeName) string {
	return strings.TrimSpace(question + " " + vms.PowerOffText(machine))
}
