package oned

import (
	"context"
	"slices"
	"strconv"
	"strings"
)

// This file reads what the operator has decided about each group of users.

// Tenant is a group of users.
type Tenant struct {
	Priority int // KEEPONE_PRIORITY of the group
	// Hosts and Clusters are those of its VDCs.
	Hosts, Clusters []int
}

// everything stands for all hosts or clusters of a zone in a VDC.
const everything = -10

// MayUse reports whether a VDC of the group contains the host.
func (t Tenant) MayUse(h Offer) bool {
	hasHost := slices.Contains(t.Hosts, h.ID) || slices.Contains(t.Hosts, everything)
	return hasHost || slices.Contains(t.Clusters, h.Cluster) || slices.Contains(t.Clusters, everything)
}

// NoTenant is Details.Tenant for a VM of the user or the group oneadmin.
const NoTenant = 0

// tenantOf returns Details.Tenant for a VM's user and group.
func tenantOf(user, group int) int {
	const oneadmin = 0
	if user == oneadmin {
		return NoTenant
	}
	return group
}

// HasTenants reports whether one of some VMs belongs to a tenant. Only then are the groups needed.
func HasTenants(vms map[int]Details) bool {
	for _, d := range vms {
		if d.Tenant != NoTenant {
			return true
		}
	}
	return false
}

// Rank returns the priority that the VM has in the whole cloud. A tenant's own priorities count only among its VMs.
func (d Details) Rank(tenants map[int]Tenant) int {
	if d.Tenant == NoTenant {
		return d.Needs.Priority
	}
	return tenants[d.Tenant].Priority
}

// Tenants returns the groups by their IDs.
func (c *Client) Tenants(ctx context.Context) (map[int]Tenant, error) {
	groups, err := c.call(ctx, "one.grouppool.info")
	if err != nil {
		return nil, err
	}
	vdcs, err := c.call(ctx, "one.vdcpool.info")
	if err != nil {
		return nil, err
	}
	return parseTenants(groups.Text(), vdcs.Text())
}

func parseTenants(groups, vdcs string) (map[int]Tenant, error) {
	type group struct {
		ID       int    `xml:"ID"`
		Priority string `xml:"TEMPLATE>KEEPONE_PRIORITY"`
	}
	all := map[int]Tenant{}
	err := parsePool(groups, "GROUP_POOL", "GROUP", func(g group) {
		priority, _ := strconv.Atoi(strings.TrimSpace(g.Priority)) // without a number the group has the default, as a VM does
		all[g.ID] = Tenant{Priority: priority}
	})
	if err != nil {
		return nil, err
	}
	type vdc struct {
		Groups   []int `xml:"GROUPS>ID"`
		Hosts    []int `xml:"HOSTS>HOST>HOST_ID"`
		Clusters []int `xml:"CLUSTERS>CLUSTER>CLUSTER_ID"`
	}
	err = parsePool(vdcs, "VDC_POOL", "VDC", func(v vdc) {
		for _, id := range v.Groups {
			tenant := all[id]
			tenant.Hosts = append(tenant.Hosts, v.Hosts...)
			tenant.Clusters = append(tenant.Clusters, v.Clusters...)
			all[id] = tenant
		}
	})
	return all, err
}
