// Package setup makes the configuration of Pacemaker and corosync for a cluster document, and lists
// how a live configuration differs from it. Only CheckRecovery does I/O.
package setup

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// Style is how a service is divided into resources.
type Style string

// The styles.
const (
	// StylePromotable makes the volume a promotable resource, like a DRBD device, with a file system and the
	// container on top.
	StylePromotable Style = "promotable"
	// StyleOne has one resource for the whole service. It is the recommended one, because it fails over sooner.
	StyleOne Style = "one"
)

// StyleOf returns the style in which a CIB contains the services. It returns false if it contains none of them.
func StyleOf(cib CIB, spec core.Spec) (Style, bool) {
	primitives := cib.index().primitives
	for _, svc := range spec.Services {
		if _, hasVolume := primitives[Volume(svc.Name)]; hasVolume {
			return StylePromotable, true
		}
		if _, hasContainer := primitives[Container(svc.Name)]; hasContainer {
			return StyleOne, true
		}
	}
	return "", false
}

// Options are the settings that are not in the cluster document.
type Options struct {
	Style   Style
	Run     string // the daemons' run directory
	Volumes string // where volumes are mounted
	// Hosts are Pacemaker's names of its nodes, if it runs. They may be host names with a domain.
	Hosts []string
	// PerNode makes one fence device for each node instead of one for all.
	PerNode bool
	// PasswordScript is a program that prints the password of a node's BMC. It gets the node's name
	// as argument. With it Pacemaker can fence without keepone, by the stock agent.
	PasswordScript string
}

// Setup is the configuration of Pacemaker and corosync.
type Setup struct {
	CIB      CIB
	Corosync Corosync
}

const (
	controller = "keepone-controller"
	fenceAll   = "fence-keepone"

	// hostList is the parameter of a fence device that names the nodes that it fences.
	hostList = "pcmk_host_list"
	// spareVMs is the parameter of fence_keepone that gives a silent node time to return (I10).
	spareVMs = "spare_vms"
	// never is the score that keeps a resource off a node. The fence device of a node must not run
	// on that node, because many BMCs do not answer their own machine.
	never = "-INFINITY"

	// The schema and the feature set are those of Pacemaker 2.1.5 in Debian 12. Newer versions
	// upgrade both.
	schema  = "pacemaker-3.9"
	feature = "3.16.1"

	// stickiness is higher than every preference: a service does not move back when a preferred
	// node returns.
	stickiness = 1000
	// preference is multiplied by the rank in a service's list of preferred nodes.
	preference = 10

	// grace is how much longer Pacemaker waits than keepone's own timeouts. An agent that exits by itself reports
	// a reason. An agent that Pacemaker kills does not, and after a killed stop Pacemaker fences the node.
	grace = 10 * time.Second
	// fenceTimeout is longer than the fence agent's power_timeout of 45 s, so that the agent can
	// report why it failed.
	fenceTimeout = 60 * time.Second

	// The timeouts that the agents advertise. The cluster document may need longer ones.
	stopAdvertised = 120 * time.Second // also for a demotion
	short          = 20 * time.Second

	// depthProbes is the OCF_CHECK_LEVEL of the monitor that runs the service's probes. It runs
	// less often than the one that only asks the kernel.
	depthProbes = "20"
)

// New makes the setup. pkg/config must have checked the spec.
func New(spec core.Spec, o Options) Setup {
	b := builder{spec: spec, o: o}
	b.properties()
	b.controller()
	for _, svc := range spec.Services {
		if o.Style == StyleOne {
			b.one(svc)
		} else {
			b.promotable(svc)
		}
	}
	b.fencing()
	b.cib.Feature = feature
	b.cib.Schema = schema
	b.cib.Epoch = 1
	b.cib.Nodes, b.cib.Status = &struct{}{}, &struct{}{}
	return Setup{CIB: b.cib, Corosync: newCorosync(spec, b.host)}
}

// Volume returns the name of a service's volume resource (StylePromotable).
func Volume(service core.ServiceName) string { return "rbd-" + string(service) }

// VolumeClone returns the name of the promotable clone of Volume.
func VolumeClone(service core.ServiceName) string { return Volume(service) + "-clone" }

// Container returns the name of a service's container resource. In StyleOne it is the whole
// service.
func Container(service core.ServiceName) string { return "container-" + string(service) }

// FileSystem returns the name of a service's file system resource, which uses a stock agent
// (StylePromotable).
func FileSystem(service core.ServiceName) string { return "fs-" + string(service) }

// FileSystems returns the FileSystem of every service.
func FileSystems(spec core.Spec) []string {
	var ids []string
	for _, svc := range spec.Services {
		ids = append(ids, FileSystem(svc.Name))
	}
	return ids
}

