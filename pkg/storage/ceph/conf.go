package ceph

import (
	"net/netip"
	"slices"
	"strings"
)

// MonitorAddresses returns the IP addresses in the mon_host of any section of a ceph.conf, as in
// "[v2:10.0.0.1:3300/0,v1:10.0.0.1:6789/0]". It leaves out host names.
func MonitorAddresses(conf string) []netip.Addr {
	var all []netip.Addr
	for line := range strings.Lines(conf) {
		key, value, ok := strings.Cut(line, "=")
		key = strings.NewReplacer(" ", "_", "-", "_").Replace(strings.TrimSpace(key))
		if !ok || key != "mon_host" {
			continue
		}
		value, _, _ = strings.Cut(value, "#")
		for entry := range strings.FieldsFuncSeq(value, func(r rune) bool { return strings.ContainsRune(", ;\t\r\n\"", r) }) {
			if addr, ok := monitorAddress(entry); ok && !slices.Contains(all, addr) {
				all = append(all, addr)
			}
		}
	}
	return all
}

// monitorAddress reads one address with or without protocol, port and nonce.
func monitorAddress(entry string) (netip.Addr, bool) {
	for _, protocol := range []string{"v1:", "v2:", "any:"} {
		entry = strings.TrimPrefix(strings.TrimPrefix(entry, "["+protocol), protocol)
	}
	entry, _, _ = strings.Cut(entry, "/")
	for _, text := range []string{entry, strings.TrimSuffix(entry, "]"), strings.Trim(entry, "[]")} {
		if whole, err := netip.ParseAddrPort(text); err == nil {
			return whole.Addr().Unmap(), true
		}
		if addr, err := netip.ParseAddr(text); err == nil {
			return addr.Unmap(), true
		}
	}
	return netip.Addr{}, false
}
