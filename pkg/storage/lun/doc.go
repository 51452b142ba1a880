// Package lun drives a volume on an iSCSI, Fibre Channel or SAS LUN: its paths, its persistent reservations, its
// first block, and the device over it. Package takeover defines the steps of a takeover. Calls can hang in the
// kernel, so only helper processes make them.
//
// # Reservations
//
// The holder has a reservation of the type "write exclusive, registrants only", and the only key. A takeover has these steps:
//
//  1. Read the keys, and the owner and epoch in the LUN's first block. Stop at a later epoch, another owner or a foreign key.
//  2. Register the node's own key, which contains its epoch, on each path.
//  3. Preempt and abort every other key, and check on each path that they are gone.
//  4. Write the epoch into the first block.
//  5. Have the kernel read the LUN's cache mode again, because some targets report it only to a node with a key. Only then is the
//     volume read.
//
// A fence does the same, which yields the proof `storage`. The reservation stays after a stop, because a hung holder could continue at
// any time. A node that still has a device over the LUN takes no new key.
//
// keepone uses multipathd's device, and registers on each path, including ALUA standby paths. A node needs one active path. A path
// that was down during the takeover gets the key within seconds of its return, and so do all paths after the target has lost its keys.
// The volume's writes wait meanwhile. A write that takes such a path earlier fails, and the service is restarted. If the holder has
// been replaced, its writes wait until the new holder has removed its key from every path. If the target forgets its keys, a hung
// holder can write until the current holder has its key again.
//
// Every node checks the LUN every two seconds and before each start. `keepone volume create` and `restore` test the target by
// preempting a key of their own over a second path, and refuse a target that can't preempt or whose ports do not share reservations.
// On a target without APTPL or PREEMPT AND ABORT, a fence leaves the holder its key.
//
// On tgt, keepone uses plain PREEMPT, which does not abort writes that the target has already accepted. That is why most jobs on a
// thin volume need a running service there, while a rollback works at any time. tgt also ties a key to one login, so a path counts as
// down after each reconnect.
//
// After `keepone volume grow`, every node resizes its multipath device within seconds. multipathd can't do that while a path is down,
// so keepone removes that path, and adds it again when it responds.
//
// A thin pool takes the whole LUN. Its volume group begins after keepone's first MiB, so no node finds it without the reservation, and
// `lvs` shows it only on the holder. A thin volume therefore needs a target with reservations. A rollback copies nothing. A snapshot
// is crash-consistent, and the pause that keepone reports is that of LVM's whole command. LVM checks the pool's metadata at each
// start. An incremental backup reads both snapshots completely, and any node can take it while there is no holder. A stop cuts off
// other users of the pool, so that they can't delay the service.
//
// A cluster whose services are all on LUNs never contacts Ceph, not even before a roll.
package lun
