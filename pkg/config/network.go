package config

import (
	"crypto/sha256"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
)

var networkSettings = settingTable[core.ServiceSpec]{name: "service.network", settings: []setting[core.ServiceSpec]{
	{
		key: "bridge", kind: kindString, byDefault: isRequired, example: `"br0"`,
		about:  "Bridge on the node that the container connects to",
		value:  func(s core.ServiceSpec) any { return s.Network.Bridge },
		effect: EffectNextStart,
	},
	{
		key: "vlan", kind: kindNumber, byDefault: isNone, example: `20`,
		about:    "VLAN ID of the container's port, on a VLAN-aware Linux bridge or an Open vSwitch bridge",
		value:    func(s core.ServiceSpec) any { return s.Network.VLAN },
		omitZero: true,
		effect:   EffectNextStart, label: "VLAN",
	},
	{
		key: "mac", kind: kindString, byDefault: "derived from the names", example: `"02:00:5e:10:00:01"`,
		about:  "MAC address, the same on every node",
		value:  func(s core.ServiceSpec) any { return s.Network.MAC },
		effect: EffectNextStart, label: "MAC",
	},
	{
		key: "addresses", kind: kindAddresses, byDefault: isRequired, example: `["10.0.0.50/24"]`,
		about:  "Addresses of the container, with prefix length",
		value:  func(s core.ServiceSpec) any { return s.Network.Addresses },
		effect: EffectNextStart,
	},
	{
		key: "gateway", kind: kindAddress, byDefault: isNone, example: `"10.0.0.254"`,
		about:    "Default route. Without it the container reaches only its own network",
		value:    func(s core.ServiceSpec) any { return s.Network.Gateway },
		omitZero: true,
		effect:   EffectNextStart,
	},
	{
		key: "move_after", kind: kindDuration, example: `"10m"`,
		about: "The service moves if its node loses this network for this long and another node has it. " +
			"At least 15 s, and longer than a switch takes to reboot",
		value:  func(s core.ServiceSpec) any { return s.MoveLimit() },
		effect: EffectAtOnce,
	},
}}

// HighestVLAN is the last ID that IEEE 802.1Q does not reserve.
const HighestVLAN = 4094

func readNetwork(s section, cluster, service string) core.NetworkSpec {
	network := core.NetworkSpec{Bridge: s.required("bridge", "br0"), MAC: deriveMAC(cluster, service)}
	if len(network.Bridge) > 15 || strings.ContainsAny(network.Bridge, "/ \t\n\x00") {
		s.problem("bridge", fmt.Sprintf("%s is %q: that is not a valid interface name", s.fullKey("bridge"), network.Bridge))
	}
	network.VLAN = s.number("vlan", 0, 1, HighestVLAN)
	if text := s.str("mac", network.MAC); text != network.MAC {
		network.MAC = readMAC(s, "mac", text)
	}
	network.Addresses = readPrefixes(s)
	if text := s.str("gateway", ""); text != "" {
		network.Gateway = readGateway(s, text, network.Addresses)
	}
	return network
}

// minMoveAfter exceeds the time to detect an unreachable gateway.
const minMoveAfter = 15 * time.Second

// readMoveAfter returns 0 for the default, so that the default needs no level.
func readMoveAfter(s section) time.Duration {
	limit := s.duration("move_after", core.DefaultMoveAfter)
	if limit < minMoveAfter {
		s.problem("move_after", fmt.Sprintf("%s is %s: use at least %s, and longer than a switch takes to reboot",
			s.fullKey("move_after"), phrase.DurationSetting(limit), phrase.DurationSetting(minMoveAfter)))
	}
	if limit == core.DefaultMoveAfter {
		return 0
	}
	return limit
}

func readMAC(s section, key, text string) string {
	address, err := net.ParseMAC(text)
	if err != nil || len(address) != 6 {
		s.problem(key, fmt.Sprintf("%s is %q: it must be a MAC address such as \"02:00:5e:10:00:01\"", s.fullKey(key), text))
		return text
	}
	if address[0]&1 != 0 {
		s.problem(key, fmt.Sprintf("%s is %s, a multicast address: the second digit must be even", s.fullKey(key), address))
	}
	return address.String()
}

func readPrefixes(s section) []netip.Prefix {
	var list []netip.Prefix
	for _, p := range s.texts("addresses") {
		prefix, err := netip.ParsePrefix(p.text)
		switch {
		case err != nil:
			s.r.add(p.position, "%s: %q is not an address with its prefix length, such as \"10.0.0.10/24\"", s.fullKey("addresses"), p.text)
		case prefix.Addr().IsUnspecified(), prefix.Addr().IsMulticast(), isNetworkAddress(prefix):
			s.r.add(p.position, "%s: %s is the address of a network, not of a container", s.fullKey("addresses"), prefix)
		default:
			list = append(list, prefix)
		}
	}
	if !s.has("addresses") || s.isEmpty("addresses") {
		s.problem("addresses", fmt.Sprintf("%s is missing: addresses = [\"10.0.0.10/24\"]", s.fullKey("addresses")))
	}
	return list
}

// isNetworkAddress reports whether a prefix has no host bits set. In a /31 or /127 and longer prefixes, every address is
// usable.
func isNetworkAddress(prefix netip.Prefix) bool {
	hostBits := prefix.Addr().BitLen() - prefix.Bits()
	return hostBits > 1 && prefix.Masked().Addr() == prefix.Addr()
}

func readGateway(s section, text string, addresses []netip.Prefix) netip.Addr {
	gateway, err := netip.ParseAddr(text)
	if err != nil {
		s.problem("gateway", fmt.Sprintf("%s is %q: it must be an IP address", s.fullKey("gateway"), text))
		return netip.Addr{}
	}
	for _, prefix := range addresses {
		if prefix.Contains(gateway) || gateway.IsLinkLocalUnicast() {
			return gateway
		}
	}
	if len(addresses) > 0 {
		s.problem("gateway", fmt.Sprintf("%s is %s, which is in none of the networks of addresses", s.fullKey("gateway"), gateway))
	}
	return gateway
}

// deriveMAC returns the default MAC address of a service: unicast and locally administered. It
// depends only on the two names, so it stays the same when the service moves.
func deriveMAC(cluster, service string) string {
	sum := sha256.Sum256([]byte("keepone mac\x00" + cluster + "\x00" + service))
	address := net.HardwareAddr(sum[:6])
	address[0] = address[0]&^0x01 | 0x02
	return address.String()
}
