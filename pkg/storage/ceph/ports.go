package ceph

import (
	"net/netip"
	"slices"
)

var monitorPorts = []uint16{3300, 6789}

// IsMonitorPort reports whether Ceph's monitors listen on the port.
func IsMonitorPort(port uint16) bool { return slices.Contains(monitorPorts, port) }

// MonitorEndpoints returns where a monitor on a machine with these addresses would listen.
func MonitorEndpoints(machine []netip.Addr) []netip.AddrPort {
	var all []netip.AddrPort
	for _, address := range machine {
		for _, port := range monitorPorts {
			all = append(all, netip.AddrPortFrom(address, port))
		}
	}
	return all
}
