package config

import (
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// maxHosts limits [[host]], because every node checks each BMC twice a minute.
const maxHosts = 100

var hostSettings = settingTable[core.HostSpec]{name: "host", settings: []setting[core.HostSpec]{
	{
		key: "name", kind: kindString, byDefault: isRequired, example: `"kvm7"`,
		about:  "Name of the host",
		value:  func(h core.HostSpec) any { return h.Name },
		effect: summarized,
	},
	{
		key: "host_name", kind: kindString, byDefault: isNone, example: `"kvm7.example.org"`,
		about:  "Name in OpenNebula, if that is not `name` (with any domain)",
		value:  func(h core.HostSpec) any { return h.HostName },
		effect: EffectAtOnce,
	},
}}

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
