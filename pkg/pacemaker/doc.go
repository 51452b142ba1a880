// Package pacemaker lets Pacemaker manage the cluster: it decides where a service runs, and keepone
// grants, fences and takes over the storage as ever.
//
// This package has the requests of the agents, and the part of a status. Below it:
//
//	daemon     the part in keeponed: responds to the agents, publishes attributes, carries out operators' requests
//	ocf        the resource agent API, and the agents rbd, container and controller
//	relay      how fence_keepone reaches the cluster
//	setup      the configuration that `keepone pacemaker setup` prints and checks
//	cibxml     reads and changes a CIB
//	scheduler  asks Pacemaker's own scheduler for predictions
//
// A stop must work without keeponed (I7), and a start without a committed grant must not (I4). A change of
// what an agent answers needs a scenario with Pacemaker in test/scenario.
//
// # Departures from Pacemaker's conventions
//
// docs/dev/decisions/0013-claims.md explains how a start by Pacemaker becomes a grant. keepone departs from Pacemaker's conventions in
// these points:
//
//   - A start also needs keepone's grant, and so its quorum: A wrong totem or `no-quorum-policy=ignore` can't start the front-end
//     twice.
//   - A stop succeeds once no process can run, even if an unmount hangs: Stock agents fail, and the node is fenced with all its VMs.
//   - keepone also fences by its own timeouts, and powers off only while corosync is quorate: It need not wait for corosync's
//     membership. Pacemaker's request then finds the proof.
//   - A request for a fence can wait for minutes (docs/dev/decisions/0048-pacemaker-patience.md): A silent node usually returns with
//     its VMs.
//   - The leader clears the failures of a service that Pacemaker has given up: A fault of a second could otherwise exclude the last
//     node until `failure-timeout`. A failed stop is never cleared.
//   - A shutdown on battery stops the service in keepone, not in the CIB: The stop and its undoing are then part of the plan, and an
//     operator's `target-role` stays as it is.
//   - `keeponed` is not a resource, and `ocf:keepone:controller` only reports its state: An upgrade of `keeponed` restarts no service.
//   - keepone's restart and placement policies are inactive: Pacemaker does both, with values that the setup derives from them.
//
// keepone's decisions use corosync's quorum, but not its membership: a member may run without `keepone-guard`, and a missing member
// may still be running. A holder that has lost the service's network for `move_after` becomes ineligible, so that Pacemaker moves the
// service.
//
// A node can lose keepone's leader and remain in corosync. If the attributes of other nodes show for 20 s that they have a leader, the
// node's pending starts fail, and it becomes ineligible for a service that is paused or stopped there. A running service stays, and so
// does a paused one while no node has a leader. While `keeponed` is dead, the container's monitor applies the same rule to a paused
// service, and fails.
//
// A stop that keepone may undo sets `target-role=STOPPED`. Pacemaker ignores the case, and an administrator's tools replace the value
// by `Stopped`. keepone deletes only its own spelling, in one request to the CIB. A restart and a rollback use `STOPped`. The leader
// deletes that 20 s after the resource has stopped, in case the node with the request is lost.
package pacemaker
