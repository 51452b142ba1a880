// Package protection works out whether each VM would restart if its host were lost now. Package restart says where
// each VM would go. This package adds whether the host could be fenced, and whether the front-end would survive.
//
//	protection.go  the protection of each VM, and the summary; does no I/O
//	host.go        what the loss of one host would mean; does no I/O
//	inspect.go     reads the hosts; domains.go reads the VMs on one of them
//	trials.go      which trial starts are needed, and what a missing one means; does no I/O
//	monitors.go    whether a disk could reach Ceph without its host; does no I/O
//	links.go       which networks each host lacks; does no I/O
//	identity.go    checks that a host is the machine that its name suggests
//	store.go       the commands that store an inspection for the restart; does no I/O
//	notice.go      decides when VMs are reported; does no I/O
//	monitor.go     reads OpenNebula regularly and on request, and commits the events
//
// The holder reads OpenNebula every 4 minutes (cost (docs/dev/bench.md#protection-of-vms)), and sooner after a change in the cluster.
// `keepone vm list` and `keepone host list` request a new reading unless one has just finished, and show its age from 10 seconds on.
// Protection is unknown if the reading has failed, is older than 7 minutes, or predates a change such as the loss of a node.
//
// The summary in the status counts running VMs without `KEEPONE_RESTART = no`. In `keepone host list`, the method `bmc` also stands
// for Redfish and hypervisors, and `pdu` is listed only if all of the host's outlets work. A migrating VM counts for its target. The
// lists do not show that a VM would wait for the unreachable target of an earlier, failed migration, but `keepone what-if` does.
//
// The warning about unprotected VMs follows these rules, and the alert `KeeponeVMsUnprotected` counts the same VMs:
//
//   - A VM is reported once, even across a failover. It can be reported again after 10 minutes with protection.
//   - VMs share a warning, and there is at most one per hour. A last message follows when all reported VMs have recovered.
//   - Nothing is reported in maintenance mode, during a roll or a shutdown, or while a node is drained or sleeps on battery.
//   - While a host is down, only VMs that are tied to another host are reported, because the failure has its own messages.
package protection
