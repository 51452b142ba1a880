package config

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
)

// checkUPSAddresses reports an address at which no upsd can respond during a cluster shutdown. The address of a node or
// of the gateway is accepted, because the UPS may be plugged into either.
func checkUPSAddresses(doc document) {
	for i, at := range doc.power.upses {
		host, _, _ := net.SplitHostPort(doc.power.UPSes[i].Address) // checkUPS reports an address without a host
		if why := unusableUPSHost(doc, host); why != "" {
			at.problem("address", fmt.Sprintf("%s is %s, %s", at.fullKey("address"), host, why))
		}
	}
}

// unusableUPSHost returns why upsd can't be at host, or "".
func unusableUPSHost(doc document, host string) string {
	addr, err := netip.ParseAddr(host)
	if err != nil {
		if host != "" && strings.Trim(host, "0123456789.") == "" {
			return "which is not an IPv4 address: that has four numbers from 0 to 255"
		}
		return ""
	}
	addr = canonicalAddr(addr)
	if addr.IsUnspecified() || addr.IsMulticast() || addr == netip.AddrFrom4([4]byte{255, 255, 255, 255}) {
		return "which is not a unicast address"
	}
	for _, service := range doc.services {
		for _, prefix := range service.Network.Addresses {
			if canonicalAddr(prefix.Addr()) == addr {
				return fmt.Sprintf("the address of service %s. A cluster shutdown stops that service: run upsd on a machine that stays on", service.Name)
			}
		}
	}
	return ""
}
