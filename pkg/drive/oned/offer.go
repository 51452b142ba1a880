package oned

import (
	"context"
	"encoding/xml"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// Offer is a host with all that the choice of a host for a VM depends on.
type Offer struct {
	Host
	Driver  string // VM_MAD, such as "kvm"
	Cluster int
	Free    Size
	Lost    bool // it has the mark of MarkLost
	// Attributes has the values that requirements can name, those of its cluster too.
	Attributes map[string][]string
}

// element is any XML element.
type element struct {
	XMLName  xml.Name
	Text     string    `xml:",chardata"`
	Children []element `xml:",any"`
}

// child returns the first element at a path below e, or an empty one.
func (e element) child(path ...string) element {
	for _, name := range path {
		at := slices.IndexFunc(e.Children, func(c element) bool { return c.XMLName.Local == name })
		if at < 0 {
			return element{}
		}
		e = e.Children[at]
	}
	return e
}

func (e element) number(path ...string) int64 {
	n, _ := strconv.ParseInt(strings.TrimSpace(e.child(path...).Text), 10, 64) // a new host has no capacity yet
	return n
}

// addValues adds the elements directly below e that have a value.
func (e element) addValues(to map[string][]string) {
	for _, c := range e.Children {
		if len(c.Children) == 0 {
			to[c.XMLName.Local] = append(to[c.XMLName.Local], c.Text)
		}
	}
}

// Offers returns all hosts with their free capacity and their attributes.
func (c *Client) Offers(ctx context.Context) ([]Offer, error) {
	hosts, err := c.call(ctx, "one.hostpool.info")
	if err != nil {
		return nil, err
	}
	clusters, err := c.call(ctx, "one.clusterpool.info")
	if err != nil {
		return nil, err
	}
	all, err := parseOffers(hosts.Text(), clusters.Text())
	if err == nil && len(all) == 0 {
		err = c.checkGroup(ctx)
	}
	return all, err
}

func parseOffers(hosts, clusters string) ([]Offer, error) {
	templates := map[int]element{}
	if err := parsePool(clusters, "CLUSTER_POOL", "CLUSTER", func(c element) { templates[int(c.number("ID"))] = c.child("TEMPLATE") }); err != nil {
		return nil, err
	}
	var all []Offer
	err := parsePool(hosts, "HOST_POOL", "HOST", func(h element) {
		share := h.child("HOST_SHARE")
		o := Offer{
			Host:   Host{ID: int(h.number("ID")), Name: h.child("NAME").Text, State: HostState(h.number("STATE"))},
			Driver: h.child("VM_MAD").Text, Cluster: int(h.number("CLUSTER_ID")), Lost: h.child("TEMPLATE", lostMark).Text == "yes",
			Free:       Size{share.number("MAX_MEM") - share.number("MEM_USAGE"), share.number("MAX_CPU") - share.number("CPU_USAGE")},
			Attributes: map[string][]string{},
		}
		for _, vm := range h.child("VMS").Children {
			o.VMs = append(o.VMs, int(vm.number()))
		}
		// The scheduler looks in these places, and takes the value that stands first in the host's XML.
		for _, place := range []element{
			h, share, share.child("DATASTORES"), h.child("TEMPLATE"), h.child("MONITORING", "CAPACITY"), h.child("MONITORING", "SYSTEM"), templates[o.Cluster],
		} {
			place.addValues(o.Attributes)
		}
		all = append(all, o)
	})
	return all, err
}

const lostMark = "KEEPONE_LOST"

// MarkLost records in a host that keepone has disabled it because it was lost, or removes that mark.
func (c *Client) MarkLost(ctx context.Context, host int, lost bool) error {
	const merge = 1
	mark := lostMark + `=""`
	if lost {
		mark = lostMark + `="yes"`
	}
	_, err := c.call(ctx, "one.host.update", xmlrpc.Int(host), xmlrpc.String(mark), xmlrpc.Int(merge))
	return err
}

// Migrate starts a VM in state UNKNOWN on another host, which must have the capacity. OpenNebula does not
// check requirements and groups. If the VM is RUNNING after all, it is first ended where it runs.
func (c *Client) Migrate(ctx context.Context, vm, host int) error {
	const live, enforce, sameDatastore, poweroffHard = false, true, -1, 2
	_, err := c.call(ctx, "one.vm.migrate", xmlrpc.Int(vm), xmlrpc.Int(host), xmlrpc.Bool(live), xmlrpc.Bool(enforce), xmlrpc.Int(sameDatastore), xmlrpc.Int(poweroffHard))
	return err
}

// Rules are what a VM group demands of the host of one VM.
type Rules struct {
	With, Apart []int // other VMs
	Only, Never []int // hosts. Without Only any host will do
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
}

func parseGroups(payload string) (map[int]Rules, error) {
	all := map[int]Rules{}
	err := parsePool(payload, "VM_GROUP_POOL", "VM_GROUP", func(g vmGroup) {
		for _, role := range g.Roles {
			own := numbers(role.VMs)
			r := Rules{With: g.related(g.With, role.Name), Apart: g.related(g.Apart, role.Name), Only: numbers(role.Only), Never: numbers(role.Never)}
			switch policy := strings.ToUpper(strings.TrimSpace(role.Policy)); {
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
