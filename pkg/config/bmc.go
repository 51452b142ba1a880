package config

import (
	"fmt"
	"net"
	"net/netip"
	"regexp"

	"github.com/keepone-ha/keepone/pkg/core"
)

var bmcSettings = settingTable[core.BMCSpec]{name: "node.bmc", diffPrefix: "BMC ", settings: []setting[core.BMCSpec]{
	{
		key: "address", kind: kindString, byDefault: isRequired, example: `"10.1.0.101"`,
		about:  "Host name or IP address. Add `:PORT` if the port is not 623, or if the BMC shares its node's address",
		value:  func(b core.BMCSpec) any { return b.Address },
		effect: EffectAtOnce, consequence: "it is used after the identity of the BMC is checked",
	},
	{
		key: "user", kind: kindString, byDefault: isRequired, example: `"keepone"`,
		about:  "IPMI user with the OPERATOR privilege",
		value:  func(b core.BMCSpec) any { return b.User },
		effect: EffectAtOnce,
	},
	{
		key: "password", kind: kindString, byDefault: isRequired, example: `"secret"`,
		about:  "At most 20 bytes; some BMCs store only 16. Sealed",
		value:  func(b core.BMCSpec) any { return sensitive(b.Password) },
		effect: EffectAtOnce,
	},
	{
		key: "cipher_suite", kind: kindNumber, example: "17",
		about:  "3, 8 or 17. The other suites do not both sign and encrypt",
		value:  func(b core.BMCSpec) any { return b.CipherSuite },
		effect: EffectAtOnce, label: "cipher suite",
	},
	{
		key: "guid", kind: kindString, byDefault: isNone, example: `"4c4c4544004a3310804bb4c04f565931"`,
		about:  "GUID that the BMC must report, which detects swapped addresses. Omit it if several BMCs report the same one",
		value:  func(b core.BMCSpec) any { return b.GUID },
		effect: EffectAtOnce, label: "GUID", consequence: "it is used after the identity of the BMC is checked",
	},
	{
		key: "kg_key", kind: kindString, byDefault: isNone, example: `"0x4b67"`,
		about:  "The BMC's key K_g: text, or `0x` and hexadecimal digits. Sealed",
		value:  func(b core.BMCSpec) any { return sensitive(b.Key) },
		effect: EffectAtOnce,
	},
}}

func readBMC(s section) *core.BMCSpec {
	return &core.BMCSpec{
		Address:     readBMCAddress(s),
		User:        s.required("user", "admin"),
		Password:    s.str("password", ""),
		CipherSuite: readCipherSuite(s),
		GUID:        s.str("guid", ""),
		Key:         s.str("kg_key", ""),
	}
}

func readBMCAddress(s section) string {
	address := s.required("address", "10.0.9.1")
	host := address
	if h, _, err := net.SplitHostPort(address); err == nil {
		host = h
	}
	if address != "" && (host == "" || !isHostName(host)) {
		s.problem("address", fmt.Sprintf("%s is %q: it must be a host or host:port", s.fullKey("address"), address))
	}
	return address
}

// readCipherSuite accepts only suites with which a BMC signs and encrypts. With the others, any
// machine on the network could report a node as off (I3).
func readCipherSuite(s section) int {
	suite := s.number("cipher_suite", 3, 0, 17)
	if suite != 3 && suite != 8 && suite != 17 {
		s.problem("cipher_suite", fmt.Sprintf("%s is %d: it must be 3, 8 or 17. With the others, any machine on the network could impersonate the BMC",
			s.fullKey("cipher_suite"), suite))
	}
	return suite
}

// isHostName reports whether host is an IP address, or contains only the characters of a DNS name.
func isHostName(host string) bool {
	if _, err := netip.ParseAddr(host); err == nil {
		return true
	}
	return dnsCharacters.MatchString(host)
}

var dnsCharacters = regexp.MustCompile(`^[a-zA-Z0-9.-]*$`)

func bmcOrEmpty(bmc *core.BMCSpec) core.BMCSpec {
	if bmc == nil {
		return core.BMCSpec{}
	}
	return *bmc
}
