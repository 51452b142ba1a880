package oned

import (
	"context"
	"encoding/xml"
	"fmt"
	"net/netip"
	"path"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// Traces lists where another machine can see that a VM runs.
type Traces struct {
	Addresses []Address `json:",omitempty"`
	// Files are the disks that only this VM writes. Another host has them only on a shared file system.
	Files []string `json:",omitempty"`
}

// Address is an IP address of a VM, with the way into its network.
type Address struct {
	IP     netip.Addr
	MAC    string
	Bridge string
	// Device is the interface of a host that carries the network. It is empty if the frames are in a tunnel there.
	Device string `json:",omitempty"`
	VLAN   int    `json:",omitempty"`
}

// Traces returns the traces of some VMs by their IDs.
func (c *Client) Traces(ctx context.Context, vms []int) (map[int]Traces, error) {
	config, err := c.Configuration(ctx)
	if err != nil {
		return nil, err
	}
	all := map[int]Traces{}
	for _, vm := range vms {
		answer, err := c.call(ctx, "one.vm.info", xmlrpc.Int(vm), xmlrpc.Bool(false))
		if err != nil {
			return nil, err
		}
		all[vm], err = parseTraces(answer.Text(), config.Datastores)
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// addressedNIC is a NIC of a template. The floating address of a virtual router has another attribute.
type addressedNIC struct {
	NIC
	Driver    string `xml:"VN_MAD"`
	VLAN      string `xml:"VLAN_ID"`
	IP        string `xml:"IP"`
	IP6       string `xml:"IP6"`
	IP6Global string `xml:"IP6_GLOBAL"`
	IP6ULA    string `xml:"IP6_ULA"`
}

// address returns the first address of the NIC, or false if OpenNebula has not assigned any.
func (n addressedNIC) address() (Address, bool) {
	for _, text := range []string{n.IP, n.IP6, n.IP6Global, n.IP6ULA} {
		ip, err := netip.ParseAddr(strings.TrimSpace(text))
		if err != nil {
			continue
		}
		found := Address{IP: ip, MAC: n.MAC, Bridge: n.Bridge, Device: n.Device}
		found.VLAN, _ = strconv.Atoi(n.VLAN) // most networks have none
		switch n.Driver {
		case "vxlan": // VLAN_ID is the number of the tunnel
			found.Device, found.VLAN = "", 0
		case "ovswitch_vxlan":
			found.Device = ""
		}
		return found, true
	}
	return Address{}, false
}

func parseTraces(payload, datastores string) (Traces, error) {
	var v struct {
		XMLName    xml.Name       `xml:"VM"`
		ID         int            `xml:"ID"`
		Datastores []int          `xml:"HISTORY_RECORDS>HISTORY>DS_ID"`
		Disks      []vmDisk       `xml:"TEMPLATE>DISK"`
		NICs       []addressedNIC `xml:"TEMPLATE>NIC"`
	}
	if err := xmlrpc.Unmarshal(payload, &v); err != nil {
		return Traces{}, fmt.Errorf("read a VM of OpenNebula: %s: %q", xmlrpc.SyntaxError(err), xmlrpc.Excerpt(payload))
	}
	var found Traces
	for _, nic := range v.NICs {
		if address, has := nic.address(); has {
			found.Addresses = append(found.Addresses, address)
		}
	}
	if len(v.Datastores) == 0 {
		return found, nil
	}
	directory := path.Join(datastores, strconv.Itoa(v.Datastores[len(v.Datastores)-1]), strconv.Itoa(v.ID))
	for _, disk := range v.Disks {
		number, err := strconv.Atoi(disk.ID)
		isOwnFile := err == nil && disk.image(v.ID) == "" && !isYes(disk.ReadOnly) && !isYes(disk.Shareable)
		if isOwnFile {
			found.Files = append(found.Files, fmt.Sprintf("%s/disk.%d", directory, number))
		}
	}
	return found, nil
}
