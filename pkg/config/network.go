package config

import (
	"crypto/sha256"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

func networkSettings(s *core.ServiceSpec) settingTable {
	return settingTable{name: "service.network", settings: []setting{
		{
			key: "bridge", isRequired: true, example: `"br0"`,
			field:  stringField{to: &s.Network.Bridge, check: checkBridge},
			about:  "Bridge on the node that the container connects to",
			effect: EffectNextStart,
		},
		{
			key: "vlan", example: `20`,
			field:  intField[int]{to: &s.Network.VLAN, min: 1, max: HighestVLAN},
			about:  "VLAN ID of the container's port, on a VLAN-aware Linux bridge or an Open vSwitch bridge",
			effect: EffectNextStart, label: "VLAN",
		},
		{
			key: "mac", defaultIs: "derived from the names", example: `"02:00:5e:10:00:01"`,
			field:  stringField{to: &s.Network.MAC, check: checkMAC},
			about:  "MAC address, the same on every node",
			effect: EffectNextStart, label: "MAC",
		},
		{
			key: "addresses", isRequired: true, example: `["10.0.0.50/24"]`,
			field: specialField{
				is:    kindAddresses,
				read:  func(at keyAt) { s.Network.Addresses = readPrefixes(at) },
				value: func() any { return s.Network.Addresses },
			},
			about:  "Addresses of the container, with prefix length",
			effect: EffectNextStart,
		},
		{
			key: "gateway", example: `"10.0.0.254"`,
			field:  optionalAddress(&s.Network.Gateway),
			about:  "Default route. Without it the container reaches only its own network",
			effect: EffectNextStart,
		},
		{
			key: "move_after", example: `"10m"`,
			field: durationField{
				to: &s.MoveAfter, byDefault: core.DefaultMoveAfter, storesDefaultAsZero: true,
				// The minimum exceeds the time to detect an unreachable gateway.
				min: 15 * time.Second, reason: ", and longer than a switch takes to reboot",
			},
			about: "The service moves if its node loses this network for this long and another node has it. " +
				"At least 15 s, and longer than a switch takes to reboot",
			effect: EffectAtOnce,
		},
	}}
}

// HighestVLAN is the last ID that IEEE 802.1Q does not reserve.
const HighestVLAN = 4094

func readNetwork(s section, cluster string, service *core.ServiceSpec) {
	networkSettings(service).read(s)
	network := &service.Network
	if network.MAC == "" {
		network.MAC = deriveMAC(cluster, string(service.Name))
	}
	gateway := network.Gateway
	isReachable := gateway.IsLinkLocalUnicast() || slices.ContainsFunc(network.Addresses, func(p netip.Prefix) bool { return p.Contains(gateway) })
	if gateway.IsValid() && len(network.Addresses) > 0 && !isReachable {
		s.problem("gateway", fmt.Sprintf("%s is %s, which is in none of the networks of addresses", s.fullKey("gateway"), gateway))
	}
}

func checkBridge(at keyAt, name string) string {
	if len(name) > 15 || strings.ContainsAny(name, "/ \t\n\x00") {
		at.refuse(" is %q: that is not a valid interface name", name)
	}
	return name
}

// checkMAC returns a MAC address in its usual form.
func checkMAC(at keyAt, text string) string {
	address, err := net.ParseMAC(text)
	if err != nil || len(address) != 6 {
		at.refuse(` is %q: it must be a MAC address such as "02:00:5e:10:00:01"`, text)
		return text
	}
	if address[0]&1 != 0 {
		at.refuse(" is %s, a multicast address: the second digit must be even", address)
	}
	return address.String()
}

func readPrefixes(at keyAt) []netip.Prefix {
	var list []netip.Prefix
	for _, p := range at.texts(at.key) {
		prefix, err := netip.ParsePrefix(p.text)
		switch {
		case err != nil:
			at.r.add(p.position, "%s: %q is not an address with its prefix length, such as \"10.0.0.10/24\"", at.name(), p.text)
		case prefix.Addr().IsUnspecified(), prefix.Addr().IsMulticast(), isNetworkAddress(prefix):
			at.r.add(p.position, "%s: %s is the address of a network, not of a container", at.name(), prefix)
		default:
			list = append(list, prefix)
		}
	}
	return list
}

// isNetworkAddress reports whether a prefix has no host bits set. In a /31 or /127 and longer prefixes, every address is
// usable.
func isNetworkAddress(prefix netip.Prefix) bool {
	hostBits := prefix.Addr().BitLen() - prefix.Bits()
	return hostBits > 1 && prefix.Masked().Addr() == prefix.Addr()
}

// deriveMAC returns the default MAC address of a service: unicast and locally administered. It
// depends only on the two names, so it stays the same when the service moves.
func deriveMAC(cluster, service string) string {
	sum := sha256.Sum256([]byte("keepone mac\x00" + cluster + "\x00" + service))
	address := net.HardwareAddr(sum[:6])
	address[0] = address[0]&^0x01 | 0x02
	return address.String()
}
