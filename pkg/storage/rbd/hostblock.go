//go:build cgo

package rbd

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// This file puts whole hosts on Ceph's blocklist, and removes them.

// checkDeadline returns an error if ctx is done. It also reads the clock, because the timer of a process that was paused
// may not have fired yet. A late change of the blocklist would hit a host that has been released or fenced since.
func checkDeadline(ctx context.Context) error {
	if deadline, has := ctx.Deadline(); has && time.Now().After(deadline) {
		return context.DeadlineExceeded
	}
	return ctx.Err()
}

// BlockHost puts a host on the blocklist for years. It returns once every placement group of the images refuses the host.
func (c *Conn) BlockHost(ctx context.Context, block ceph.HostBlock) error {
	var entries []string
	for _, ip := range block.Addresses {
		entries = append(entries, ceph.AllClientsAt(ip))
	}
	if err := c.blocklistTogether(ctx, append(entries, block.Clients...)); err != nil {
		return err
	}
	if err := c.Barrier(ctx); err != nil {
		return err
	}
	// After the barrier no client of the host can take a lock, so these owners are the last ones that could write.
	images, err := c.readVMImages(block.Images)
	if err != nil {
		return err
	}
	var owners []string
	for _, image := range images {
		for _, owner := range image.Owners {
			if slices.Contains(block.Addresses, ceph.ClientIP(owner)) {
				owners = append(owners, owner)
			}
		}
	}
	if err := c.blocklistTogether(ctx, owners); err != nil {
		return err
	}
	return c.awaitOSDs(images)
}

// blocklistTogether is blocklist with one commit of the monitors for all new entries.
func (c *Conn) blocklistTogether(ctx context.Context, entries []string) error {
	listed, err := c.blocklisted()
	if err != nil {
		return err
	}
	missing := slices.DeleteFunc(slices.Clone(entries), func(entry string) bool { return !listed[normalizeAddress(entry)].IsZero() })
	if err := c.BlocklistAll(ctx, missing); err != nil {
		return err
	}
	return c.blocklist(ctx, entries)
}

// awaitOSDs returns once the pools of the images have this client's OSD map.
func (c *Conn) awaitOSDs(images []*vmImage) error {
	pools := map[string]bool{}
	for _, image := range images {
		if !image.Missing {
			pools[image.pool] = true
			pools[image.dataPool] = true
		}
	}
	for _, pool := range slices.Sorted(maps.Keys(pools)) {
		if err := c.probeGroups(pool); err != nil {
			return err
		}
	}
	return nil
}

// probeGroups sends a request to every placement group of a pool. A group does not handle a request before it has the
// sender's OSD map. That also holds for a request that it refuses, as in a data pool that keepone may not read.
func (c *Conn) probeGroups(pool string) error {
	objects, err := c.probeObjects(pool)
	if err != nil {
		return err
	}
	ioctx, err := c.ioctx(pool, "")
	if err != nil {
		return err
	}
	return inParallel(objects, func(object string) error {
		_, err := ioctx.Stat(object)
		if isNoOwner(err) || isRefusal(err) {
			return nil
		}
		return classify(err, "wait for the OSDs of pool "+pool)
	})
}

// probeObjects returns an object name for each placement group of a pool. It lets the monitors confirm one of them.
func (c *Conn) probeObjects(pool string) ([]string, error) {
	var size struct {
		Groups int `json:"pg_num"`
	}
	if err := c.query(map[string]any{"prefix": "osd pool get", "pool": pool, "var": "pg_num"}, &size); err != nil {
		return nil, err
	}
	objects, err := ceph.ProbeObjects(size.Groups)
	if err != nil {
		return nil, fmt.Errorf("probe pool %s: %w", pool, err)
	}
	last := len(objects) - 1
	var placed struct {
		Group string `json:"pgid"`
	}
	if err := c.query(map[string]any{"prefix": "osd map", "pool": pool, "object": objects[last]}, &placed); err != nil {
		return nil, err
	}
	if !strings.HasSuffix(placed.Group, fmt.Sprintf(".%x", last)) {
		return nil, fail(fault.CodeUnknown, "Ceph places the object %s of pool %s in group %s, expected %x", objects[last], pool, placed.Group, last)
	}
	return objects, nil
}

// query sends a command to the monitors, and decodes its output.
func (c *Conn) query(command map[string]any, result any) error {
	command["format"] = "json"
	out, err := c.command(command)
	if err == nil {
		err = ceph.Unmarshal(out, result)
	}
	return classify(err, fmt.Sprintf("run `ceph %s`", command["prefix"]))
}

// BlockedHosts returns those of the addresses that are on the blocklist as a whole, and for years. It also works on a host
// that is blocked, because the monitors ignore the blocklist.
func (c *Conn) BlockedHosts(addresses []netip.Addr) ([]netip.Addr, error) {
	listed, err := c.blocklisted()
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Clone(addresses), func(ip netip.Addr) bool {
		return time.Until(listed[normalizeAddress(ceph.AllClientsAt(ip))]) <= blocklistMin
	}), nil
}

// UnblockHost removes the entries for a host's addresses. The entries of single clients stay.
func (c *Conn) UnblockHost(ctx context.Context, addresses []netip.Addr) error {
	return inParallel(addresses, func(ip netip.Addr) error {
		if err := checkDeadline(ctx); err != nil {
			return fmt.Errorf("remove %s from Ceph's blocklist: %w", ip, err)
		}
		return c.removeEntry(ceph.AllClientsAt(ip))
	})
}

// neverListed is an entry with a documentation address (RFC 5737). Removing it changes nothing, and waits for no commit.
const neverListed = "192.0.2.1:0/2"

// CheckMayUnblock returns an error if this client could not remove a host from the blocklist.
func (c *Conn) CheckMayUnblock() error { return c.removeEntry(neverListed) }

func (c *Conn) removeEntry(entry string) error {
	_, err := c.command(map[string]any{"prefix": "osd blocklist", "blocklistop": "rm", "addr": entry})
	if isRefusal(err) {
		return fail(fault.CodeNoCap, "client.%s is not permitted to remove entries from Ceph's blocklist", c.user)
	}
	return classify(err, "remove "+entry+" from Ceph's blocklist")
}

// MonitorAddresses returns the IP addresses of all monitors, sorted.
func (c *Conn) MonitorAddresses() ([]netip.Addr, error) {
	var dump struct {
		Mons []struct {
			Public addresses `json:"public_addrs"`
		}
	}
	if err := c.query(map[string]any{"prefix": "mon dump"}, &dump); err != nil {
		return nil, err
	}
	var all []netip.Addr
	for _, monitor := range dump.Mons {
		for _, one := range monitor.Public.List {
			at, err := netip.ParseAddrPort(one.Addr)
			if err != nil {
				return nil, fmt.Errorf("read the address of a monitor: %w", err)
			}
			all = append(all, at.Addr().Unmap())
		}
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return slices.Compact(all), nil
}
