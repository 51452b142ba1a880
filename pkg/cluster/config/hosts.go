package config

import (
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// maxHosts limits [[host]], because every node checks each BMC twice a minute.
const maxHosts = 100

// hostPart is one [[host]] with its positions.
type hostPart struct {
	core.HostSpec
	at section
}

func readHost(s section) hostPart {
	part := hostPart{at: s}
	part.Name = core.NodeName(s.label("name", maxNodeName))
	part.HostName = s.str("host_name", "")
	if part.BMC = readPower(s); part.BMC == nil {
		s.problem("bmc", fmt.Sprintf("host %s has no [host.bmc]: keepone powers hosts off by their BMC, or by [host.fence]", part.Name))
		part.BMC = &core.BMCSpec{}
	}
	return part
}

func (w *documentWriter) guests(g core.GuestsSpec) {
	g = g.WithDefaults()
	w.text("restart_by", formatRestartBy(g))
	w.duration("guests_after", g.After)
	w.line("starts_per_host = %d", g.StartsPerHost)
	w.line("storage_fence = %t", !g.NoStorageFence)
}

func (d *differ) guests(old, changed core.GuestsSpec) {
	old, changed = old.WithDefaults(), changed.WithDefaults()
	d.value("opennebula: restart_by", formatRestartBy(old), formatRestartBy(changed), EffectAtOnce, "")
	d.value("opennebula: guests_after", FormatDuration(old.After), FormatDuration(changed.After), EffectAtOnce, "")
	d.value("opennebula: starts_per_host", old.StartsPerHost, changed.StartsPerHost, EffectAtOnce, "")
	d.value("opennebula: storage_fence", !old.NoStorageFence, !changed.NoStorageFence, EffectAtOnce, "")
}

// checkHosts reports names, host names and BMCs that two machines have, and too many hosts.
func checkHosts(r *reader, doc document, used uniqueValues) {
	if len(doc.hosts) > maxHosts {
		doc.hosts[maxHosts].at.problem("name", fmt.Sprintf("%d hosts: at most %d are allowed", len(doc.hosts), maxHosts))
	}
	names := uniqueValues{}
	for _, node := range doc.nodes {
		names.claim(&reader{}, "name", string(node.Name), "node "+string(node.Name), node.at.place("name"))
		claimHostName(r, names, node.HostName, "node "+string(node.Name), node.at)
	}
	for _, host := range doc.hosts {
		by := "host " + string(host.Name)
		if host.Name != "" {
			names.claim(r, "name", string(host.Name), by, host.at.place("name"))
		}
		claimHostName(r, names, host.HostName, by, host.at)
		if host.BMC.Address != "" {
			used.claim(r, "BMC address", host.BMC.Address, by, host.at.table("bmc").place("address"))
			checkUniqueGUID(r, used, *host.BMC, by, host.at.table("bmc").place("guid"))
		}
	}
}

func claimHostName(r *reader, names uniqueValues, name, by string, at section) {
	if name != "" {
		names.claim(r, "host_name", strings.ToLower(name), by, at.place("host_name"))
	}
}

func (w *documentWriter) host(host core.HostSpec) {
	w.line("\n[[host]]")
	w.text("name", string(host.Name))
	w.text("host_name", host.HostName)
	w.power("host", *host.BMC)
}

func (w *documentWriter) bmc(bmc core.BMCSpec) {
	w.text("address", bmc.Address)
	w.text("user", bmc.User)
	w.secret(bmc.Password)
	w.line("cipher_suite = %d", bmc.CipherSuite)
	w.text("guid", bmc.GUID)
	if bmc.Key != "" {
		w.text("kg_key", hiddenText)
	}
}

// hosts adds the changes of [[host]].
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
		d.subject = fmt.Sprintf("host %s: ", host.Name)
		d.value("host_name", was.HostName, host.HostName, EffectAtOnce, "")
		d.bmc(was.BMC, host.BMC)
		d.subject = ""
	}
}