type builder struct {
	spec core.Spec
	o    Options
	cib  CIB
}

// host returns Pacemaker's name of a node.
func (b *builder) host(node core.NodeName) string {
	i := slices.IndexFunc(b.o.Hosts, func(host string) bool { return core.NodeFromHostName(host) == node })
	if i < 0 {
		return string(node)
	}
	return b.o.Hosts[i]
}

const transitionDelay = "transition-delay"

func (b *builder) properties() {
	b.cib.Properties = set("cib-bootstrap-options",
		"stonith-enabled", "true",
		// The services then outlast the reboot of a switch. Their leases stop them if they must (I5).
		"no-quorum-policy", "freeze",
		// Pacemaker checks at least this often for failures that have expired.
		"cluster-recheck-interval", "60s",
		// The loss of a node makes the DC change the CIB several times. If one change is still pending when the DC wants to call
		// the scheduler, it sleeps for a second (do_pe_invoke_callback). This delay lets those changes finish first.
		transitionDelay, "100ms",
		"stonith-timeout", formatDuration(fenceTimeout))
}

func (b *builder) controller() {
	p := ocf(controller, "keepone", "controller")
	p.Params = b.params(controller)
	// systemd restarts a dead keeponed. Pacemaker only shows the failure (on-fail=ignore): its
	// restart of the resource would delete the attributes of running services, and delay everything
	// else. A stop that times out must not fence the node, because this resource can't harm other
	// nodes.
	p.Ops = ops(controller,
		op{name: "start", timeout: short, onFail: "ignore"}, op{name: "stop", timeout: short, onFail: "ignore"},
		op{name: "monitor", interval: 10 * time.Second, timeout: short, onFail: "ignore"})
	b.clone(Clone{ID: controller + "-clone", Meta: metaAttributes(controller+"-clone", "interleave", "true"), Primitive: p})
}

// params returns the parameters of a resource of keepone's agents. It adds the run directory if
// that is not the default.
func (b *builder) params(id string, pairs ...string) []Set {
	if b.o.Run != release.DefaultRunDir {
		pairs = append(pairs, "run_dir", b.o.Run)
	}
	if len(pairs) == 0 {
		return nil
	}
	return set(id+"-params", pairs...)
}

func (b *builder) clone(c Clone) { b.cib.Resources.Clones = append(b.cib.Resources.Clones, c) }

// promotable adds a service as a promotable clone for the volume, and a group of file system and
// container that runs where the clone is promoted.
func (b *builder) promotable(svc core.ServiceSpec) {
	rbd, name := Volume(svc.Name), string(svc.Name)
	clone, group := VolumeClone(svc.Name), "group-"+name
	p := ocf(rbd, "keepone", "rbd")
	p.Params = b.params(rbd, "service", name)
	p.Ops = ops(rbd,
		op{name: "start", timeout: 60 * time.Second}, start("promote", svc),
		// Demote and stop also stop a container that still runs, so they need its timeout.
		op{name: "demote", timeout: stopTimeout(svc)}, op{name: "stop", timeout: stopTimeout(svc)},
		op{name: "monitor", role: "Promoted", interval: 10 * time.Second, timeout: short},
		op{name: "monitor", role: "Unpromoted", interval: 11 * time.Second, timeout: short}) // two monitors need two intervals
	meta := append([]string{"promotable", "true", "promoted-max", "1", "promoted-node-max", "1", "clone-node-max", "1", "interleave", "true"}, failures(svc)...)
	b.clone(Clone{ID: clone, Meta: metaAttributes(clone, meta...), Primitive: p})

	fs := ocf(FileSystem(svc.Name), "heartbeat", "Filesystem")
	// The same options as in blockfs.Mount. The file system is checked before each mount, because a
	// file system with a recorded error fails on every node.
	params := []string{"device", release.DeviceLink(b.o.Run, svc.Name), "directory", b.o.Volumes + "/" + name, "fstype", svc.Volume.FS}
	if svc.Volume.FS == "ext4" {
		params = append(params, mountOptions, "errors=remount-ro,data_err=abort,noatime,dirsync", "run_fsck", "force")
	} else {
		params = append(params, mountOptions, "noatime,dirsync,nouuid") // nouuid: a copy of the volume may be mounted too
	}
	fs.Params = set(fs.ID+"-params", params...)
	// The timeouts are those that the agent advertises. An unmount that hangs without storage must
	// not fence the node: the demotion that follows removes the mount by force, and the next holder
	// cuts off this node's client first (I6).
	fs.Ops = ops(fs.ID,
		op{name: "start", timeout: startTimeout(svc)}, op{name: "stop", timeout: 60 * time.Second, onFail: "ignore"},
		op{name: "monitor", interval: 20 * time.Second, timeout: 40 * time.Second})
	b.cib.Resources.Groups = append(b.cib.Resources.Groups, Group{
		ID: group, Meta: metaAttributes(group, failures(svc)...), Primitives: []Primitive{fs, b.container(svc, "container")},
	})

	b.eligible(svc.Name, clone)
	b.order(Order{First: clone, FirstAction: "promote", Then: group, ThenAction: "start", Kind: "Mandatory"})
	b.cib.Constraints.Colocations = append(b.cib.Constraints.Colocations, Colocation{
		ID: "colocation-" + group, Resource: group, With: clone, WithRole: "Promoted", Score: "INFINITY",
	})
	b.order(Order{First: controller + "-clone", FirstAction: "start", Then: clone, ThenAction: "start", Kind: "Optional"})
}

