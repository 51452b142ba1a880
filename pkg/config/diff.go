package config

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Effect describes when a change takes effect, or what it requires.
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

// Diff returns the changes between two documents. If old is empty, all nodes and services are new.
//
// The lines for single settings come from their declarations. This file adds the lines for parts that are added or removed,
// and those that summarize several settings.
func Diff(old, changed core.Spec) []Change {
	d := &differ{}
	if old.Cluster != "" {
		diffSettings(d, topSettings, old, changed)
		diffSettings(d, timingSettings, old.Timing, changed.Timing)
		d.policy(&old.Fencing, &changed.Fencing)
		diffSettings(d, pacemakerSettings, old, changed)
	}
	d.power(old.Power, changed.Power)
	d.targets(old.Notify, changed.Notify)
	d.nodes(old, changed)
	d.hosts(old, changed)
	d.services(old, changed)
	return d.changes
}

// differ collects changes.
type differ struct {
	changes []Change
	subject string           // prefix that names the part being compared, such as "node n1: "
	service core.ServiceName // the service being compared, if any
}

func (d *differ) add(c Change) { d.changes = append(d.changes, c) }

// within runs compare with a longer subject.
func (d *differ) within(subject string, compare func()) {
	outer := d.subject
	d.subject += subject + ": "
	compare()
	d.subject = outer
}

// value adds a change if old and changed differ. The change does not contain sensitive values.
func (d *differ) value(label string, old, changed any, effect Effect, consequence string) {
	if reflect.DeepEqual(old, changed) {
		return
	}
	text := d.subject + label + " changed"
	if _, isSensitive := changed.(sensitive); !isSensitive {
		text = fmt.Sprintf("%s%s %s → %s", d.subject, label, formatValue(old), formatValue(changed))
	}
	d.add(Change{Text: text, Effect: effect, Consequence: consequence, Service: d.service})
}

func formatValue(value any) string {
	const none = "(none)"
	switch value := value.(type) {
	case nil:
		return none
	case time.Duration:
		return phrase.DurationSetting(value)
	}
	return cmp.Or(strings.Trim(fmt.Sprint(value), "[]"), none)
}

// policy compares two fencing policies. nil stands for the cluster's policy.
func (d *differ) policy(old, changed *core.Policy) {
	d.value("fencing", formatPolicy(old), formatPolicy(changed), EffectAtOnce, "also for fences that are open now")
	if old != nil && changed != nil {
		diffSettings(d, policySettings, *old, *changed)
	}
}

func (d *differ) power(old, changed *core.PowerSpec) {
	d.value("power: UPSes", formatUPSes(old), formatUPSes(changed), EffectAtOnce, "`keepone power status` shows what they report")
	if old == nil || changed == nil {
		return
	}
	d.value("power: user or password of a UPS", upsLogins(old), upsLogins(changed), EffectAtOnce, "")
	if len(old.UPSes) == len(changed.UPSes) {
		for i, ups := range changed.UPSes {
			d.within("power: UPS "+ups.Name, func() { diffSettings(d, upsSettings, old.UPSes[i], ups) })
		}
	}
	diffSettings(d, powerSettings, *old, *changed)
}

func (d *differ) targets(old, changed []core.NotifySpec) {
	index := func(targets []core.NotifySpec, name string) int {
		return slices.IndexFunc(targets, func(t core.NotifySpec) bool { return t.Name == name })
	}
	for _, target := range old {
		if index(changed, target.Name) < 0 {
			d.add(Change{Text: fmt.Sprintf("notify %s is removed", target.Name), Effect: EffectAtOnce})
		}
	}
	for _, target := range changed {
		i := index(old, target.Name)
		if i < 0 {
			d.add(Change{Text: fmt.Sprintf("notify %s is new", target.Name), Effect: EffectAtOnce, Consequence: "`keepone notify test` sends a message"})
			continue
		}
		d.within("notify "+target.Name, func() { diffSettings(d, notifySettings, old[i], target) })
	}
}

func (d *differ) nodes(old, changed core.Spec) {
	for _, node := range old.Nodes {
		if changed.Node(node.Name) == nil {
			d.add(Change{
				Text: fmt.Sprintf("node %s is removed", node.Name), Effect: EffectAtOnce, Node: node.Name,
				Consequence: "a member must first be removed with `keepone node remove`",
			})
		}
	}
	for _, node := range changed.Nodes {
		was := old.Node(node.Name)
		if was == nil {
			d.add(Change{
				Text: fmt.Sprintf("node %s is new", node.Name), Effect: EffectAtOnce,
				Consequence: fmt.Sprintf("`keepone node add %s` creates its token", node.Name),
			})
			continue
		}
		d.within("node "+string(node.Name), func() {
			diffSettings(d, nodeSettings, *was, node)
			d.powerControl(bmcOrEmpty(was.BMC), bmcOrEmpty(node.BMC))
		})
	}
}

