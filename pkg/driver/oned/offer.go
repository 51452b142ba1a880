package oned

import (
	"cmp"
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// Offer is a host with all that the choice of a host for a VM depends on.
type Offer struct {
	Host
	Driver  string // VM_MAD, such as "kvm"
	Cluster int
	Free    Size
	Memory  int64 // that may be allocated in total, in KiB; 0 until it was monitored
	Cores   int   // of its processors, with hyperthreads; 0 until it was monitored
	Lost    bool  // it has the mark of MarkLost
	Held    bool  // it has a mark of HoldHost
	// RestartsAgent means that it has the mark of MarkAgentRestart.
	RestartsAgent bool
	// Firmware and TPM are OS/FIRMWARE and TPM/MODEL of the host's template, or else of its cluster's. oned uses
	// them for a VM that has none.
	Firmware, TPM string
	// FixesCPU means that EVC_MODE of its cluster replaces the CPU model of each VM.
	FixesCPU bool
	// Raw is what RAW of the host's template, or else of its cluster's, adds to each VM.
	Raw  Raw
	NUMA NUMA
	// Heard is the time of the host's newest monitoring data, by the front-end's clock and in whole seconds.
	// It is zero if there is none, or if oned did not return the monitoring data.
	Heard time.Time
	// Attributes contains the values that requirements can name, including monitoring data and the
	// attributes of the host's cluster.
	Attributes map[string][]string

	document      *element // the host as the scheduler sees it, for requirements with a path
	monitoringErr error    // why the monitoring data is missing
}

// UnusedMemory returns the memory in KiB that no process of the host used when it was Heard. It returns false if that is not known.
func (o Offer) UnusedMemory() (int64, bool) {
	for _, value := range o.Attributes["FREE_MEMORY"] {
		if free, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64); err == nil {
			return free, true
		}
	}
	return 0, false
}

// monitoringTimeout is shorter than callTimeout because each restart of a VM waits for Offers, and few VMs
// depend on monitoring data.
const monitoringTimeout = 3 * time.Second

// Offers returns all hosts with their free capacity and their attributes. It also succeeds if oned does not
// return the monitoring data. Meets then returns ErrNoMonitoringData for the requirements that need it.
func (c *Client) Offers(ctx context.Context) ([]Offer, error) {
	hosts, err := c.call(ctx, "one.hostpool.info")
	if err != nil {
		return nil, err
	}
	clusters, err := c.call(ctx, "one.clusterpool.info")
	if err != nil {
		return nil, err
	}
	monitoring, monitoringErr := c.newestMonitoring(ctx)
	all, err := parseOffers(hosts.Text(), clusters.Text(), monitoring)
	if err == nil && len(all) == 0 {
		err = c.checkGroup(ctx)
	}
	for i := range all {
		all[i].monitoringErr = monitoringErr
	}
	return all, err
}

// newestMonitoring returns the newest MONITORING element of each host. one.hostpool.info leaves that element empty.
func (c *Client) newestMonitoring(ctx context.Context) (map[int]element, error) {
	ctx, cancel := context.WithTimeout(ctx, monitoringTimeout)
	defer cancel()
	const newest = 0
	answer, err := c.call(ctx, "one.hostpool.monitoring", xmlrpc.Int(newest))
	if err != nil {
		return nil, err
	}
	return parseMonitoring(answer.Text())
}

func parseMonitoring(payload string) (map[int]element, error) {
	newest := map[int]element{}
	err := parsePool(payload, "MONITORING_DATA", "MONITORING", func(record element) {
		host := int(record.number("ID"))
		if record.number("TIMESTAMP") >= newest[host].number("TIMESTAMP") {
			newest[host] = record
		}
	})
	if err != nil {
		return nil, err
	}
	return newest, nil
}

func parseOffers(hosts, clusters string, monitoring map[int]element) ([]Offer, error) {
	templates := map[int]element{}
	err := parsePool(clusters, "CLUSTER_POOL", "CLUSTER", func(cluster element) {
		templates[int(cluster.number("ID"))] = cluster.child("TEMPLATE")
	})
	if err != nil {
		return nil, err
	}
	var all []Offer
	err = parsePool(hosts, "HOST_POOL", "HOST", func(host element) {
		if record, found := monitoring[int(host.number("ID"))]; found {
			host.setChild("MONITORING", record)
		}
		if template, found := templates[int(host.number("CLUSTER_ID"))]; found {
			host.setChild("CLUSTER_TEMPLATE", template)
		}
		all = append(all, offerOf(host))
	})
	return all, err
}

