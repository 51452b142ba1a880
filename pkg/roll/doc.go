// Package roll updates or reboots all nodes, one after the other. The leader polls each step and commits its result. A node
// runs the command and reboots when State shows that it is its turn.
//
//	start.go     the request for a roll; forecast.go predicts what happens to the VMs
//	steps.go     the table of steps
//	lead.go      one poll of the leader: timeouts, and the next step
//	checks.go    whether a node may leave; baseline.go compares the cluster with its state before the roll
//	vms.go       the VMs that can't migrate; handover.go passes on those that the roll can't start again
//	turn.go      the node's own part; command.go runs the command, and kernel.go notices a new kernel
//	giveback.go  a service needs the drained node
//	resume.go    after a halt
//	stop.go      the end of a roll that an operator has stopped
//
// # Steps
//
// The plan is part of the replicated state, so a new leader continues it, and a second roll is refused. A leader that finds a step
// from a later version waits, and halts the roll after `--timeout`.
//
// Each step has a condition that completes it:
//
//   - `check`: Every node is online, none is shutting down, and every service runs. Ceph has all monitors, OSDs and copies, and Raft
//     and Ceph can do without this node.
//   - `noout`: The node's OSDs have that flag.
//   - `guests`: The node's VMs have migrated, and its libvirt runs none.
//   - `drain`: Its services respond on other nodes.
//   - `stop-guests`: With `--unmovable stop`, the VMs that can't migrate have shut down.
//   - `command`: The command has exited with 0.
//   - `reboot`: The node is back with a new boot.
//   - `wait`: Links, storage, BMC, watchdog, monitors and OSDs are as before the roll, and the status has no new problem.
//   - `undrain`: The node accepts services and VMs again, and the flag is cleared.
//   - `start-guests`: The VMs that the roll has shut down run again.
//
// A drain or a flag that existed before the roll stays. keepone mutes the loss of the current node until the roll continues or halts.
// A resumed roll evacuates the node again before the command or the reboot. A roll halts and undrains its node if a service has been
// down for 15 seconds and has no other node, unless the command or the reboot is in progress.
//
// `--upgrade` runs `apt-get update`, which halts the roll if a source is unreachable. It then finishes an interrupted dpkg run with
// `dpkg --configure --pending` and `apt-get --fix-broken --no-remove install`, and runs `apt-get --with-new-pkgs upgrade`. Each
// command waits for the package manager's lock. Changed files of ucf are kept too, and needrestart only lists services. A kernel
// counts as new if a file `/boot/vmlinuz-*` was installed or replaced since the boot, even by an earlier command.
//
// The command runs in its own systemd unit, so it may upgrade keepone. It gets `DEBIAN_FRONTEND=noninteractive`, `NEEDRESTART_MODE=l`
// and `confold` in `DPKG_FORCE`, which its own `--force-confnew` overrides. The history keeps its first 1,600 bytes.
//
// Before the command and the reboot, the node queries its own libvirt, and waits while libvirt runs a VM or does not respond. A node
// without libvirt passes. When capacity is short, VMs with a higher `KEEPONE_PRIORITY` migrate first. With `--unmovable stop`, a
// migration counts as failed after 10 minutes or half of `--timeout`, whichever is shorter, which a dry run can't predict.
//
// The roll records each VM before it shuts the VM down, so a new leader starts it too. It does not start a VM that was off before, or
// any VM after a rollback of the front-end, because the records may be outdated. `keepone roll stop` starts the VMs once the node has
// finished its command or reboot. If it can't, it exits with 1, and keepone starts them as it does after an outage.
package roll
