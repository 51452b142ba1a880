// Package opennebula supports an OpenNebula front-end in a service's container. keepone fences the front-end's
// lost hosts, restarts their virtual machines, repairs what a failure leaves in OpenNebula, migrates virtual
// machines for a drain, and speeds up the front-end's start.
//
// This package contains the requests, the messages and the feature's part of the status. Its subpackages are:
//
//	daemon        the part in keeponed, which connects the jobs
//	access        how the jobs reach a front-end and its hosts
//	cloud         reads OpenNebula, and sends it commands
//	setup         installs keepone in a front-end; siteconfig checks OpenNebula's own settings
//	faststart     loads OpenNebula's drivers in parallel
//	hoststate     whether a host is up, silent or off
//	hostfence     powers a lost host off; hostsocket is the socket through which OpenNebula's hook requests that
//	storagefence  cuts a silent host off from Ceph
//	logins        tests the SSH logins of a host that is back
//	vmstate       the model of a VM
//	restart       starts the VMs of a lost host on other hosts, as restart/decide says; protection predicts that
//	vmpower       runs the restart, and shuts VMs down
//	trial         starts a stand-in for each kind of VM on each host
//	vmfiles       copies of UEFI variables, TPMs and kernels
//	vmports       disconnects the VMs of an isolated host
//	drain         migrates the VMs of a node, and back
//	reconcile     finds what a failure has left, and does no I/O; repair mends it
//
// No virtual machine may run twice. Nothing here starts or moves one unless its host is proven off or
// has reported that the VM does not run there. A change to that rule needs a test in reconcile or restart,
// and a scenario host-* or guests-* in test/scenario. Whether a host may be powered off is decided in core.
package opennebula
