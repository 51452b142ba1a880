package config

import (
	"fmt"
	"reflect"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Effect says when a change takes effect, or what it requires.
type Effect string

// The effects of a change.
const (
	EffectAtOnce      Effect = "at once"
	EffectNextStart   Effect = "at the next start of the service"
	EffectRestart     Effect = "when keeponed is restarted on each node; services continue"
	EffectStopped     Effect = "the service must be stopped"
	EffectMaintenance Effect = "needs maintenance mode"
	EffectRefused     Effect = "refused"
)

// Change is a difference between two documents. It never contains a password.
type Change struct {
	Text        string // "service front: image frontend → frontend2"
	Effect      Effect
	Consequence string           // may be empty
	Service     core.ServiceName // for EffectStopped: the service
	Node        core.NodeName    // the node that is removed, if any
}

func (c Change) String() string {
	text := c.Text + " (" + string(c.Effect) + ")"
	if c.Consequence != "" {
		text += ": " + c.Consequence
	}
	return text
}

// Diff returns the changes between two documents, in the order of the document. If old is empty,
// all nodes and services are new.
func Diff(old, changed core.Spec) []Change {
	d := differ{}
	if old.Cluster != "" {
		d.value("cluster", old.Cluster, changed.Cluster, EffectRefused, "every certificate contains the name")
		d.value("manager", old.Manager, changed.Manager, EffectMaintenance, "another program starts and stops the services")
		d.timing(old.Timing, changed.Timing)
		d.value("fencing", formatPolicy(&old.Fencing), formatPolicy(&changed.Fencing), EffectAtOnce,
			"also for fences that are open now")
		d.value("shots_per_hour", strconv.Itoa(old.PowerOffLimit()), strconv.Itoa(changed.PowerOffLimit()), EffectAtOnce, "limit of automatic power-off")
		d.value("power_on", strconv.FormatBool(old.PowerOn), strconv.FormatBool(changed.PowerOn), EffectAtOnce, "for nodes that keepone powers off automatically")
		d.value("pacemaker.client_scope", strconv.FormatBool(old.ClientScope), strconv.FormatBool(changed.ClientScope), EffectAtOnce,
			"whether Pacemaker may count a node as fenced once its storage is cut off")
	}
	d.batteries(old.Power, changed.Power)
	d.notify(old, changed)
	for _, node := range old.Nodes {
		if changed.Node(node.Name) == nil {
			d.add(Change{
				Text: fmt.Sprintf("node %s is removed", node.Name), Effect: EffectAtOnce, Node: node.Name,
				Consequence: "a member must first be removed with `keepone node remove`",
			})
		}
	}
	for _, node := range changed.Nodes {
		d.node(old.Node(node.Name), node)
	}
	d.hosts(old, changed)
	for _, service := range old.Services {
		if changed.Service(service.Name) == nil {
			d.add(Change{
				Text: fmt.Sprintf("service %s is removed", service.Name), Effect: EffectStopped, Service: service.Name,
				Consequence: "its volume stays",
			})
		}
	}
	for _, service := range changed.Services {
		d.service(old.Service(service.Name), service)
	}
	return d.changes
}

// differ collects changes. subject is the prefix for the part of the document that is being
// compared.
type differ struct {
	changes []Change
	subject string
	of      core.ServiceName
}

func (d *differ) add(c Change) { d.changes = append(d.changes, c) }

// value adds a change if old and changed differ.
func (d *differ) value(what string, old, changed any, effect Effect, means string) {
	if reflect.DeepEqual(old, changed) {
		return
	}
	d.add(Change{
		Text:   fmt.Sprintf("%s%s %s → %s", d.subject, what, formatValue(old), formatValue(changed)),
		Effect: effect, Consequence: means, Service: d.of,
	})
}

// secret adds a change of a password, without the values.
func (d *differ) secret(what, old, changed string, effect Effect) {
	if old != changed {
		d.add(Change{Text: d.subject + what + " changed", Effect: effect, Service: d.of})
	}
}

func formatValue(v any) string {
	text := strings.Trim(fmt.Sprint(v), "[]")
	if text == "" || text == "invalid IP" {
		return "(none)"
	}
	return text
}

func (d *differ) timing(old, changed core.Timing) {
	effects := map[string]Effect{"lease": EffectMaintenance, "lease_margin": EffectMaintenance, "raft_election": EffectRestart}
	means := map[string]string{
		"lease":        "services still have leases of the old length",
		"lease_margin": "services still have leases of the old length",
	}
	now := timingKeys(&changed)
	for i, was := range timingKeys(&old) {
		effect, ok := effects[was.key]
		if !ok {
			effect = EffectAtOnce
		}
		d.value("timing: "+was.key, FormatDuration(*was.value), FormatDuration(*now[i].value), effect, means[was.key])
	}
}

func (d *differ) node(old *core.NodeSpec, node core.NodeSpec) {
	if old == nil {
		d.add(Change{
			Text: fmt.Sprintf("node %s is new", node.Name), Effect: EffectAtOnce,
			Consequence: fmt.Sprintf("`keepone node add %s` creates its token", node.Name),
		})
		return
	}
	d.subject = fmt.Sprintf("node %s: ", node.Name)
	d.value("links", old.Links, node.Links, EffectAtOnce, "its node file needs the same links")
	d.value("witness", old.Witness, node.Witness, EffectAtOnce, "a service that runs on it stays until it is moved")
	d.value("host_name", old.HostName, node.HostName, EffectAtOnce, "")
	d.value("wake_on_lan", old.WakeOnLAN, node.WakeOnLAN, EffectAtOnce, "")
	d.bmc(old.BMC, node.BMC)
	d.subject = ""
}

func (d *differ) bmc(old, changed *core.BMCSpec) {
	was, now := bmcOrEmpty(old), bmcOrEmpty(changed)
	d.value("BMC address", was.Address, now.Address, EffectAtOnce, "it is used after the identity of the BMC is checked")
	d.value("BMC user", was.User, now.User, EffectAtOnce, "")
	d.secret("BMC password", was.Password, now.Password, EffectAtOnce)
	d.secret("BMC kg_key", was.Key, now.Key, EffectAtOnce)
	d.devices(was.Devices, now.Devices)
	d.value("BMC cipher suite", was.CipherSuite, now.CipherSuite, EffectAtOnce, "")
	d.value("BMC GUID", was.GUID, now.GUID, EffectAtOnce, "it is used after the identity of the BMC is checked")
}

func (d *differ) service(old *core.ServiceSpec, service core.ServiceSpec) {
	if old == nil {
		d.add(Change{Text: fmt.Sprintf("service %s is new", service.Name), Effect: EffectAtOnce, Consequence: "it is started"})
		return
	}
	d.subject, d.of = fmt.Sprintf("service %s: ", service.Name), service.Name
	d.value("volume", old.Volume.Name(), service.Volume.Name(), EffectStopped, "")
	d.value("file system", old.Volume.FS, service.Volume.FS, EffectStopped, "")
	d.value("mapper", old.Volume.Mapper, service.Volume.Mapper, EffectStopped, "")
	d.value("cache", formatCache(old.Volume.Cache), formatCache(service.Volume.Cache), EffectNextStart, "a restart on the same node keeps the present cache")
	d.snapshots(old.Volume.Snapshots, service.Volume.Snapshots)
	d.value("bridge", old.Network.Bridge, service.Network.Bridge, EffectNextStart, "")
	d.value("MAC", old.Network.MAC, service.Network.MAC, EffectNextStart, "")
	d.value("addresses", old.Network.Addresses, service.Network.Addresses, EffectNextStart, "")
	d.value("gateway", old.Network.Gateway, service.Network.Gateway, EffectNextStart, "")
	d.value("move_after", FormatDuration(old.MoveLimit()), FormatDuration(service.MoveLimit()), EffectAtOnce, "")
	d.probes(old.Probes, service.Probes)
	d.value("nodes", old.Nodes, service.Nodes, EffectAtOnce, "it stays on its node until it is moved")
	d.value("prefer", old.Prefer, service.Prefer, EffectAtOnce, "a running service does not move for this")
	d.value("fencing", formatPolicy(old.Policy), formatPolicy(service.Policy), EffectAtOnce, "also for fences that are open now")
	d.value("backup", formatBackup(old.Backup), formatBackup(service.Backup), EffectAtOnce, "")
	if was, is := old.Backup.Place, service.Backup.Place; was.String() == is.String() { // otherwise the place is new
		d.secret("password of the place for backups", was.To, is.To, EffectAtOnce)
		d.secret("environment of restic", was.Environment, is.Environment, EffectAtOnce)
	}
	d.value("opennebula: reconcile", formatReconcile(old.Reconcile), formatReconcile(service.Reconcile), EffectAtOnce, "after the next failover")
	d.guests(old.Guests, service.Guests)
	d.value("restart", formatRestart(old.Restart), formatRestart(service.Restart), EffectAtOnce, "")
	d.value("start_limit", FormatDuration(old.StartLimit), FormatDuration(service.StartLimit), EffectNextStart, "")
	d.value("stop_limit", FormatDuration(old.StopLimit), FormatDuration(service.StopLimit), EffectAtOnce, "")
	d.subject, d.of = "", ""
}

func (d *differ) probes(old, changed []core.ProbeSpec) {
	d.value("probes", formatProbes(old), formatProbes(changed), EffectAtOnce, "")
	if len(old) != len(changed) {
		return
	}
	for i := range old {
		d.secret("password of probe "+old[i].Kind, old[i].Password, changed[i].Password, EffectAtOnce)
	}
}
