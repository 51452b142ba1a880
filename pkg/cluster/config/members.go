package config

import (
	"fmt"

	"github.com/keepone-ha/keepone/pkg/core"
)

type nodePart struct {
	core.NodeSpec
	at    section
	links []textAt
}

func readNode(s section) nodePart {
	part := nodePart{at: s, links: s.texts("links")}
	part.Name = core.NodeName(s.label("name", maxNodeName))
	part.Links = s.addrs("links")
	part.Witness = s.boolean("witness")
	part.HostName = s.str("host_name", "")
	part.WakeOnLAN = readWakeOnLAN(s)
	part.BMC = readPower(s)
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
