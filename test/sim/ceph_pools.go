package sim

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/storage"
	realceph "github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// This file gives a Ceph on the nodes its pools. Each node has one OSD with its number, and each pool has one placement group
// with a copy on every OSD. The product's rule decides whether Ceph needs a node.

// osdGrace is how long Ceph still counts the OSD of a lost node as up.
const osdGrace = 25 * time.Second

var poolCommands = []command{
	{name: "datastore-needs-all", begin: func(w *World, _ *node, _ Act) func() {
		if !w.shape.Converged {
			return w.noEffect()
		}
		w.ceph.datastoreNeedsAll = true
		return func() { w.ceph.datastoreNeedsAll = false }
	}},
}

// pools returns the pool of the volumes, and in a cloud also that of the datastore and one that nobody uses. The last one
// does not survive the loss of any node.
func (c *ceph) pools() []realceph.Pool {
	size, onHost := len(c.w.nodes), map[string]int{}
	for _, n := range c.w.nodes {
		onHost[string(n.name)] = 1
	}
	pool := func(name string, needsAll bool) realceph.Pool {
		p := realceph.Pool{Name: name, Size: size, MinSize: 1, Copies: size, OnHost: onHost}
		if needsAll {
			p.MinSize = size
		}
		return p
	}
	if c.w.cloud == nil {
		return []realceph.Pool{pool("rbd", false)}
	}
	return []realceph.Pool{pool("rbd", false), pool(simulatedSite.CephPool, c.datastoreNeedsAll), pool("scratch", true)}
}

// needs reports whether the datastore would accept no writes without a node, or the monitors would have no quorum.
func (c *ceph) needs(n *node) bool {
	if !c.w.shape.Converged || n.outside {
		return false
	}
	others := 0
	for _, m := range c.w.nodes[:c.monitors()] {
		if m != n && m.alive() {
			others++
		}
	}
	return c.datastoreNeedsAll || others <= c.monitors()/2
}

// isOSDUp reports whether the OSD map lists the OSD of a node as up.
func (c *ceph) isOSDUp(n *node) bool {
	if !n.power {
		return c.w.now-n.cutAt < osdGrace
	}
	return !n.paused || c.w.now-n.pausedAt < osdGrace
}

// InactiveGroups implements realceph.Groups.
func (c *ceph) InactiveGroups() ([]realceph.Group, error) { return c.groupsWithout(nil), nil }

// GroupsAtRisk implements realceph.Groups.
func (c *ceph) GroupsAtRisk(osds []string) (atRisk, unknown []realceph.Group, err error) {
	return c.groupsWithout(osds), nil, nil
}

// PoolsOf implements realceph.Groups.
func (c *ceph) PoolsOf(volume core.VolumeSpec) ([]string, error) { return []string{volume.Pool}, nil }

// groupsWithout returns the placement groups that have too few copies without some OSDs.
func (c *ceph) groupsWithout(osds []string) (groups []realceph.Group) {
	copies := 0
	for i, n := range c.w.nodes {
		if c.isOSDUp(n) && !slices.Contains(osds, strconv.Itoa(i)) {
			copies++
		}
	}
	for id, pool := range c.pools() {
		if copies < pool.MinSize {
			groups = append(groups, realceph.Group(fmt.Sprintf("%d.0", id)))
		}
	}
	return groups
}

// costOfOSDs is the part of rbd.Conn.Costs that concerns the OSDs.
func (c *ceph) costOfOSDs(of storage.Costs) (storage.Cost, error) {
	var osds realceph.MachineOSDs
	for id, pool := range c.pools() {
		osds.Pools = append(osds.Pools, realceph.MappedPool{ID: id, Name: pool.Name})
	}
	for i, n := range c.w.nodes {
		switch {
		case !c.w.shape.Converged || !slices.Contains(of.Names, string(n.name)):
		case c.isOSDUp(n):
			osds.Up = append(osds.Up, strconv.Itoa(i))
		default:
			osds.Down = append(osds.Down, strconv.Itoa(i))
		}
	}
	return osds.Cost(c, of)
}

// askCephAboutFence is askCeph with the pools.
func (d *daemon) askCephAboutFence(ctx context.Context, r helper.Request) (helper.Response, error) {
	response, err := d.askCeph(ctx, r)
	if err == nil && r.Costs != nil && response.Cost.Reason == "" {
		*response.Cost, err = d.n.w.ceph.costOfOSDs(*r.Costs)
	}
	return response, err
}

// powerOffCost implements fence.ExecutorConfig.Costs. The monitors never refuse a power-off here.
func (d *daemon) powerOffCost(_ context.Context, name core.NodeName) string {
	cost, _ := d.n.w.ceph.costOfOSDs(storage.Costs{Names: []string{string(name)}, Only: opennebula.DataInCeph(d.state())})
	return cost.Reason
}
