// Package opennebula supports an OpenNebula front-end in a service's container. keepone fences the front-end's
// lost hosts, restarts their virtual machines, repairs what a failure leaves in OpenNebula, migrates virtual
// machines for a drain, and speeds up the front-end's start.
//
// This package contains the requests, the messages and the feature's part of the status. Its subpackages are:
//
//	frontend    the part in keeponed: setup, fences of hosts, repairs, drains
//	restart     starts the virtual machines of a lost host on other hosts
//	reconcile   decides what has to be repaired, and by which command; does no I/O
//	hostsocket  the socket in the container, through which OpenNebula's hook requests a fence
//	faststart   files for the container's systemd, and keepone-host's part in the start of a driver
//
// Package internal/protection predicts for each VM whether it would restart. Package internal/siteconfig checks and
// corrects OpenNebula's own settings.
//
// No virtual machine may run twice. Nothing here starts or moves one unless its host is proven off or
// has reported that the VM does not run there. A change to that rule needs a test in reconcile or restart,
// and a scenario host-* or guests-* in test/scenario. Whether a host may be powered off is decided in core.
package opennebula
