// Package restart starts the virtual machines of a lost host on other hosts. It runs on the node that holds
// the front-end, and works in passes. Each pass reads keepone's State and OpenNebula again, so the next holder
// continues where this one has ended.
//
// A pass builds one list of the VMs that should run, and package decide turns that list into commands. This package reads,
// stores and sends.
//
//	restart.go      the loop
//	parts.go        what it works with
//	pass.go         one pass: read, decide, store, send
//	wanted.go       the list of the VMs that should run
//	forecast.go     the same decisions for `keepone what-if` and `keepone vm list`
//	unmanaged.go    and for `keepone assess`
//	migration*.go   the same placement for a drain
//	prepare.go      queries the hosts and cuts off the lost clients while the front-end starts
//
// The workers of a Restarter are in these files:
//
//	cloudReader       inventory.go, selection.go, rules.go
//	hypervisors       hypervisors.go
//	crashWatcher      crash_watch.go
//	hostKeeper        hosts.go, cordon.go, host_logins.go, agent_mark.go
//	fenceRequester    silent.go, storagefence.go, gain.go
//	connections       logins.go
//	recorder          loss.go, update.go, stopped.go, crashed.go, order.go, suspects.go, results.go
//	sender            commands.go, report.go, cutoff.go, files.go, incoming.go, old_writers.go
//	lateStartWatcher  late_start.go
//
// To find out why a VM was not restarted, read mayAct in parts.go, package hoststate, and decide/states.go, in that order. If
// its host was never proven off, read silent.go and storagefence.go.
//
// A VM starts on another host only if no host reports it, and its own host is proven off as a whole, is cut off from all the
// VM's disks, or confirms that nothing there writes for the VM (I3). vmstate.UncutWrites decides for which VMs Ceph's blocklist
// is enough. Every other start is on the host that OpenNebula has for the VM, whose hypervisor refuses a second copy.
//
// # How it works
//
// The front-end's holder performs the restart. If that node fails, the next holder continues as soon as `oned` responds.
// docs/dev/decisions/0039-one-model-of-a-vm.md describes the packages.
//
// Each pass builds one list of the VMs that should run, after a lost host, a crash, an outage or `keepone vm start`. The pure function
// `decide.Next` turns that list and an inventory into commands and reasons. Its states are a table in `decide/states.go`. The forecast
// calls the same function and `core.Gate`.
//
// While the front-end starts, its holder already blocklists the Ceph clients at the lost node's addresses that have the lock of a VM's
// disk. It also queries the other hosts and tests the logins. After the first eight, the logins share one helper with a low CPU
// priority, because they compete with the lease renewals of `keeponed`. The passes that start VMs list only the VMs of the lost hosts,
// report only the next 32 as down, and send up to eight commands at once. A pass that lists all VMs follows before keepone rests, and
// at least every 30 seconds.
//
// To find crashes, the holder polls each node's `keeponed` every 2 seconds, which reads libvirt's logs. OpenNebula's user can't read
// those, so on a standalone host `keepone-host watch-ceph` writes the result to a file, and the guard sets a flag in its heartbeats.
// The holder logs in only while that flag is set. The logs outlast a failover and a reboot, unlike libvirt's events. A crashed VM then
// takes the same steps as one whose host has rebooted.
//
// keepone reports the VMs of the failed host as UNKNOWN to OpenNebula's monitoring, and then has OpenNebula migrate each one to the
// chosen host. Among the eligible hosts it prefers one that the front-end can log in to, then the one with the fewest VMs of the same
// router or OneFlow role, then the one that receives the fewest VMs, then the one with the most free memory. Like OpenNebula's
// scheduler, it evaluates monitoring data such as `FREE_CPU` and simple paths such as `"DS/ID" @> 100`, and counts members of a VM
// group even while they are powered off. It does not evaluate malformed patterns. A VM that is migrating counts for both its source
// and its target when keepone decides whether a silent host has VMs.
//
// The action depends on the VM's state when its host failed:
//
//   - RUNNING, UNKNOWN: Start the VM elsewhere.
//   - BOOT and its variants: Close the front-end's SSH connections to the host, wait until the driver has stopped, and start the VM
//     elsewhere.
//   - HOTPLUG, DISK_SNAPSHOT, DISK_RESIZE, BACKUP, SAVE_SUSPEND and similar: Mark the operation as failed, and start the VM elsewhere.
//   - POWEROFF, reported in the host's last 2 minutes: Start the VM elsewhere, because libvirt may have stopped before the network.
//     This also restarts a guest that shut itself down in that time.
//   - MIGRATE to the failed host: Mark the migration as failed. The VM stays on its source.
//   - MIGRATE from the failed host: Complete the migration if the VM runs on the target. Otherwise start the VM elsewhere.
//   - PROLOG of a VM that has never run: Have OpenNebula create the VM again.
//   - SHUTDOWN_POWEROFF: Complete the shutdown.
//   - SHUTDOWN, SHUTDOWN_UNDEPLOY: Complete the shutdown when the host is back, because OpenNebula removes files there.
//   - An operation on a VM that is off, such as BACKUP_POWEROFF: Mark the operation as failed, and leave the VM off.
//   - POWEROFF by a user, SUSPENDED: Leave the VM off.
//   - Shut down by keepone in an outage: Start the VM when power returns (package power).
//   - EPILOG, and moves of its files: Leave the VM to `reconcile`.
//
// A driver often does not report that its connection was closed. It counts as stopped once the front-end has had no process for the
// host for 4 seconds. If eight or more other VMs are in an operation, the start may still be in the driver's queue, so keepone waits 4
// minutes. If OpenNebula does not respond to a start on a host that is up, keepone repeats the start there after 30 seconds.
//
// A proof that is older than 8 seconds is confirmed by a new reading of the BMC, and only the VMs of that host wait for the response.
// If the host is powered on again at once, the VMs that have not moved within 15 seconds of the proof wait for its boot and start
// there.
//
// OpenNebula's locks also bind oneadmin, and OpenNebula can't lock a VM on behalf of another user. keepone therefore restores a lock
// at the same level, but under the probe's user. If the front-end fails while a VM is unlocked, the next holder restores the lock.
// Drains and rolls never unlock a VM.
//
// After each boot of a host, keepone sets the host offline for a second and then enables it, unless it is drained or an operator has
// disabled it. This makes OpenNebula start its monitoring agent, which can otherwise take many minutes. The host gets VMs again once
// the agent has reported. `keepone undrain` does the same after a reboot, and waits up to 2 minutes until the front-end can log in. A
// drain migrates the VMs before it moves the front-end, because a move of the front-end aborts migrations.
//
// keepone reads OpenNebula's hosts every 30 seconds. It reports an enabled host that has not been `on` for a minute, or that has sent
// no data for twice `MONITOR_HOST` plus a minute. Hosts that have failed, are drained, or have booted in the last 5 minutes are
// exempt.
package restart
