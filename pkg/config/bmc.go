package config

import (
	"net"
	"net/netip"
	"regexp"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

func bmcSettings(b *core.BMCSpec) settingTable {
	return settingTable{name: "node.bmc", diffPrefix: "BMC ", settings: []setting{
		{
			key: "address", isRequired: true, example: `"10.1.0.101"`,
			field:  stringField{to: &b.Address, check: checkBMCAddress},
			about:  "Host name or IP address. Add `:PORT` if the port is not 623, or if the BMC shares its node's address",
			effect: EffectAtOnce, consequence: "it is used after the identity of the BMC is checked",
		},
		{
			key: "user", isRequired: true, example: `"keepone"`,
			field:  stringField{to: &b.User},
			about:  "IPMI user with the OPERATOR privilege",
			effect: EffectAtOnce,
		},
		{
			key: "password", isRequired: true, example: `"secret"`,
			field:  stringField{to: &b.Password, isSecret: true, check: checkBMCPassword},
			about:  "At most 20 bytes; some BMCs store only 16. Sealed",
			effect: EffectAtOnce,
		},
		{
			key: "cipher_suite", example: "17",
			field:  cipherSuite{intField[int]{to: &b.CipherSuite, byDefault: 3, min: 0, max: 17}},
			about:  "3, 8 or 17. The other suites do not both sign and encrypt",
			effect: EffectAtOnce, label: "cipher suite",
		},
		{
			key: "guid", example: `"4c4c4544004a3310804bb4c04f565931"`,
			field:  stringField{to: &b.GUID},
			about:  "GUID that the BMC must report, which detects swapped addresses. Omit it if several BMCs report the same one",
			effect: EffectAtOnce, label: "GUID", consequence: "it is used after the identity of the BMC is checked",
		},
		{
			key: "kg_key", example: `"0x4b67"`,
			field:  stringField{to: &b.Key, isSecret: true, check: checkBMCKey},
			about:  "The BMC's key K_g: text, or `0x` and hexadecimal digits. Sealed",
			effect: EffectAtOnce,
		},
	}}
}

func checkBMCAddress(at keyAt, address string) string {
	host := address
	if h, _, err := net.SplitHostPort(address); err == nil {
		host = h
	}
	if host == "" || !isHostName(host) {
		at.refuse(" is %q: it must be a host or host:port", address)
	}
	return address
}

func checkBMCPassword(at keyAt, password string) string {
	if n := len(password); n > maxBMCPassword && !strings.HasPrefix(password, SealedPrefix) {
		at.refuse(" has %d bytes: IPMI 2.0 allows at most %d", n, maxBMCPassword)
	}
	return password
}

func checkBMCKey(at keyAt, key string) string {
	if _, err := ipmi.ParseKey(key); err != nil && !strings.HasPrefix(key, SealedPrefix) {
		at.refuse(" must be a string of up to 20 bytes, or 0x and up to 40 hexadecimal digits")
	}
	return key
}

// cipherSuite accepts only suites with which a BMC signs and encrypts. With the others, any machine on the network could
// report a node as off (I3).
type cipherSuite struct{ intField[int] }

func (f cipherSuite) parse(at keyAt) {
	f.intField.parse(at)
	if suite := *f.to; suite != 3 && suite != 8 && suite != 17 {
		at.refuse(" is %d: it must be 3, 8 or 17. With the others, any machine on the network could impersonate the BMC", suite)
	}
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
