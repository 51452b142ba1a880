package oned

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// This file reads which VMs belong together or apart.

// Rules are what a VM group demands of the host of one VM.
type Rules struct {
	With, Apart []int // other VMs
	Only, Never []int // hosts. Without Only any host will do
	// IsSoft means that the rules may be broken if no other host is left: the group has KEEPONE_SOFT = yes.
	IsSoft bool
}

// GroupRules returns the rules for each VM that is in a VM group.
func (c *Client) GroupRules(ctx context.Context) (map[int]Rules, error) {
	const all = -1
	answer, err := c.call(ctx, "one.vmgrouppool.info", xmlrpc.Int(allOwners), xmlrpc.Int(all), xmlrpc.Int(all))
	if err != nil {
		return nil, err
	}
	return parseGroups(answer.Text())
}

type vmGroup struct {
	Roles []struct {
		Name   string `xml:"NAME"`
		Policy string `xml:"POLICY"`
		VMs    string `xml:"VMS"`
		Only   string `xml:"HOST_AFFINED"`
		Never  string `xml:"HOST_ANTI_AFFINED"`
	} `xml:"ROLES>ROLE"`
	With  []string `xml:"TEMPLATE>AFFINED"` // each has names of roles, with commas
	Apart []string `xml:"TEMPLATE>ANTI_AFFINED"`
	Soft  string   `xml:"TEMPLATE>KEEPONE_SOFT"`
}

func parseGroups(payload string) (map[int]Rules, error) {
	all := map[int]Rules{}
	err := parsePool(payload, "VM_GROUP_POOL", "VM_GROUP", func(g vmGroup) {
		for _, role := range g.Roles {
			own := numbers(role.VMs)
			r := Rules{With: g.related(g.With, role.Name), Apart: g.related(g.Apart, role.Name), Only: numbers(role.Only), Never: numbers(role.Never)}
			r.IsSoft = isYes(g.Soft)
			policy := strings.ToUpper(strings.TrimSpace(role.Policy))
			switch {
			case policy == "ANTI_AFFINED":
				r.Apart = append(r.Apart, own...)
			case policy == "AFFINED", len(r.With) > 0:
				r.With = append(r.With, own...)
			}
			for _, vm := range own { // the lists have the VM itself too, and all VMs of a role share them
				all[vm] = r
			}
		}
	})
	return all, err
}

// related returns the VMs of the other roles that stand in a rule together with this one.
func (g vmGroup) related(rules []string, role string) (vms []int) {
	for _, rule := range rules {
		names := strings.Split(rule, ",")
		for i := range names {
			names[i] = strings.TrimSpace(names[i])
		}
		for _, other := range g.Roles {
			if other.Name != role && slices.Contains(names, role) && slices.Contains(names, other.Name) {
				vms = append(vms, numbers(other.VMs)...)
			}
		}
	}
	return vms
}

// numbers returns the numbers of a list with commas.
func numbers(list string) (all []int) {
	for word := range strings.SplitSeq(list, ",") {
		if n, err := strconv.Atoi(strings.TrimSpace(word)); err == nil {
			all = append(all, n)
		}
	}
	return all
}

// Replicas returns the VMs of each virtual router and of each role of OneFlow, by each of these VMs. They stand in for each
// other, so they should not share a host.
func (c *Client) Replicas(ctx context.Context) (map[int][]int, error) {
	const all = -1
	answer, err := c.call(ctx, "one.vrouterpool.info", xmlrpc.Int(allOwners), xmlrpc.Int(all), xmlrpc.Int(all))
	if err != nil {
		return nil, err
	}
	type router struct {
		VMs []int `xml:"VMS>ID"`
	}
	var sets [][]int
	if err := parsePool(answer.Text(), "VROUTER_POOL", "VROUTER", func(r router) { sets = append(sets, r.VMs) }); err != nil {
		return nil, err
	}
	flows, err := c.Flows(ctx)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(flows, func(a, b Flow) int { return cmp.Compare(a.ID, b.ID) })
	for _, flow := range flows {
		sets = append(sets, flow.Roles...)
	}
	replicas := map[int][]int{}
	for _, set := range sets {
		for _, vm := range set {
			if replicas[vm] == nil { // any user can store a document that lists another's VM, but only after the real one
				replicas[vm] = set
			}
		}
	}
	return replicas, nil
}
