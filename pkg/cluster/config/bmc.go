package config

import (
	"fmt"
	"net"
	"net/netip"

	"github.com/keepone-ha/keepone/pkg/core"
)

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
	if address != "" && (host == "" || !hostName(host)) {
		s.problem("address", fmt.Sprintf("%s is %q: it must be a host or host:port", s.fullKey("address"), address))
	}
	return address
}

// readCipherSuite accepts only suites with which a BMC signs and encrypts. With the others, any
// machine on the network could report a node as off (I3).
func readCipherSuite(s section) int {
	suite := s.number("cipher_suite", 3, 0, 17)
	if suite != 3 && suite != 8 && suite != 17 {
		s.problem("cipher_suite", fmt.Sprintf("%s is %d: it must be 3, 8 or 17. With the others, any machine on the network could answer as the BMC",
			s.fullKey("cipher_suite"), suite))
	}
	return suite
}

func hostName(host string) bool {
	if _, err := netip.ParseAddr(host); err == nil {
		return true
	}
	for _, c := range []byte(host) {
		if !(c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '-' || c == '.') {
			return false
		}
	}
	return true
}

func bmcOrEmpty(bmc *core.BMCSpec) core.BMCSpec {
	if bmc == nil {
		return core.BMCSpec{}
	}
	return *bmc
}