// cpuPerCore is what OpenNebula counts for one core.
const cpuPerCore = 100

func offerOf(host element) Offer {
	share := host.child("HOST_SHARE")
	o := Offer{
		Host:          Host{ID: int(host.number("ID")), Name: host.child("NAME").Text, State: HostState(host.number("STATE"))},
		Driver:        host.child("VM_MAD").Text,
		Cluster:       int(host.number("CLUSTER_ID")),
		Free:          Size{share.number("MAX_MEM") - share.number("MEM_USAGE"), share.number("MAX_CPU") - share.number("CPU_USAGE")},
		Memory:        share.number("MAX_MEM"),
		Cores:         int(share.number("TOTAL_CPU") / cpuPerCore),
		Lost:          host.child("TEMPLATE", lostMark).Text == "yes",
		Held:          host.child("TEMPLATE", heldMark).Text != "",
		RestartsAgent: host.child("TEMPLATE", agentRestartMark).Text == "yes",
		Firmware:      vmDefault(host, "OS", "FIRMWARE"),
		TPM:           vmDefault(host, "TPM", "MODEL"),
		FixesCPU:      host.child("CLUSTER_TEMPLATE", "EVC_MODE").Text != "",
		Raw:           parseRaw(vmDefault(host, "RAW")),
		NUMA:          numaOf(share),
		Attributes:    map[string][]string{},
		document:      &host,
	}
	// monitord itself stores records without values for a host that is offline. They don't show that the host is alive.
	if len(host.child("MONITORING", "CAPACITY").Children) > 0 {
		o.Heard = unixTime(host.number("MONITORING", "TIMESTAMP"))
	}
	for _, vm := range host.child("VMS").Children {
		o.VMs = append(o.VMs, int(vm.number()))
	}
	for _, attribute := range host.find(searchPaths(anyName)) {
		name := attribute.XMLName.Local
		o.Attributes[name] = append(o.Attributes[name], attribute.content())
	}
	return o
}

// vmDefault returns a default for the VMs of a host, from the host's template or else from its cluster's.
func vmDefault(host element, path ...string) string {
	return cmp.Or(host.child("TEMPLATE").child(path...).Text, host.child("CLUSTER_TEMPLATE").child(path...).Text)
}

// keepone's attributes in the template of a host.
const (
	lostMark         = "KEEPONE_LOST"
	heldMark         = "KEEPONE_HELD"
	agentRestartMark = "KEEPONE_AGENT_RESTART"
)

// MarkLost records in a host that keepone has disabled it because it was lost, or removes that mark.
func (c *Client) MarkLost(ctx context.Context, host int, lost bool) error {
	return c.markHost(ctx, host, lostMark, lost)
}

// MarkAgentRestart records in a host that keepone sets it offline to restart its monitoring agent, or removes that mark.
func (c *Client) MarkAgentRestart(ctx context.Context, host int, restarts bool) error {
	return c.markHost(ctx, host, agentRestartMark, restarts)
}

func (c *Client) markHost(ctx context.Context, host int, name string, set bool) error {
	const merge = 1
	mark := name + `=""`
	if set {
		mark = name + `="yes"`
	}
	_, err := c.call(ctx, "one.host.update", xmlrpc.Int(host), xmlrpc.String(mark), xmlrpc.Int(merge))
	return err
}

// Migrate starts a VM in state UNKNOWN on another host, which must have the capacity. OpenNebula does not check
// requirements and groups. If the VM is RUNNING after all, it is first destroyed where it runs.
func (c *Client) Migrate(ctx context.Context, vm, host int) error {
	const live, enforce, sameDatastore, poweroffHard = false, true, -1, 2
	_, err := c.call(ctx, "one.vm.migrate", xmlrpc.Int(vm), xmlrpc.Int(host), xmlrpc.Bool(live), xmlrpc.Bool(enforce), xmlrpc.Int(sameDatastore), xmlrpc.Int(poweroffHard))
	return err
}
