package leave

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/install/cephsetup"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// PrintCephRemoval prints the script of `keepone ceph setup --remove`.
func PrintCephRemoval(ctx context.Context, c *console.Console) error {
	snapshot, err := c.Snapshot(ctx)
	if err != nil {
		return err
	}
	if !snapshot.Facts.Quorum {
		return fmt.Errorf("%w: without a quorum it is not known which clients could still write: see `keepone status`", console.ErrRefused)
	}
	owners := opennebula.AddressOwners(&snapshot.State)
	return cephsetup.PrintRemoval(ctx, c, &snapshot.State, func(address netip.Addr) bool {
		mayWrite := func(machine core.NodeName) bool { return !isBackInUse(snapshot, machine) }
		return len(owners[address]) > 0 && !slices.ContainsFunc(owners[address], mayWrite)
	})
}

// isBackInUse reports whether a machine is up. keepone takes a machine back only when its old clients of Ceph are gone.
func isBackInUse(snapshot api.Snapshot, machine core.NodeName) bool {
	isUp := snapshot.State.Nodes[machine].State == core.NodeOnline || snapshot.Facts.View.Hosts[machine].Live == core.LiveOnline
	return isUp && !opennebula.StorageFenceOf(&snapshot.State, machine).IsActive()
}
