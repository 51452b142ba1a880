package oned

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// CephDatastore is an enabled datastore on Ceph.
type CephDatastore struct {
	ID       int
	Name     string
	IsSystem bool
	Pool     string
	DataPool string   // EC_POOL_NAME, or empty. With it, Pool has only the metadata of the images
	Monitors string   // CEPH_HOST, which distinguishes Ceph clusters
	Bridges  []string // the hosts that run Ceph's commands for it
	Login    CephLogin
}

// CephLogin is how hosts connect to the Ceph of a datastore. Empty values stand for Ceph's defaults.
type CephLogin struct{ User, Conf, KeyFile string }

// Options returns the options with which ceph and rbd use the login.
func (l CephLogin) Options() []string {
	var options []string
	for _, option := range [][2]string{{"--id", l.User}, {"--conf", l.Conf}, {"--keyfile", l.KeyFile}} {
		if option[1] != "" {
			options = append(options, option[0], option[1])
		}
	}
	return options
}

// CephDatastores returns the enabled datastores with the transfer driver ceph.
func (c *Client) CephDatastores(ctx context.Context) ([]CephDatastore, error) {
	const typeSystem, stateReady = 1, 0
	answer, err := c.call(ctx, "one.datastorepool.info")
	if err != nil {
		return nil, err
	}
	type datastore struct {
		ID       int    `xml:"ID"`
		Name     string `xml:"NAME"`
		Driver   string `xml:"TM_MAD"`
		Type     int    `xml:"TYPE"`
		State    int    `xml:"STATE"`
		Pool     string `xml:"TEMPLATE>POOL_NAME"`
		DataPool string `xml:"TEMPLATE>EC_POOL_NAME"`
		Monitors string `xml:"TEMPLATE>CEPH_HOST"`
		Bridges  string `xml:"TEMPLATE>BRIDGE_LIST"`
		User     string `xml:"TEMPLATE>CEPH_USER"`
		Conf     string `xml:"TEMPLATE>CEPH_CONF"`
		KeyFile  string `xml:"TEMPLATE>CEPH_KEY"`
	}
	var all []CephDatastore
	err = parsePool(answer.Text(), "DATASTORE_POOL", "DATASTORE", func(d datastore) {
		if d.Driver == "ceph" && d.State == stateReady {
			all = append(all, CephDatastore{
				ID: d.ID, Name: d.Name, IsSystem: d.Type == typeSystem, Pool: cmp.Or(d.Pool, defaultPool),
				DataPool: d.DataPool, Monitors: d.Monitors, Bridges: strings.Fields(d.Bridges),
				Login: CephLogin{User: d.User, Conf: d.Conf, KeyFile: d.KeyFile},
			})
		}
	})
	return all, err
}

// SetBridgeList sets BRIDGE_LIST of a datastore, and keeps its other attributes.
func (c *Client) SetBridgeList(ctx context.Context, datastore int, hosts []string) error {
	const merge = 1
	list := strings.Join(hosts, " ")
	if strings.ContainsAny(list, `"\`) {
		return fmt.Errorf("%q is not a list of hosts", list)
	}
	_, err := c.call(ctx, "one.datastore.update", xmlrpc.Int(datastore), xmlrpc.String(`BRIDGE_LIST = "`+list+`"`), xmlrpc.Int(merge))
	return err
}

// Network is a virtual network, or one of its address ranges with the attributes that this range overrides.
type Network struct {
	ID     int    `xml:"ID"`
	Name   string `xml:"NAME"`
	Driver string `xml:"VN_MAD"`
	Bridge string `xml:"BRIDGE"`
	Device string `xml:"PHYDEV"`
	Conf   string `xml:"TEMPLATE>CONF"` // overrides OpenNebulaNetwork.conf
}

// Networks returns the virtual networks. A network is listed again for each address range that differs from it.
func (c *Client) Networks(ctx context.Context) ([]Network, error) {
	const ofAllUsers, noLimit = -2, -1
	answer, err := c.call(ctx, "one.vnpool.info", xmlrpc.Int(ofAllUsers), xmlrpc.Int(noLimit), xmlrpc.Int(noLimit))
	if err != nil {
		return nil, err
	}
	return parseNetworks(answer.Text())
}

func parseNetworks(payload string) ([]Network, error) {
	type network struct {
		Network
		Ranges []struct {
			Driver string `xml:"VN_MAD"`
			Bridge string `xml:"BRIDGE"`
			Device string `xml:"PHYDEV"`
			Conf   string `xml:"CONF"`
		} `xml:"AR_POOL>AR"`
	}
	var all []Network
	err := parsePool(payload, "VNET_POOL", "VNET", func(n network) {
		all = append(all, n.Network)
		for _, r := range n.Ranges {
			ofRange := Network{
				ID: n.ID, Name: n.Name, Driver: cmp.Or(r.Driver, n.Driver), Bridge: cmp.Or(r.Bridge, n.Bridge),
				Device: cmp.Or(r.Device, n.Device), Conf: cmp.Or(r.Conf, n.Conf),
			}
			if ofRange != n.Network {
				all = append(all, ofRange)
			}
		}
	})
	return all, err
}

// Endpoints contains the values of oned.conf that tell hosts and VMs where the front-end is.
type Endpoints struct {
	HostName string
	OneGate  string
}

// Endpoints returns the values that oned has read at its start.
func (c *Client) Endpoints(ctx context.Context) (Endpoints, error) {
	answer, err := c.call(ctx, "one.system.config")
	if err != nil {
		return Endpoints{}, err
	}
	var config struct {
		HostName []string `xml:"HOSTNAME"`
		OneGate  []string `xml:"ONEGATE_ENDPOINT"`
	}
	if err := xmlrpc.Unmarshal(answer.Text(), &config); err != nil { // the text may contain the database's password
		return Endpoints{}, fmt.Errorf("read OpenNebula's configuration: %s", xmlrpc.SyntaxError(err))
	}
	return Endpoints{HostName: firstOf(config.HostName), OneGate: firstOf(config.OneGate)}, nil
}

// firstOf returns the value of a repeated attribute that oned uses.
func firstOf(values []string) string {
	if len(values) == 0 {
		return ""
	}
	return values[0]
}
