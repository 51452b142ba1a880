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
//
// # Starts, rollbacks and upgrades
//
// Each start of a container reads its files ahead. A helper records with fanotify which files and directories are opened in the first
// 30 seconds, and stores their cached ranges in `keepone-read-ahead` at the top of the volume. The next start reads those ranges in
// parallel, up to 96 files ahead of the one that the container has opened last. The helper runs in a cgroup below the service's, so a
// stop kills it. It logs failures in `read-ahead.log` of the service's run directory, and they never fail a start.
//
// A rollback visits only the data that differs, so a sparse volume of 1 TB takes seconds. It is interrupted by the loss of the node,
// by a stop, and after 2 minutes without progress. No snapshot is taken until it is complete, not even for a backup. A schedule takes
// one snapshot for each hour, day or week (UTC) in which the service runs.
//
// An upgrade's command counts as successful once all its changes are in Ceph, and a failover after that counts as the restart. The
// automatic rollback is not excluded by a drain while another node can take the service, and it replaces a `keepone failover` once the
// holder is fenced. A stop wins over it, so the rollback does not start a stopped service. A lost network, like a drain, moves the
// service only after the command. `keepone volume claim` and `keepone adopt --undo` are never excluded.
package volume
