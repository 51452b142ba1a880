package config

import (
	"fmt"

	"github.com/keepone-ha/keepone/pkg/core"
)

var nodeSettings = settingTable[core.NodeSpec]{name: "node", settings: []setting[core.NodeSpec]{
	{
		key: "name", kind: kindString, byDefault: isRequired, example: `"n1"`,
		about:  "Name of the node",
		value:  func(n core.NodeSpec) any { return n.Name },
		effect: summarized,
	},
	{
		key: "links", kind: kindAddresses, byDefault: isRequired, example: `["10.0.0.1", "10.1.0.1"]`,
		about:  "Address on each cluster network, in the same order on every node",
		value:  func(n core.NodeSpec) any { return n.Links },
		effect: EffectAtOnce, consequence: "its node file needs the same links",
	},
	{
		key: "host_name", kind: kindString, byDefault: isNone, example: `"kvm1.example.org"`,
		about:  "Name in OpenNebula, if that is neither `name` (with any domain) nor an address in `links`",
		value:  func(n core.NodeSpec) any { return n.HostName },
		effect: EffectAtOnce,
	},
	{
		key: "wake_on_lan", kind: kindString, byDefault: isNone, example: `"3c:ec:ef:12:34:56"`,
		about:  "MAC address for powering the node on by Wake-on-LAN",
		value:  func(n core.NodeSpec) any { return n.WakeOnLAN },
		effect: EffectAtOnce,
	},
	{
		key: "witness", kind: kindBool, example: "true",
		about:  "The node votes, but never runs a service",
		value:  func(n core.NodeSpec) any { return n.Witness },
		effect: EffectAtOnce, consequence: "a service that runs on it stays until it is moved",
	},
}}

type nodePart struct {
	core.NodeSpec
	at    section
	links []stringAt
}

func readNode(s section) nodePart {
	part := nodePart{at: s, links: s.texts("links")}
	part.Name = core.NodeName(s.label("name", maxNodeName))
	part.Links = s.addrs("links")
	part.Witness = s.boolean("witness")
	part.HostName = s.str("host_name", "")
	part.WakeOnLAN = readWakeOnLAN(s)
	part.BMC = readPowerControl(s)
	return part
}

// readWakeOnLAN returns a node's MAC address for Wake-on-LAN in its usual form, or "".
func readWakeOnLAN(s section) string {
	const key = "wake_on_lan"
	text := s.str(key, "")
	if text == "" {
		return ""
	}
	address := readMAC(s, key, text)
	if address == "00:00:00:00:00:00" {
		s.problem(key, fmt.Sprintf("%s is %s, which no network card has: `ethtool -P INTERFACE` prints the address", s.fullKey(key), address))
	}
	return address
}
