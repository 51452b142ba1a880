package config

import (
	"fmt"
	"strings"
	"unicode"

	"github.com/keepone-ha/keepone/pkg/core"
)

// maxHosts limits [[host]], because every node checks each BMC twice a minute.
const maxHosts = 100

func hostSettings(h *core.HostSpec) settingTable {
	return settingTable{name: "host", settings: []setting{
		{
			key: "name", isRequired: true, example: `"kvm7"`,
			field:  dnsName((*string)(&h.Name), maxNodeName),
			about:  "Name of the host",
			effect: summarized,
		},
		{
			key: "host_name", example: `"kvm7.example.org"`,
			field:  stringField{to: &h.HostName},
			about:  "Name in OpenNebula, if that is not `name` (with any domain)",
			effect: EffectAtOnce,
		},
	}}
}

// hostPart is one [[host]] with its positions.
type hostPart struct {
	core.HostSpec
	at section
}

func readHost(s section) hostPart {
	part := hostPart{at: s}
	hostSettings(&part.HostSpec).read(s)
	part.BMC = readPowerControl(s)
	if part.BMC == nil {
		s.problem("bmc", fmt.Sprintf("host %s has no [host.bmc]: keepone needs a BMC or a [host.fence] device to power it off", part.Name))
		part.BMC = &core.BMCSpec{}
	}
	return part
}

// checkHosts reports names, host names and BMCs that two machines have, and too many hosts.
func checkHosts(r *reader, doc document, used uniqueValues) {
	if len(doc.hosts) > maxHosts {
		doc.hosts[maxHosts].at.problem("name", fmt.Sprintf("%d hosts: at most %d are allowed", len(doc.hosts), maxHosts))
	}
	names := uniqueValues{}
	for _, node := range doc.nodes {
		names.claim(&reader{}, "name", string(node.Name), "node "+string(node.Name), node.at.position("name"))
		claimHostName(r, names, node.HostName, "node "+string(node.Name), node.at)
	}
	for _, host := range doc.hosts {
		by := "host " + string(host.Name)
		if host.Name != "" {
			names.claim(r, "name", string(host.Name), by, host.at.position("name"))
		}
		claimHostName(r, names, host.HostName, by, host.at)
		if host.BMC.Address != "" {
			used.claim(r, "BMC address", host.BMC.Address, by, host.at.table("bmc").position("address"))
			checkUniqueGUID(r, used, *host.BMC, by, host.at.table("bmc").position("guid"))
		}
	}
}

func claimHostName(r *reader, names uniqueValues, name, by string, at section) {
	if name != "" {
		names.claim(r, "host_name", strings.ToLower(name), by, at.position("host_name"))
	}
}

// checkHostNames reports a host_name that OpenNebula can't have, or that identifies another machine. I3: a host_name
// takes precedence over the name of a machine, so a fence for one host would power off the other. Older versions
// accepted both, so only new documents are checked.
func checkHostNames(doc document) {
	spec := doc.spec()
	machines := spec.Machines()
	for i, part := range machinesOf(doc) { // the same order
		hostName := machines[i].HostName
		key := part.at.fullKey("host_name")
		if strings.ContainsFunc(hostName, func(c rune) bool { return unicode.IsSpace(c) || !unicode.IsPrint(c) }) {
			part.at.problem("host_name", fmt.Sprintf("%s is %q: it must not contain spaces or control characters. Use the name that `onehost list` shows",
				key, hostName))
		}
		if hostName == "" {
			continue
		}
		for j, other := range machines {
			// A machine with a host_name is not known by its name. A name with a domain is accepted, because it is
			// the way to tell n1.a.example from n1.b.example.
			isKnownByThatName := other.HostName == "" && strings.EqualFold(hostName, string(other.Name))
			if i != j && isKnownByThatName {
				part.at.problem("host_name", fmt.Sprintf("%s of %s is %q, the name of another machine, so a fence of that host would power off %s. "+
					"If the name is correct, set host_name for %s too", key, part.name, hostName, machines[i].Name, other.Name))
			}
		}
	}
}
