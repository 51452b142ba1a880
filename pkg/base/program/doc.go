// Package program runs other programs. Below it is one driver for each outside program or device.
//
//	blockfs    attaches, checks, mounts and grows the file system of a volume
//	cephcli    queries and prepares Ceph with Ceph's own programs, before keepone has a key
//	cephmon    talks to this machine's Ceph monitors through their admin sockets
//	corosync   reads quorum, members and timing of corosync
//	crm        reads and changes Pacemaker with its command line tools
//	debian     makes a new Debian container
//	dmcache    puts a cache on the node's own disk over a mapped image
//	dpkg       packs the installed package again, for other nodes
//	fenceagent runs an agent of the package fence-agents
//	firewall   tests and opens keepone's ports; finds rules that block a bridge
//	hostnet    reads this machine's interfaces
//	ipmi       reads and switches the power of one BMC over the network
//	libvirt    lists the virtual machines of a KVM host, and shuts them down
//	localbmc   reads this node's own BMC, and creates a user in it
//	lun        a LUN: paths, persistent reservations, first block, the device over it
//	lxc        starts a container, and runs commands in it
//	netif      announces a service's addresses, checks its bridge, and sends Wake-on-LAN packets
//	nstest     gives lab tests namespaces of their own; no program links it
//	nut        reads a UPS from upsd
//	oned       calls OpenNebula's API
//	probe      checks whether a service responds
//	pulse      sends systemd a program's state without waiting for it
//	rbd        Ceph's images: epoch, lock, clients, snapshots; krbd and imagefs map one
//	restic     stores files in a restic repository
//	systemd    puts processes into scopes
//	watchdog   arms, resets and stops a watchdog
//
// A driver decides how an effect is executed, and whether it is done, has failed or is Unknown. It does not decide
// whether the effect is wanted, and it must not use another driver. Only rbd and lxc use cgo.
//
// Guarantees rest on rbd and lun (I2, I6, I8), on dmcache (I8), and on what ipmi and watchdog report (I3).
// Scenarios run on fakes of the drivers. Change these five only with a test on the real program or
// device, a lab case for the guarantee, and an entry in test/mutants/list.
package program
