// Package repair reads a front-end after a failure or a rollback, and runs the commands that package reconcile finds.
//
// # Comparison after a rollback
//
// Until the comparison has finished, each start of the container first closes the SSH gate: a file in `/etc/ssh/ssh_config.d` that
// makes `ssh` exit, unless OpenNebula's monitoring, keepone or a person has run it. OpenNebula's drivers reach hosts only by SSH, so
// this stops every caller from the first instant, without a login and without a daemon. Locks would not, because owners and
// administrators can remove them, and they can be set only after `oned` has begun its scheduled actions.
//
// The comparison finishes when the database lists each running VM as active, on its host and with every disk that it has open. From
// then on, OpenNebula's own checks prevent a second writer. The holder removes the file before it commits that, and checks for it once
// after each start.
//
// keepone queries nodes with `virsh` on the node, and standalone hosts by SSH from the front-end as `oneadmin`. While the hosts are
// disabled, no host is fenced for OpenNebula, and nothing starts that may be running on an unreachable host. keepone does not disable
// a host again that an operator has enabled. It never repeats the first deployment of a VM that the earlier state has in PROLOG,
// because that would replace the VM's disks.
//
// If a rollback fails before the front-end has stopped, or `keepone recover` has lost its record, keepone restarts no VMs until the
// next switchover has triggered the comparison. `keepone adopt --undo` compares before it begins, because it starts a front-end that
// keepone does not control.
package repair
