package oned

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// SharedDatastores returns the IDs of the datastores whose files every host can use.
func (c *Client) SharedDatastores(ctx context.Context) (map[int]bool, error) {
	answer, err := c.call(ctx, "one.datastorepool.info")
	if err != nil {
		return nil, err
	}
	return parseDatastores(answer.Text())
}

func parseDatastores(payload string) (map[int]bool, error) {
	type datastore struct {
		ID     int    `xml:"ID"`
		Shared string `xml:"TEMPLATE>SHARED"`
	}
	shared := map[int]bool{}
	err := parsePool(payload, "DATASTORE_POOL", "DATASTORE", func(d datastore) {
		shared[d.ID] = strings.EqualFold(d.Shared, "yes")
	})
	return shared, err
}

// CephPools returns the pools of the datastores on Ceph, sorted.
func (c *Client) CephPools(ctx context.Context) ([]string, error) {
	return c.poolsOfDatastores(ctx, func(pool, _ string) string { return cmp.Or(pool, defaultPool) })
}

// CephDataPools returns the erasure-coded pools that contain the data of the images in CephPools, sorted.
func (c *Client) CephDataPools(ctx context.Context) ([]string, error) {
	return c.poolsOfDatastores(ctx, func(_, dataPool string) string { return dataPool })
}

func (c *Client) poolsOfDatastores(ctx context.Context, choose func(pool, dataPool string) string) ([]string, error) {
	answer, err := c.call(ctx, "one.datastorepool.info")
	if err != nil {
		return nil, err
	}
	type datastore struct {
		Driver   string `xml:"TM_MAD"`
		Pool     string `xml:"TEMPLATE>POOL_NAME"`
		DataPool string `xml:"TEMPLATE>EC_POOL_NAME"`
	}
	pools := map[string]bool{}
	err = parsePool(answer.Text(), "DATASTORE_POOL", "DATASTORE", func(d datastore) {
		if pool := choose(d.Pool, d.DataPool); d.Driver == "ceph" && pool != "" {
			pools[pool] = true
		}
	})
	return slices.Sorted(maps.Keys(pools)), err
}

// Configuration contains values of oned.conf.
type Configuration struct {
	// MonitoringInterval is how often OpenNebula monitors a host, or 0. OpenNebula's host hook reads the same value.
	MonitoringInterval time.Duration
	Datastores         string // the directory of the datastores on the hosts
}

// Configuration returns what oned has read at its start. Up to OpenNebula 6.8 only a user whose primary group is oneadmin
// may read it. Others get the defaults.
func (c *Client) Configuration(ctx context.Context) (Configuration, error) {
	const defaultDatastores = "/var/lib/one/datastores"
	answer, err := c.call(ctx, "one.system.config")
	if errors.Is(err, ErrNotPermitted) {
		return Configuration{Datastores: defaultDatastores}, nil
	}
	if err != nil {
		return Configuration{}, err
	}
	var config struct {
		XMLName    xml.Name `xml:"OPENNEBULA_CONFIGURATION"`
		Seconds    int      `xml:"MONITORING_INTERVAL_HOST"`
		Datastores string   `xml:"DATASTORE_LOCATION"`
	}
	if err := xmlrpc.Unmarshal(answer.Text(), &config); err != nil {
		return Configuration{}, fmt.Errorf("read OpenNebula's configuration: %s", xmlrpc.SyntaxError(err))
	}
	return Configuration{MonitoringInterval: time.Duration(config.Seconds) * time.Second, Datastores: cmp.Or(config.Datastores, defaultDatastores)}, nil
}

// DrainedHosts returns the IDs of the hosts with keepone's mark, see MarkDrained.
func (c *Client) DrainedHosts(ctx context.Context) (map[int]bool, error) {
	answer, err := c.call(ctx, "one.hostpool.info")
	if err != nil {
		return nil, err
	}
	type host struct {
		ID   int    `xml:"ID"`
		Mark string `xml:"TEMPLATE>KEEPONE_DRAINED"`
	}
	marked := map[int]bool{}
	err = parsePool(answer.Text(), "HOST_POOL", "HOST", func(h host) {
		if h.Mark == "yes" {
			marked[h.ID] = true
		}
	})
	return marked, err
}

// MarkDrained records in a host that keepone has disabled it, or removes that mark.
func (c *Client) MarkDrained(ctx context.Context, host int, drained bool) error {
	const merge = 1
	mark := `KEEPONE_DRAINED=""`
	if drained {
		mark = `KEEPONE_DRAINED="yes"`
	}
	_, err := c.call(ctx, "one.host.update", xmlrpc.Int(host), xmlrpc.String(mark), xmlrpc.Int(merge))
	return err
}
