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

// HostsOfVDCs returns, for each VDC, the IDs of the hosts that it lists one by one.
func (c *Client) HostsOfVDCs(ctx context.Context) ([][]int, error) {
	answer, err := c.call(ctx, "one.vdcpool.info")
	if err != nil {
		return nil, err
	}
	type vdc struct {
		Hosts []int `xml:"HOSTS>HOST>HOST_ID"`
	}
	var all [][]int
	err = parsePool(answer.Text(), "VDC_POOL", "VDC", func(v vdc) { all = append(all, v.Hosts) })
	return all, err
}
