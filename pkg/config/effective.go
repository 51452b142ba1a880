package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/core"
)

// hiddenText replaces passwords.
const hiddenText = shell.Hidden

// EffectiveDocument returns a document with every setting, including defaults, and with hidden passwords. It begins with
// a comment on the times after which a silent node is suspect, loses its leases and is down.
func EffectiveDocument(spec core.Spec) string {
	w := &documentWriter{}
	t := spec.Timing
	w.line("# Every setting, defaults included. Passwords are hidden.\n# To change the document, edit the output of: keepone config show --document")
	w.line("#\n# What happens if a node is silent for:")
	w.line("#   %-6s suspect: its BMC and its storage clients are read", phrase.DurationSetting(t.Suspect))
	w.line("#   %-6s lease: the node pauses its services. %s later the leader relies on that", phrase.DurationSetting(t.Lease), phrase.DurationSetting(t.LeaseMargin))
	w.line("#   %-6s down: the node may be fenced", phrase.DurationSetting(t.Down))
	w.line("")
	topSettings(&spec).show(w)
	w.line("\n[timing]")
	timingSettings(&spec.Timing).show(w)
	w.line("\n[fencing]")
	w.policy(spec.Fencing)
	if spec.Manager == core.ManagerPacemaker {
		w.line("\n[pacemaker]")
		pacemakerSettings(&spec).show(w)
	}
	if spec.Power != nil {
		w.line("\n[power]")
		powerSettings(spec.Power).show(w)
		for _, ups := range spec.Power.UPSes {
			w.line("[[power.ups]]")
			upsSettings(&ups).show(w)
		}
	}
	for _, target := range spec.Notify {
		w.line("\n[[notify]]")
		notifySettings(&target).show(w)
	}
	for _, node := range spec.Nodes {
		w.line("\n[[node]]")
		nodeSettings(&node).show(w)
		w.powerControl("node", bmcOrEmpty(node.BMC))
	}
	for _, host := range spec.Hosts {
		w.line("\n[[host]]")
		hostSettings(&host).show(w)
		w.powerControl("host", bmcOrEmpty(host.BMC))
	}
	for _, service := range spec.Services {
		w.service(service)
	}
	return w.b.String()
}

type documentWriter struct{ b strings.Builder }

func (w *documentWriter) line(format string, args ...any) { fmt.Fprintf(&w.b, format+"\n", args...) }

// comment writes text as a wrapped comment.
func (w *documentWriter) comment(text string) {
	const width = 80
	line := "#"
	for word := range strings.FieldsSeq(text) {
		if utf8.RuneCountInString(line)+1+utf8.RuneCountInString(word) > width {
			w.line("%s", line)
			line = "#"
		}
		line += " " + word
	}
	w.line("%s", line)
}

// text writes a key, unless its value is empty.
func (w *documentWriter) text(key, value string) {
	if value != "" {
		w.line("%s = %s", key, quoteTOML(value))
	}
}

// texts writes a list, unless it is empty.
func (w *documentWriter) texts(key string, values []string) {
	if len(values) > 0 {
		w.line("%s = %s", key, tomlValue(values))
	}
}

func (w *documentWriter) policy(p core.Policy) {
	policySettings(&p).show(w)
	if slices.Contains(p.Proofs, core.ProofWatchdog) {
		w.line("# watchdog only counts once the storage client is cut off too")
	}
}

func texts[T ~string](values []T) []string {
	list := make([]string, len(values))
	for i, value := range values {
		list[i] = string(value)
	}
	return list
}

func stringers[T fmt.Stringer](values []T) []string {
	list := make([]string, len(values))
	for i, value := range values {
		list[i] = value.String()
	}
	return list
}

// powerControl writes [bmc] and [[fence]] below parent, which is "node" or "host".
func (w *documentWriter) powerControl(parent string, bmc core.BMCSpec) {
	if bmc.Address != "" {
		w.line("[%s.bmc]", parent)
		bmcSettings(&bmc).show(w)
	}
	for i, device := range bmc.Devices {
		values := deviceValues{FenceDevice: device}
		if i == bmc.IdentifiedDevice() {
			values.guid = bmc.GUID
		}
		w.line("[[%s.fence]]", parent)
		deviceSettings(&values).show(w)
		w.line("[%s.fence.options]", parent)
		for _, key := range slices.Sorted(maps.Keys(device.Options)) {
			value := device.Options[key]
			if isSecretOption(key, value) {
				value = hiddenText
			} else if isScriptOption(key) {
				value = hideScriptArguments(value)
			}
			w.text(key, value)
		}
	}
}

func (w *documentWriter) service(s core.ServiceSpec) {
	w.line("\n[[service]]")
	serviceSettings(&s).show(w)
	w.line("[service.volume]")
	volumeSettings(&s.Volume).show(w)
	if s.Volume.HasSnapshots() {
		snapshotSettings(&s.Volume.Snapshots).show(w)
	}
	if s.Volume.Cache != (core.CacheSpec{}) {
		w.line("[service.volume.cache]")
		cacheSettings(&s.Volume.Cache).show(w)
	}
	w.line("[service.network]")
	networkSettings(&s).show(w)
	if s.Backup != (core.BackupSpec{}) {
		w.line("[service.backup]")
		backup := backupSettings(&s.Backup)
		if s.Backup.Declined {
			backup = backup.only("to")
		}
		backup.show(w)
	}
	w.line("[service.opennebula]")
	openNebulaSettings(&s).show(w)
	w.line("[service.restart]")
	restartSettings(&s.Restart).show(w)
	if s.Policy != nil {
		w.line("[service.fencing]")
		w.policy(*s.Policy)
	}
	for _, probe := range s.Probes {
		w.line("[[service.probe]]")
		probeSettings(&probe).show(w)
	}
	w.shares(s.Shares)
}
