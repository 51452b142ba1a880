// Package opennebula has what keepone does for an OpenNebula in a service's container: it fences lost
// hosts for it, restarts their virtual machines, repairs what a failure leaves in it, migrates its virtual
// machines for a drain, and makes it start fast.
//
// This package has the requests, the texts and the part of a status. Below it:
//
//	frontend    the part in keeponed: setup, fences of hosts, repairs, drains
//	restart     starts the virtual machines of a lost host on other hosts
//	reconcile   decides what has to be repaired, and by which command; does no I/O
//	hostsocket  the socket in the container, by which OpenNebula's hook asks for a fence
//	faststart   files for the container's systemd, and keepone-host's part in the start of a driver
//
// Package internal/protection predicts for each VM whether it would restart.
//
// No virtual machine may run twice. Nothing here starts or moves one unless its host is proven off or
// has said that it does not run there. A change of that needs a test in reconcile or restart, and a
// scenario host-* or guests-* in test/scenario. Whether a host may be powered off is decided in core.
package opennebula
