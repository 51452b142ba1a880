// Package reconcile finds what the loss of an OpenNebula front-end or of a host has left in OpenNebula,
// and the command that repairs each. It is the policy of a repair by an operator, on top of the table of states in
// package vmstate, and does no I/O.
//
// OpenNebula forgets two things when oned ends: the host hook that it was running, and each operation
// that a driver was carrying out. The VMs of the host then stay down, and the operation never ends.
//
// A VM may start on another host only if its host is proven off (I3). That OpenNebula or keepone does
// not hear the host is no proof.
//
// # Findings
//
// Each finding has a command, which keepone runs only if it is safe:
//
//   - The host does not respond, and is not proven off. Command: `keepone fence`. Run by keepone: Yes, under the rules of the host
//     hook, unless the host is disabled.
//   - The host is off, and the VM is in UNKNOWN. Command: `onevm resched`. Run by keepone: Yes.
//   - The scheduler has not moved the VM within 10 minutes. It never moves VMs with PCI devices, or with pinned CPUs under
//     `LIVE_RESCHEDS = 1`. Command: `onevm migrate --enforce --poff-hard VM HOST`. Run by keepone: No.
//   - The host is off, and the VM went to POWEROFF because libvirt stopped first. Command: `onevm resched`, `recover --success`,
//     `resume`. Run by keepone: Yes, in sequence.
//   - The hook has moved a VM in POWEROFF that no user had stopped. The move erases whether the guest had shut itself down. Command:
//     `onevm resume`. The finding is listed for a day. Run by keepone: No.
//   - The host is off, and the VM was in its first PROLOG. Command: `onevm recover --recreate`. Run by keepone: Yes.
//   - The host is off, and the VM was being started, powered off, backed up or changed. Command: `onevm recover --success` or
//     `--failure`, `onehost enable`, `onevm resched`. Run by keepone: Yes, in sequence. OpenNebula needs minutes to notice that the
//     enabled host is down, so the hook or the next `--apply` reschedules the VM.
//   - The host is off, and the VM can run only there. Command: Power the host on, then `onevm resume`. Run by keepone: No.
//   - The host is up, and an operation was interrupted. Command: `onevm recover`, by what the hosts show. `reconcile/finish.go` has
//     each state. Run by keepone: Yes, unless data could be lost.
//   - A cold migration has lost its target, and its source is up. Command: `onevm recover --failure`. Run by keepone: Yes. OpenNebula
//     returns the VM.
//   - A backup job or a service of OneFlow was interrupted. Command: `onebackupjob retry`, `oneflow recover`. Run by keepone: Yes,
//     once.
//   - The host has rebooted, and its VMs are in POWEROFF or UNKNOWN. Command: `onevm resume`. Run by keepone: Yes.
//   - The VM is in UNKNOWN for another reason, and its host does not run it. Command: `onevm resume`. Run by keepone: No.
//   - The VM is in SHUTDOWN or a variant, and its host does not run it. Command: `onevm recover --success`. Run by keepone: Yes.
//   - The hook has tried to move a VM that was off and has disks on Ceph. Command: `onevm recover --success`. Run by keepone: Yes. The
//     VM stays off.
//   - The same, with UEFI variables or a TPM on the old host. Command: Power that host on, then `onevm recover --retry`. Run by
//     keepone: No.
//   - The VM runs on another host than OpenNebula records. Command: Shut it down there, then `onevm resume`. Run by keepone: No.
//   - An operation failed with a host that is now back, or the restart can't start the VM. Command: Given in the finding. Run by
//     keepone: No.
//
// No command starts a VM with `KEEPONE_RESTART = no`. A locked VM is unlocked for each command except `onevm resched`, on which the
// scheduler acts later. The safety argument (docs/dev/safety.md#repairs) explains why each command is safe.
//
// OpenNebula records no start time for many operations. So one counts as interrupted if it was in progress when keepone first read the
// running `oned`, and if two looks, 3 seconds apart, find no process for it in the front-end or on its hosts. That also covers
// `systemctl restart opennebula`.
//
// keepone can't look at a host without libvirt. There it first waits four times `MONITORING_INTERVAL_HOST`, 4 minutes by default,
// because OpenNebula may correct the VM by itself.
package reconcile
