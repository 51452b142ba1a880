package oned

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// MigrateLive moves a running VM to another host, which must have the capacity. OpenNebula does not check requirements,
// groups and VDCs. It would start a VM in the state UNKNOWN a second time.
func (c *Client) MigrateLive(ctx context.Context, vm, host int) error {
	const live, enforce, sameDatastore, save = true, true, -1, 0
	_, err := c.call(ctx, "one.vm.migrate", xmlrpc.Int(vm), xmlrpc.Int(host), xmlrpc.Bool(live), xmlrpc.Bool(enforce), xmlrpc.Int(sameDatastore), xmlrpc.Int(save))
	return err
}