// one adds a service as one resource.
func (b *builder) one(svc core.ServiceSpec) {
	p := b.container(svc, "whole")
	p.Meta = metaAttributes(p.ID, failures(svc)...)
	b.cib.Resources.Primitives = append(b.cib.Resources.Primitives, p)
	b.eligible(svc.Name, p.ID)
	for i, node := range svc.Prefer {
		b.location(p.ID, node, strconv.Itoa(preference*(len(svc.Prefer)-i)))
	}
	b.order(Order{First: controller + "-clone", FirstAction: "start", Then: p.ID, ThenAction: "start", Kind: "Optional"})
}

// attempts is the parameter of the container's agent for the number of attempts to start on a node.
// After a failed start Pacemaker does not use the node for this resource until failure-timeout.
// Pacemaker's own setting, start-failure-is-fatal, is for the whole cluster: it would keep other
// resources on a node where they can't start.
const attempts = "attempts"

func (b *builder) container(svc core.ServiceSpec, mode string) Primitive {
	p := ocf(Container(svc.Name), "keepone", "container")
	p.Params = b.params(p.ID, "service", string(svc.Name), "mode", mode, attempts, strconv.Itoa(svc.Restart.Failures))
	begin := op{name: "start", timeout: startTimeout(svc)}
	if mode == "whole" {
		begin = start("start", svc)
	}
	p.Ops = ops(p.ID,
		begin, op{name: "stop", timeout: stopTimeout(svc)},
		op{name: "monitor", interval: 10 * time.Second, timeout: short},
		op{name: "monitor", interval: 30 * time.Second, timeout: short, depth: depthProbes})
	return p
}

// startTimeout returns the timeout of a start without a rollback.
func startTimeout(svc core.ServiceSpec) time.Duration { return svc.ManagedStartLimit() }

// rollbackReserve is how long Pacemaker waits for a rollback of the volume. keepone itself cancels a start that
// makes no progress after startTimeout. During a start Pacemaker neither stops nor moves anything, so a longer
// rollback is spread over several starts, and each one continues where the last one stopped.
const rollbackReserve = 15 * time.Minute

// start returns the operation that maps the volume.
func start(name string, svc core.ServiceSpec) op {
	return op{name: name, timeout: startTimeout(svc) + rollbackReserve, least: startTimeout(svc)}
}

// stopTimeout returns a timeout that is longer than a stop that hangs at every step. pkg/node/release finishes
// within it, and reports "stopped" only if that is true (I7).
func stopTimeout(svc core.ServiceSpec) time.Duration {
	return max(stopAdvertised, release.Options{ShutdownTimeout: svc.StopLimit}.MaxStopTime()+grace)
}

// failures returns the options that limit restarts on one node as the cluster document does, and
// keep the service on its node.
func failures(svc core.ServiceSpec) []string {
	return []string{
		"migration-threshold", strconv.Itoa(svc.Restart.Failures), "failure-timeout", formatDuration(svc.Restart.Window),
		"resource-stickiness", strconv.Itoa(stickiness),
	}
}

// eligible adds the rule that keeps a resource off every node that can't get the grant for the
// service.
func (b *builder) eligible(service core.ServiceName, resource string) {
	id := "eligible-" + resource
	b.cib.Constraints.Locations = append(b.cib.Constraints.Locations, Location{ID: id, Resource: resource, Rules: []Rule{{
		ID: id + "-rule", Score: "-INFINITY", Join: "or",
		Expressions: []Expression{
			{ID: id + "-defined", Attribute: core.ElectionAttribute(service), Operation: "not_defined"},
			{ID: id + "-value", Attribute: core.ElectionAttribute(service), Operation: "lt", Type: "integer", Value: "1"},
		},
	}}})
}

