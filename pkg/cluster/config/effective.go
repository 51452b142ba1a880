package config

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/keepone-ha/keepone/pkg/core"
)

// hiddenText replaces passwords.
const hiddenText = "(hidden)"

// EffectiveDocument returns a document with every setting, defaults included. Its passwords are
// hidden. It begins with the thresholds after which a silent node is suspect, loses its leases and
// is down.
func EffectiveDocument(spec core.Spec) string {
	w := &documentWriter{}
	t := spec.Timing
	w.line("# Every setting, defaults included. Passwords are hidden.\n# To change the document, edit the output of: keepone config show --document")
	w.line("#\n# What happens if a node is silent for:")
	w.line("#   %-6s suspect: its BMC and its storage clients are read", FormatDuration(t.Suspect))
	w.line("#   %-6s lease: the node stops its services. %s later the leader relies on that", FormatDuration(t.Lease), FormatDuration(t.LeaseMargin))
	w.line("#   %-6s down: the node may be fenced", FormatDuration(t.Down))
	w.line("")
	w.text("cluster", spec.Cluster)
	w.text("manager", string(spec.Manager))
	w.described("", "shots_per_hour", strconv.Itoa(spec.PowerOffLimit()))
	w.described("", "power_on", strconv.FormatBool(spec.PowerOn))
	if spec.HeartbeatURL != "" {
		w.described("", "heartbeat_url", quoteTOML(hiddenText))
	}
	w.line("\n[timing]")
	for _, d := range timingKeys(&t) {
		w.described("timing", d.key, quoteTOML(FormatDuration(*d.value)))
	}
	w.line("\n[fencing]")
	w.policy(spec.Fencing)
	if spec.Manager == core.ManagerPacemaker {
		w.line("\n[pacemaker]")
		w.described("pacemaker", "client_scope", strconv.FormatBool(spec.ClientScope))
	}
	w.batteries(spec.Power)
	for _, target := range spec.Notify {
		w.notify(target)
	}
	for _, node := range spec.Nodes {
		w.node(node)
	}
	for _, host := range spec.Hosts {
		w.host(host)
	}
	for _, service := range spec.Services {
		w.service(service)
	}
	return w.b.String()
}

type documentWriter struct{ b strings.Builder }

func (w *documentWriter) line(format string, args ...any) { fmt.Fprintf(&w.b, format+"\n", args...) }

// described writes a key below its description.
func (w *documentWriter) described(table, key, value string) {
	const width = 80
	comment := "#"
	for word := range strings.FieldsSeq(describe(table, key)) {
		if utf8.RuneCountInString(comment)+1+utf8.RuneCountInString(word) > width {
			w.line("%s", comment)
			comment = "#"
		}
		comment += " " + word
	}
	w.line("%s\n%s = %s", comment, key, value)
}

// text writes a key, unless its value is empty.
func (w *documentWriter) text(key, value string) {
	if value != "" {
		w.line("%s = %s", key, quoteTOML(value))
	}
}

func (w *documentWriter) texts(key string, values []string) {
	if len(values) == 0 {
		return
	}
	quoted := make([]string, len(values))
	for i, value := range values {
		quoted[i] = quoteTOML(value)
	}
	w.line("%s = [%s]", key, strings.Join(quoted, ", "))
}

func (w *documentWriter) duration(key string, d time.Duration) { w.text(key, FormatDuration(d)) }

func (w *documentWriter) secret(password string) {
	if password != "" {
		w.text("password", hiddenText)
	}
}

func (w *documentWriter) policy(p core.Policy) {
	w.text("require", string(p.Require))
	w.texts("proofs", texts(p.Proofs))
	if slices.Contains(p.Proofs, core.ProofWatchdog) {
		w.line("# watchdog only counts once the storage client is cut off too")
	}
	w.described("fencing", "fenceable_only", strconv.FormatBool(p.FenceableOnly))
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

func (w *documentWriter) node(node core.NodeSpec) {
	w.line("\n[[node]]")
	w.text("name", string(node.Name))
	w.texts("links", stringers(node.Links))
	w.text("host_name", node.HostName)
	w.text("wake_on_lan", node.WakeOnLAN)
	w.line("witness = %t", node.Witness)
	if node.BMC == nil {
		return
	}
	w.power("node", *node.BMC)
}

func (w *documentWriter) service(s core.ServiceSpec) {
	w.line("\n[[service]]")
	w.text("name", string(s.Name))
	w.texts("nodes", texts(s.Nodes))
	w.texts("prefer", texts(s.Prefer))
	w.duration("start_limit", s.StartLimit)
	w.duration("stop_limit", s.StopLimit)
	w.line("[service.volume]")
	w.text("lun", s.Volume.LUN)
	if s.Volume.Thin {
		w.line("thin = true")
	}
	w.text("pool", s.Volume.Pool)
	w.text("namespace", s.Volume.Namespace)
	w.text("image", s.Volume.Image)
	w.text("fs", s.Volume.FS)
	w.text("mapper", s.Volume.Mapper)
	if s.Volume.HasSnapshots() {
		w.snapshots(s.Volume.Snapshots)
	}
	if cache := s.Volume.Cache; cache != (core.CacheSpec{}) {
		w.line("[service.volume.cache]")
		w.text("volume_group", cache.Group)
		w.text("size", formatSize(cache.Size))
		w.text("mode", cacheModeWriteThrough)
	}
	w.line("[service.network]")
	w.text("bridge", s.Network.Bridge)
	w.text("mac", s.Network.MAC)
	w.texts("addresses", stringers(s.Network.Addresses))
	if s.Network.Gateway != (netip.Addr{}) {
		w.text("gateway", s.Network.Gateway.String())
	}
	w.duration("move_after", s.MoveLimit())
	w.backup(s.Backup)
	w.line("[service.opennebula]")
	w.text("reconcile", formatReconcile(s.Reconcile))
	w.guests(s.Guests)
	w.line("[service.restart]")
	w.line("failures = %d", s.Restart.Failures)
	w.duration("window", s.Restart.Window)
	w.duration("backoff", s.Restart.Backoff)
	w.duration("max_backoff", s.Restart.MaxBackoff)
	if s.Policy != nil {
		w.line("[service.fencing]")
		w.policy(*s.Policy)
	}
	for _, probe := range s.Probes {
		w.probe(probe)
	}
}

func (w *documentWriter) probe(p core.ProbeSpec) {
	w.line("[[service.probe]]")
	w.text("kind", p.Kind)
	if p.Port != 0 {
		w.line("port = %d", p.Port)
	}
	w.text("path", p.Path)
	w.texts("command", p.Command)
	w.text("user", p.User)
	w.secret(p.Password)
	w.duration("interval", p.Interval)
	w.duration("timeout", p.Timeout)
	w.line("failures = %d", p.Failures)
	w.text("action", p.Action)
}

// FormatDuration returns a duration as it is written in the files: 10m, not 10m0s.
func FormatDuration(d time.Duration) string {
	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}
