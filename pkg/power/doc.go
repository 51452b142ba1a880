// Package power reads the UPSes, lets nodes sleep on battery, shuts the cluster down, and starts it again.
//
// Each daemon runs three loops:
//
//   - watchUPSes reads the UPSes (ups.go).
//   - lead runs on the leader. It records the readings (supply.go), and takes the steps of a sleep (shed.go) or of the
//     shutdown (steps.go).
//   - Wake does what a node has to do without a quorum. It keeps the boot record (bootrecord.go), switches this node off
//     (poweroff.go), and switches the other nodes on (wake.go).
//
// To follow a shutdown, read decide in leader.go, the table shutdownSteps in steps.go, its steps in vms.go and shutdown.go,
// and then poweroff.go.
//
// I9 (docs/dev/safety.md#i9-the-cluster-comes-back-with-the-mains) states the guarantee.
//
// # Reading the UPS
//
// A low flag, a charge below `low_below` and a runtime below `low_runtime` count after `low_delay`. The charge counts while the
// battery discharges, even if the UPS still reports mains. `low_after`, `FSD` and 15 seconds without a response count at once. upsd
// never clears `FSD`, so that flag causes only one shutdown. A UPS whose outlets are off does not count. A standalone host counts as
// fed by the UPSes that have no `nodes`.
//
// The periodic check never sends a command to the UPS, and its findings delay no roll. A warning fails `keepone doctor`, and a note
// does not.
//
// The findings have these severities:
//
//   - Warning: `ups-unreachable`, `ups-login`, `ups-charge`, `ups-outlets`, `ups-fsd`, `ups-battery`, `ups-upsmon-on-node`.
//   - Note: `ups-user`, `ups-command`, `ups-on-node`.
//   - Depends: `ups-delay` is a note if the delay is not reported. `ups-threshold` is a note if `low_after` is set. `ups-upsmon` is a
//     warning if the nodes can't log in.
//
// `ups-charge` means that the battery is at 0% on mains and is not charging, or that it has gained no charge for an hour while it is
// below one of the thresholds. Each node tests the password by a login every six hours, which upsd logs.
//
// At the UPS's own low mark, a primary upsmon waits up to `HOSTSYNC` for all other clients to log out. Each node therefore stays
// logged in from the loss of mains until its `keeponed` exits. upsd reveals neither `HOSTSYNC` nor which client is the primary, so the
// note `ups-upsmon` never clears.
//
// # Shedding
//
// A node of `shed` also stays on while its fence device has a problem, unless it has `wake_on_lan`. A sleeping node is woken even if
// the loss of another node has cost the quorum, and keepone warns if it is not back after ten minutes.
//
// For `shed_guests_below`, keepone sends shutdown requests for 2 minutes and powers no VM off. A VM that is started later stays on.
// The VMs start again when mains is back, no node sleeps, and the wait for the battery is over.
//
// # Shutdown
//
// Each step is committed, so another leader can continue:
//
//   - `hold`. Action: Maintenance mode begins. Timeout: 20 s.
//   - `stop-guests`. Action: The VMs shut down. On mains power, one that still runs after `guests_limit` cancels the shutdown.
//     Timeout: `guests_limit` + 20 s.
//   - `stop-services`. Action: The services stop and release their volumes. A holder that is silent for 15 s is left behind. Timeout:
//     `stop_limit` + 30 s.
//   - `noout`. Action: The nodes' OSDs get that flag. Timeout: 15 s.
//   - `off`. Action: The nodes without a service shut down, then the holders, then the leader. Timeout: 60 s for each of the last
//     ones. Up to 31 min while the quorum depends on nodes that are still shutting down.
//
// The UPS cuts its outlets `ups.delay.shutdown` after the last node's `shutdown.return`, so that delay must exceed the node's
// shutdown. A node stays on, without services or VMs, if one of its UPSes has mains at its turn, or if it is the last node and the UPS
// refuses the command. Without `user`, the last node shuts down too.
//
// # Start
//
// Each node keeps the list of nodes and UPSes on its disk, so the first node to boot needs no quorum and need not have seen the
// shutdown.
//
// How long the start waits depends on the UPS:
//
//   - has mains, and has `start_above` or reports no charge: Not at all.
//   - is charging or discharging: As long as the charge changes.
//   - keeps reporting the same charge, with or without mains: 20 minutes.
//   - does not respond: 5 minutes.
//
// A node that has stayed on and has no sign of mains waits 30 minutes in the last two cases. After `keepone power off` the first node
// does not wait. If the cluster starts although a UPS reports no mains, keepone ignores that UPS until it reports another state or its
// charge falls by 2%. After `keepone power on`, only another state counts.
//
// With a quorum, the leader continues:
//
//   - `charge`. Action: Wait for the battery, unless the first node already has.
//   - `wake`. Action: Power on the remaining nodes. Timeout: 70 s, and up to 70 s more for a node that finishes its shutdown
//     meanwhile. Up to 31 min while the quorum depends on nodes that are still shutting down.
//   - `ceph`. Action: Wait for the OSDs, and clear their flags. Timeout: 150 s, or 20 s while a node is missing.
//   - `start-services`. Action: End maintenance mode, and start the services. Timeout: 10 min.
//   - `start-guests`. Action: Start the VMs. Timeout: 10 min.
//
// When a node is powered on depends on what it was:
//
//   - in use, asleep, or lost during the outage: At once.
//   - fenced before the outage: Only if there is no quorum after four minutes.
//   - off before the outage, and drained or in an operator's maintenance mode: Never, because somebody may be working on it.
//
// A node that hangs in its shutdown until `wake` is over counts as dead. keepone does not power it on later, because that would
// invalidate the proof that lets its VMs start elsewhere. A holder that failed before it released its volume is fenced as usual. If
// the policy needs its power-off, that happens 100 seconds after the other nodes have booted.
//
// Cycling an outlet would cut the power of a running node. Only the leader does it, or a node whose `keeponed` has watched the others
// go off and has run ever since. `keepone power on` cycles outlets on any node that has seen the shutdown, and repeats that only after
// 8 minutes, because the node may still be booting. The command needs a node that has had a leader at some time. Nodes that an
// operator powers off while mains is on stay off.
//
// Each cycle is committed as soon as there is a leader, and no other node repeats it. A node without a leader cycles nothing unasked
// while a majority of the voters is silent without having shut down, because they may have a leader.
//
// If only the node that runs an upgrade is lost, the leader rolls the upgrade back, unless its command has succeeded. It tries for 15
// minutes, and not in maintenance mode or for a stopped service.
//
// An upgrade that the shutdown has interrupted is finished at the start. Without `--keep-failed`, a killed or failed command is rolled
// back before the service starts. If that rollback is refused for 10 minutes, the service stays stopped. If the command had finished,
// the start counts as its restart, and two failed starts cause the rollback. If the shutdown was cancelled and the service has kept
// running, it is rolled back only within 15 minutes of the shutdown's beginning.
//
// # VMs in an outage
//
// All VMs get their shutdown request at once from their host's libvirt, because OpenNebula's driver handles only 15 at a time.
// `keeponed` sends the request on a node, and the front-end sends it over SSH to a standalone host. It is repeated every 20 seconds.
//
// These cases need care:
//
//   - The VM is locked: Shut it down, because libvirt ignores the lock. The start unlocks it as a restart does.
//   - The VM is migrating, booting or saving its memory: Wait, and send the request once it runs.
//   - The VM has stopped, and a user starts it again: Send a new request, and wait at least 10 seconds before a power-off. A restart
//     between two polls is not noticed.
//   - The VM is paused in libvirt: Leave it alone.
//   - The VM has a TPM: Use `onevm poweroff`, because only that command saves the TPM's state.
//   - The host has no libvirt, as with LXC: Use `onevm poweroff`.
//   - The host does not respond: Continue after 20 seconds, and name the host in the report.
//   - The front-end restarts or hangs: Shut down the VMs on nodes at once. The others wait for the front-end until `guests_limit`.
//   - The front-end is stopped, or its node has failed: Shut down the VMs on nodes, except those with a TPM.
//
// Before a node powers itself off, it sends the request to any VM that still runs there, and waits up to 40 seconds. That needs
// neither a leader nor a front-end. If the node then stays on, it records these VMs as soon as it has a leader. They stay off if
// `keeponed` restarts before that. OpenNebula may still show such a VM as RUNNING, which keepone corrects at the start.
//
// keepone keeps the record of each VM until the VM runs again. A VM that can't start delays no other VM.
//
// In these cases a VM starts later, elsewhere or not at all:
//
//   - Its host has not come back: On another host, under the rules of the restart. With `KEEPONE_RESTART = no`, keepone gives it up
//     instead.
//   - The front-end is stopped, or maintenance mode is on: When the front-end runs and that mode has ended.
//   - Its guest is still shutting down: When the guest has stopped. keepone watches it for `guests_limit`.
//   - Its start fails: At the next of ten attempts, about a minute apart.
//   - A migration of it has failed: When the target reports that it does not run the VM, or is proven off.
//   - It is unconfirmed after a rollback or a restore: When an operator resumes it.
//   - A user has powered it off, suspended it or deleted it: Never.
//
// # Without a plan
//
// When all nodes shut down at once, each one waits until the holders have stopped their services, because the holders need a quorum
// and Ceph's daemons for that. If a holder has not begun to shut down, the others wait 15 seconds for it. A node that reboots alone
// does not wait, and neither does a node that begins before all others. That node can be the leader, so each shutdown is also
// announced in the replicated State.
package power