func (b *builder) location(resource string, node core.NodeName, score string) {
	b.cib.Constraints.Locations = append(b.cib.Constraints.Locations, Location{
		ID: "location-" + resource + "-" + string(node), Resource: resource, Node: b.host(node), Score: score,
	})
}

func (b *builder) order(o Order) {
	o.ID = "order-" + o.First + "-" + o.Then
	b.cib.Constraints.Orders = append(b.cib.Constraints.Orders, o)
}

// fencing adds keepone's fence device, or one for each node, and the order in which devices are
// tried.
func (b *builder) fencing() {
	if !b.o.PerNode {
		b.fenceKeepone(fenceAll, "")
	}
	for _, n := range b.spec.Nodes {
		device := fenceAll
		if b.o.PerNode {
			device = "fence-" + string(n.Name)
			b.fenceKeepone(device, b.host(n.Name))
			b.location(device, n.Name, never)
		}
		if n.BMC == nil { // only keepone can fence it, and Pacemaker finds that device without a level
			continue
		}
		b.level(n.Name, 1, device)
		if b.o.PasswordScript != "" && n.BMC.Address != "" && n.BMC.Key == "" { // the CIB must not contain a secret
			b.level(n.Name, 2, b.fenceBMC(n))
		}
	}
}

func (b *builder) level(node core.NodeName, index int, device string) {
	b.cib.Levels = append(b.cib.Levels, Level{
		ID: fmt.Sprintf("fencing-%s-%d", node, index), Target: b.host(node), Index: index, Devices: device,
	})
}

// fenceKeepone adds a device of fence_keepone for one node, or for all if node is empty.
func (b *builder) fenceKeepone(id, node string) {
	params := []string{"pcmk_reboot_timeout", formatDuration(fenceTimeout), "pcmk_off_timeout", formatDuration(fenceTimeout)}
	if node == "" { // the agent lists the nodes, with those that are added later
		params = append(params, "pcmk_host_check", "dynamic-list")
	} else {
		params = append(params, hostList, node, "pcmk_host_check", "static-list")
	}
	if b.o.PasswordScript == "" { // the second level would power off every node that keepone spares
		params = append(params, spareVMs, "1")
	}
	b.device(id, "fence_keepone", params...)
}

// fenceBMC adds the stock agent for a BMC. A script prints the password, because every member can
// read the CIB. The agent runs the script in a shell without the node's name, so the name is part
// of the command.
func (b *builder) fenceBMC(n core.NodeSpec) string {
	id := "bmc-" + string(n.Name)
	host, port := n.BMC.Address, "623"
	if h, p, err := net.SplitHostPort(n.BMC.Address); err == nil {
		host, port = h, p
	}
	b.location(id, n.Name, never)
	b.device(id, "fence_ipmilan", hostList, b.host(n.Name), "pcmk_host_check", "static-list",
		"ip", host, "ipport", port, "username", n.BMC.User, "password_script", shell.QuoteIfNeeded(b.o.PasswordScript)+" "+string(n.Name),
		"lanplus", "1", "cipher", strconv.Itoa(n.BMC.CipherSuite), privilege, "operator")
	return id
}

func (b *builder) device(id, agent string, params ...string) {
	b.cib.Resources.Primitives = append(b.cib.Resources.Primitives, Primitive{
		ID: id, Class: "stonith", Type: agent, Params: set(id+"-params", params...),
		Ops: ops(id, op{name: "monitor", interval: 60 * time.Second, timeout: 30 * time.Second}),
	})
}

func ocf(id, provider, agent string) Primitive {
	return Primitive{ID: id, Class: "ocf", Provider: provider, Type: agent}
}

type op struct {
	name     string
	role     string
	interval time.Duration
	timeout  time.Duration
	least    time.Duration // the shortest timeout with which it works; 0: timeout
	depth    string        // OCF_CHECK_LEVEL; empty: the agent's default
	onFail   string        // empty: Pacemaker's default
}

func ops(resource string, list ...op) []Operation {
	var out []Operation
	for _, o := range list {
		id := resource + "-" + o.name
		if o.role != "" {
			id += "-" + strings.ToLower(o.role)
		}
		made := Operation{Name: o.name, Interval: formatDuration(o.interval), Timeout: formatDuration(o.timeout), Role: o.role, OnFail: o.onFail}
		if o.least > 0 {
			made.Least = formatDuration(o.least)
		}
		if o.depth != "" {
			id += "-" + o.depth
			made.Params = set(id+"-params", checkLevel, o.depth)
		}
		made.ID = id
		out = append(out, made)
	}
	return out
}
