// Package storage defines the requests and results of the storage drivers, which are below it. Helper processes exchange them
// with the daemon as JSON, so field names must not change.
//
//	takeover    the order in which a volume changes holders (I2, I6); it does no I/O
//	rollback    the rules of a rollback
//	ceph        what keepone expects of Ceph: layout, capabilities, health
//	cephconf    ceph.conf and keyrings
//	cephcli     Ceph's own programs
//	cephmon     the admin sockets of this machine's monitors and OSDs
//	cephnotify  tells Ceph that a node is lost
//	rbd         librbd, with cgo; krbd and imagefs are the two mappers
//	lun         a LUN with persistent reservations
//	dmcache     a cache on the node's own disk
//	blockfs     the file system of a volume
//
// Guarantees rest on takeover, rbd and lun (I2, I6, I8), and on dmcache (I8). Scenarios run on fakes of the drivers. Change
// these only with a test on the real program or device, a lab case for the guarantee, and an entry in test/mutants/list.
//
// # A third kind of storage
//
// Package core knows only the proof "storage", and does not distinguish RBD images from LUNs.
//
//  1. Implement takeover.Storage without I/O, on top of an interface for the storage's commands. Write a fake of that
//     interface, and pass takeovertest.RunStorage. Add a mutant for each step.
//  2. Write the driver here. Call it from the helpers map and blocklist in cmd/keeponed, and implement backend in volume/jobs.
//  3. Add a Kind to node/release, with which a stop finds the devices from the kernel alone.
//  4. Add its settings to core.VolumeSpec. Add the fake to the simulator, and write a case on virtual machines.
package storage
