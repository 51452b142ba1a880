// Package install turns machines into a cluster: `keepone init` creates one, and `keepone join`
// adds a node with an invitation or a token. It runs in the command line; only cephrotate has a part in keeponed.
//
// It decides what is asked and proposed, what is changed on a machine, and in which order files are
// written, so that an interrupted command can be repeated.
//
//	init*.go   the first node, from answers or from a cluster document
//	join*.go   every further node
//	dialogue   questions, answered at a terminal or by a file
//	machine    name, links and BMC of this machine; its firewall and watchdog
//	remote     `keepone node add root@HOST`: package and join over SSH
//	bridge     the bridge into the front-end's network
//	cephsetup  the script that creates keepone's Ceph user
//	cephrotate replaces that user on all nodes
//	assess     reports what keepone could do for a cloud, before it is installed
//	adopt      a running front-end moves into a service
//	leave      a service becomes a plain container again
//
// Do not change these without a test in the lab:
//
//   - The order in which init and join write files and call the cluster. A node's identity comes
//     last in a join: until then the same line joins again.
//   - Which GUID a node's BMC gets. I3: with that of another machine, the wrong one is powered off.
//   - The way of secrets. The line of a join is in no arguments while it waits, and neither it nor
//     a password stays on a new node after a lost connection.
//   - The switch and the way back of an adoption, which keep two front-ends from running.
//   - The change of a machine's network, which must undo itself if the machine is cut off.
//
// # Detection
//
// `keepone init` and `keepone join` read the node's addresses from its network cards, bonds and VLANs, the BMC through `/dev/ipmi0`,
// and Ceph's settings from `/etc/ceph`. They write the BMC's GUID into the cluster document. A joining node receives Ceph's
// configuration and key from the cluster. docs/dev/decisions/0036-adopt.md explains why an adoption never leaves two front-ends
// running. docs/dev/decisions/0045-adopt-zone.md extends that to an HA zone of OpenNebula.
//
// The firewall is tested with a real packet to each port. The packet comes from a temporary network namespace, and arrives on the
// link's interface from the first address of its network that is not the node's own.
//
// keepone remembers the monitors that Ceph reports, so a failover works with an incomplete `ceph.conf`. `rbd`, `ceph` and VMs know
// only the monitors in that file, which is why the status still warns. The check for a firewall across the bridge reads the IPv4 rules
// that `nft list ruleset` shows.
package install
