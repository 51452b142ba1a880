package config

import "github.com/keepone-ha/keepone/pkg/core"

func nodeSettings(n *core.NodeSpec) settingTable {
	return settingTable{name: "node", settings: []setting{
		{
			key: "name", isRequired: true, example: `"n1"`,
			field:  dnsName((*string)(&n.Name), maxNodeName),
			about:  "Name of the node",
			effect: summarized,
		},
		{
			key: "links", isRequired: true, example: `["10.0.0.1", "10.1.0.1"]`,
			field:  nodeAddresses(&n.Links),
			about:  "Address on each cluster network, in the same order on every node",
			effect: EffectAtOnce, consequence: "its node file needs the same links",
		},
		{
			key: "host_name", example: `"kvm1.example.org"`,
			field:  stringField{to: &n.HostName},
			about:  "Name in OpenNebula, if that is neither `name` (with any domain) nor an address in `links`",
			effect: EffectAtOnce,
		},
		{
			key: "wake_on_lan", example: `"3c:ec:ef:12:34:56"`,
			field:  stringField{to: &n.WakeOnLAN, check: checkWakeOnLAN},
			about:  "MAC address for powering the node on by Wake-on-LAN",
			effect: EffectAtOnce,
		},
		{
			key: "witness", example: "true",
			field:  boolField{to: &n.Witness},
			about:  "The node votes, but never runs a service",
			effect: EffectAtOnce, consequence: "a service that runs on it stays until it is moved",
		},
	}}
}

type nodePart struct {
	core.NodeSpec
	at    section
	links []stringAt
}

func readNode(s section) nodePart {
	part := nodePart{at: s, links: s.texts("links")}
	nodeSettings(&part.NodeSpec).read(s)
	part.BMC = readPowerControl(s)
	return part
}

// checkWakeOnLAN returns a node's MAC address for Wake-on-LAN in its usual form.
func checkWakeOnLAN(at keyAt, text string) string {
	address := checkMAC(at, text)
	if address == "00:00:00:00:00:00" {
		at.refuse(" is %s, which no network card has: `ethtool -P INTERFACE` prints the address", address)
	}
	return address
}
