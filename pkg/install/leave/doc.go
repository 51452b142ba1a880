// Package leave turns the container of a service into a plain container of LXC on this node.
//
// I1: the container can't start before the volume is retired, because it has no config until then, and a volume is retired for
// only one copy. I8: the copy is used only if the service has not run since the copy began.
//
// `keepone leave` has these steps, in an order that an interruption can't make unsafe. Each is followed by the state after an
// interruption:
//
//   - Copy a snapshot while the service runs, and flush the copy: The service still runs. The copy is repeated.
//   - Remove the hook, and stop the service: keepone can start the service again.
//   - Copy the changes, and write the config under another name: The same. LXC can't start the copy.
//   - Mark the volume as incomplete, with the ID of the copy: No version of keepone starts it. Only that copy can continue (I1).
//   - Check with the leader that the service has had no grant since the copy began: Otherwise the copy is repeated (I8).
//   - Rename the config, and start the container: LXC starts it at boot.
//
// The second pass copies each file whose size or modification time differs, or whose inode has changed since a minute before the
// snapshot. The first pass reads a clone, because the container's root user could redirect a copy of the live files to the node's own.
package leave
