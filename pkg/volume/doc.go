// Package volume implements the operations on the volume of a service: create, grow, snapshot, roll back, back up,
// restore, and upgrade or rehearse in a clone. Each has a file with its request, its work on the holder and its
// messages. Below this package:
//
//	jobs         the part of each job that calls Ceph and LXC, in a helper process
//	backup       chains of backups, and the places that keep them
//	rehearsal    the steps of a rehearsal and of a restore drill
//	source       imports the container from which a volume is created
//	progress     reports how a long job advances
//	confinement  keeps the AppArmor profile of each container compiled
//
// Nothing here starts or moves a service: it submits a request, and core decides. Work that takes time is an
// operation in State, which excludes others (requests.Server.Begin). A change of the order of steps in a rollback,
// a backup or an upgrade needs a scenario in test/scenario.
package volume