func (d *differ) hosts(old, changed core.Spec) {
	for _, host := range old.Hosts {
		if changed.Host(host.Name) == nil {
			d.add(Change{Text: fmt.Sprintf("host %s is removed", host.Name), Effect: EffectAtOnce, Consequence: "keepone can't fence it for OpenNebula"})
		}
	}
	for _, host := range changed.Hosts {
		was := old.Host(host.Name)
		if was == nil {
			d.add(Change{Text: fmt.Sprintf("host %s is new", host.Name), Effect: EffectAtOnce, Consequence: "`keepone fence check` tests its BMC"})
			continue
		}
		d.within("host "+string(host.Name), func() {
			diffSettings(d, hostSettings, *was, host)
			d.powerControl(bmcOrEmpty(was.BMC), bmcOrEmpty(host.BMC))
		})
	}
}

// powerControl compares the BMC and the fence devices of a machine.
func (d *differ) powerControl(old, changed core.BMCSpec) {
	diffSettings(d, bmcSettings, old, changed)
	d.devices(old.Devices, changed.Devices)
}

func (d *differ) devices(old, changed []core.FenceDevice) {
	if formatDevices(old) != formatDevices(changed) {
		d.value("fence devices", formatDevices(old), formatDevices(changed), EffectAtOnce, "`keepone fence check` tests them")
		return
	}
	// The options may contain passwords.
	d.value("settings of its fence devices", sensitive(fmt.Sprint(old)), sensitive(fmt.Sprint(changed)), EffectAtOnce, "")
	for i := range min(len(old), len(changed)) {
		d.within(changed[i].Agent, func() {
			diffSettings(d, deviceSettings, deviceValues{FenceDevice: old[i]}, deviceValues{FenceDevice: changed[i]})
		})
	}
}

func (d *differ) services(old, changed core.Spec) {
	for _, service := range old.Services {
		if changed.Service(service.Name) == nil {
			d.add(Change{
				Text: fmt.Sprintf("service %s is removed", service.Name), Effect: EffectStopped, Service: service.Name,
				Consequence: "its volume stays",
			})
		}
	}
	for _, service := range changed.Services {
		was := old.Service(service.Name)
		if was == nil {
			d.add(Change{Text: fmt.Sprintf("service %s is new", service.Name), Effect: EffectAtOnce, Consequence: "it is started"})
			continue
		}
		d.service = service.Name
		d.within("service "+string(service.Name), func() { d.oneService(*was, service) })
		d.service = ""
	}
}

func (d *differ) oneService(old, changed core.ServiceSpec) {
	d.volume(old.Volume, changed.Volume)
	diffSettings(d, networkSettings, old, changed)
	d.probes(old.Probes, changed.Probes)
	d.shares(old.Shares, changed.Shares)
	diffSettings(d, serviceSettings, old, changed)
	d.policy(old.Policy, changed.Policy)
	d.backup(old.Backup, changed.Backup)
	diffSettings(d, openNebulaSettings, old, changed)
	diffSettings(d, restartSettings, old.Restart, changed.Restart)
}

func (d *differ) volume(old, changed core.VolumeSpec) {
	d.value("volume", old.Name(), changed.Name(), EffectStopped, "")
	diffSettings(d, volumeSettings, old, changed)
	d.value("cache", formatCache(old.Cache), formatCache(changed.Cache), EffectNextStart, "a restart on the same node keeps the present cache")
	diffSettings(d, cacheSettings, old.Cache, changed.Cache)
	diffSettings(d, snapshotSettings, old.Snapshots, changed.Snapshots)
}

func (d *differ) probes(old, changed []core.ProbeSpec) {
	d.value("probes", formatProbes(old), formatProbes(changed), EffectAtOnce, "")
	if len(old) != len(changed) {
		return
	}
	for i, was := range old {
		d.value("password of probe "+was.Kind, sensitive(was.Password), sensitive(changed[i].Password), EffectAtOnce, "")
		if program := shell.Program(was.Command); program == shell.Program(changed[i].Command) {
			before, after := shell.Join(was.Command...), shell.Join(changed[i].Command...)
			d.value("arguments of probe "+was.Kind+":"+program, sensitive(before), sensitive(after), EffectAtOnce, "")
		}
		d.within("probe "+was.Kind, func() { diffSettings(d, probeSettings, was, changed[i]) })
	}
}

func (d *differ) backup(old, changed core.BackupSpec) {
	d.value("backup", formatBackup(old), formatBackup(changed), EffectAtOnce, "")
	if old.Place.String() != changed.Place.String() {
		return // a new destination implies new credentials
	}
	d.value("password of the backup destination", sensitive(old.Place.To), sensitive(changed.Place.To), EffectAtOnce, "")
	d.value("environment of restic", sensitive(old.Place.Environment), sensitive(changed.Place.Environment), EffectAtOnce, "")
	diffSettings(d, backupSettings, old, changed)
}
