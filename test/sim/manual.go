package sim

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// usage describes a command of scripts for the README. Its operands are checked by Act.operands.
type usage struct{ name, args, help string }

// manual has every command by topic. A test compares it with the commands that exist.
var manual = []struct {
	topic    string
	commands []usage
}{
	{"Power and programs of a node", []usage{
		{"power-cut", "NODE", "The node loses its power, until `boot`"},
		{"orderly-reboot", "NODE", "`reboot`: the machine announces it, and stops its services and VMs. Its BMC reports on during the self-test, which lasts until the end of the fault"},
		{"pull-plug", "NODE", "The node and its BMC lose their power. The node boots at the end of the fault"},
		{"predicted-power-cut", "NODE", "`power-cut`, whose outcome must match what `what-if`, `vm list`, `doctor` and the status have said just before"},
		{"predicted-pull-plug", "NODE", "The same with the BMC"},
		{"boot", "NODE", "The node has power again and boots"},
		{"boot-fails", "NODE", "Each self-test of the machine hangs until the end of the fault, while its BMC reports on"},
		{"reboot", "NODE", "The node loses its power, and boots after a quarter of the time given by `for`"},
		{"reboot-storm", "NODE", "`much` percent of the nodes, this one first, lose their power one after the other and boot"},
		{"pause", "NODE", "All processes of the node stop. Its power stays on"},
		{"suspend", "NODE", "The same, for 8 s longer than `for` says"},
		{"stutter", "NODE", "The same again and again, for up to 40 ms × `much`"},
		{"slow-node", "NODE", "Everything on the node takes 1 + `much` / 12 times as long"},
		{"crash", "NODE", "keeponed ends and is restarted"},
		{"daemon-down", "NODE", "keeponed is down"},
		{"daemon-hangs", "NODE", "keeponed hangs. Its helper processes continue"},
		{"guard-killed", "NODE", "keepone-guard ends and is restarted"},
		{"guard-forgets", "NODE", "keepone-guard is restarted without its saved leases"},
		{"guard-hangs", "NODE", "keepone-guard hangs"},
		{"no-watchdog", "NODE", "The node has no watchdog, although the script says `watchdog`"},
		{"clock-rate", "NODE", "The node's clock is up to 0.09 % fast or slow"},
		{"clock-jump", "NODE", "The node's wall clock jumps by up to 50 hours"},
		{"disk-full", "NODE", "keeponed ends, and can't start because the disk is full"},
		{"fsync-lost", "NODE", "A power cut loses the newest entries of the node's Raft log"},
		{"log-torn", "NODE", "A power cut destroys the newest entry of the node's Raft log"},
		{"restored-disk", "NODE", "The node boots with the disk of an older backup"},
	}},
	{"Network", []usage{
		{"isolate", "NODE", "All links of the node are down. It reaches no other node and not Ceph"},
		{"cut-off", "NODE", "The node and all others can't hear each other. It reaches Ceph"},
		{"disconnect", "NODE NODE", "The two nodes can't hear each other"},
		{"link-down", "NODE [LINK]", "One link of the node is down: 1 or 2"},
		{"link-flap", "NODE", "The links of the node go up and down"},
		{"partition", "NODE", "The nodes are split in two groups, `much` percent of them with this node"},
		{"one-way", "NODE", "The others can't hear the node, or it can't hear them"},
		{"loss", "NODE", "Datagrams from and to the node are lost: `much` of 150"},
		{"delay", "NODE", "Messages from and to the node take 5 ms × `much` longer"},
		{"duplicate", "NODE", "Datagrams from and to the node arrive twice: `much` of 100"},
		{"reorder", "NODE", "Datagrams from and to the node are up to 20 ms × `much` late, so that they overtake each other"},
		{"share-hangs", "NODE", "With `share`: its server does not respond to the node"},
		{"unplug", "NODE", "The node's cable to the services' network is unplugged. Clients of a service there can't reach it"},
		{"unplug-flap", "NODE", "The same for 14 s of every 20 s"},
		{"wrong-vlan", "NODE", "`unplug`, but the node has a carrier, and a gateway responds"},
		{"unreachable", "NODE", "`isolate`, `unplug` and `bmc-dead` together, as behind a dead switch"},
		{"reaches-only-ceph", "NODE", "The same, but the node reaches Ceph"},
		{"router-down", "", "The gateway of the services' network does not answer"},
	}},
	{"BMC", []usage{
		{"bmc-dead", "NODE", "The node's BMC does not answer"},
		{"bmc-lies", "NODE", "The BMC reports off, whatever is true, and ignores orders"},
		{"bmc-ignores-orders", "NODE", "The BMC accepts an order and does nothing"},
		{"bmc-lags", "NODE TIME", "The BMC accepts a power-off and carries it out so much later"},
		{"bmc-slow", "NODE TIME", "The BMC answers so much later"},
		{"bmc-flaps", "NODE", "The BMC reports on and off at random"},
		{"bmc-swapped", "NODE", "The BMC of another node answers at this address"},
		{"bmc-password", "NODE", "The BMC refuses the password"},
		{"bmc-sessions", "NODE", "The BMC has no free session"},
		{"bmc-answer-lost", "NODE", "The BMC carries out a power-off, and its answer is lost"},
	}},
	{"Outlets, with `devices`", []usage{
		{"outlet-dead", "NODE", "One of the machine's two outlets does not respond"},
		{"outlet-stuck", "NODE", "One of the two accepts the order to switch off, and stays on"},
		{"outlets-lie", "NODE", "Both outlets report off, whatever is true, and ignore orders"},
		{"outlets-slow", "NODE TIME", "Both outlets respond so much later"},
	}},
	{"Storage", []usage{
		{"ceph-away", "", "Ceph does not answer"},
		{"ceph-slow", "", "Each operation of Ceph takes up to 20 ms × `much` longer"},
		{"mons-stall", "", "Ceph's monitors accept no change"},
		{"datastore-needs-all", "", "With `converged` and `guests`: the pool of the VMs has a `min_size` that needs every node, as the unused pool `scratch` always has"},
		{"osdmaps-late", "", "OSDs learn of the blocklist up to 200 ms × `much` late"},
		{"watcher-lingers", "", "Ceph lists a client for 100 ms × `much` after it was cut off"},
		{"blocklist-refused", "[NODE]", "The Ceph key of all nodes, or of this one, may not blocklist clients"},
		{"unblock-refused", "", "The Ceph key may not remove entries from the blocklist"},
		{"blocklist-cleared", "", "An administrator removes the entries of all storage fences from the blocklist"},
		{"blocklisted-briefly", "NODE", "An administrator blocklists the node's storage clients for the time given by `for`"},
		{"stranger", "[SERVICE]", "A client outside the cluster locks the image as soon as it is free"},
		{"path-down", "NODE", "One of the node's two paths to the LUNs is down"},
		{"path-standby", "NODE", "One of the node's two paths to the LUNs is on standby: it accepts keys, but no writes while the other path works"},
		{"paths-flap", "NODE", "The node's two paths to the LUNs fail in turn, each for up to 20 ms × `much`"},
		{"image-epoch", "SERVICE EPOCH", "The image has this epoch, as after a restore of the cluster from a backup"},
		{"image-ahead", "[SERVICE]", "The service stops, and its image gets a higher epoch"},
	}},
	{"Container and volume of a service", []usage{
		{"container-dies", "NODE [SERVICE]", "The containers on the node end, or the one of this service"},
		{"container-reboots", "NODE", "A container on the node reboots"},
		{"container-stubborn", "NODE", "Containers on the node ignore a shutdown"},
		{"container-undying", "NODE", "Containers on the node can't be killed"},
		{"contains-nothing", "NODE", "The same, and the node is paused for longer than a lease"},
		{"stop-hangs", "NODE SERVICE", "The service can't be stopped on the node until its storage client is cut off"},
		{"start-fails", "NODE", "A container's start fails half way on the node"},
		{"front-end-sick", "NODE", "Services do not answer on the node"},
		{"operator-works", "NODE", "An operator uses a shell in the containers on the node"},
		{"run-fails", "NODE SERVICE", "The service's container ends soon after each start on the node"},
		{"mount-fails", "NODE SERVICE", "The service's file system can't be mounted on the node"},
		{"unmount-fails", "NODE SERVICE", "The service's file system can't be unmounted on the node"},
		{"unmount-hangs", "NODE", "No file system can be unmounted on the node"},
		{"mapper-dies", "NODE", "The processes that serve volumes on the node end"},
	}},
	{"Operator", []usage{
		{"ask-switchover", "SERVICE [NODE]", "`keepone switchover`, to this node"},
		{"ask-failover", "SERVICE", "`keepone failover`"},
		{"ask-stop", "SERVICE", "`keepone service stop`"},
		{"ask-start", "SERVICE", "`keepone service start`"},
		{"ask-restart", "SERVICE", "`keepone service restart`"},
		{"ask-snapshot", "SERVICE [NAME]", "`keepone volume snapshot`"},
		{"ask-rollback", "SERVICE [NAME]", "`keepone volume rollback`, to this snapshot. Each volume has one named `first`"},
		{"ask-backup", "SERVICE", "`keepone volume backup`"},
		{"ask-upgrade", "SERVICE", "`keepone service upgrade`"},
		{"upgrade-fails", "", "The command of each such upgrade fails. With a seed some do anyway"},
		{"ask-grow", "SERVICE", "`keepone volume grow`"},
		{"ask-rehearsal", "SERVICE", "`keepone service rehearse`"},
		{"ask-restore", "SERVICE", "`keepone volume restore`. The image exists"},
		{"ask-adoption", "SERVICE", "`keepone adopt` fills the volume. The image exists"},
		{"ask-copy", "SERVICE", "`keepone leave` copies the volume, and does not continue"},
		{"ask-drain", "NODE", "`keepone drain`"},
		{"ask-undrain", "NODE", "`keepone undrain`"},
		{"ask-fence", "NODE", "`keepone fence`"},
		{"ask-host-fence", "NODE", "OpenNebula's monitoring of the node fails, and its front-end asks to fence the node"},
		{"ask-confirm", "NODE", "`keepone fence confirm`: the operator vouches that the node is off"},
		{"ask-maintenance", "TIME", "`keepone maintenance on`"},
		{"ask-maintenance-off", "", "`keepone maintenance off`"},
		{"stopped-locally", "NODE [SERVICE]", "`keepone service stop --local` on the node"},
		{"stop-suspended", "NODE [SERVICE]", "The same. The command itself is suspended for 5 s and twice the time given by `for`"},
		{"upgrade", "", "The programs are restarted on one node after the other"},
		{"mixed-versions", "", "The same, with an older version for a while"},
		{"member-change", "", "A node leaves the cluster and joins again"},
		{"leader-change", "", "Another node becomes the leader"},
		{"recover", "NODE", "A majority of the nodes is lost, and `keepone recover` is used"},
	}},
	{"Virtual machines, with `guests`", []usage{
		{"vm-restarts", "NODE", "A user powers off the first VM that runs there, and starts it. That takes 3 s"},
		{"vm-ends", "NODE", "That VM exits, and the node reports that to OpenNebula, as during its shutdown"},
		{"vm-crashes", "NODE", "The qemu of that VM is killed"},
		{"vm-hangs-hosts", "NODE", "That VM hangs its host, and each host on which it has run for 20 s"},
		{"host-lacks-memory", "NODE", "The machine has room for one VM less than it runs. Its kernel kills the oldest VM, and another one 20 s after each start"},
		{"clock-set-back", "NODE", "All times in OpenNebula's database lie `much` hours in the future, as after a blackout with an empty clock battery"},
		{"ask-start-vm", "NODE", "An operator runs `keepone vm start` for the first VM of the machine that is down. A second request names a host"},
		{"vm-shuts-down", "NODE", "Its user shuts that VM down from inside, and starts it at the end of the fault"},
		{"vm-backup", "NODE", "OpenNebula makes a backup of that VM for 3 s"},
		{"vm-migrates", "NODE", "OpenNebula migrates that VM live to the next machine. The VM arrives after 3 s, and the source reports that 0.5 s later"},
		{"vm-locked", "NODE [LEVEL]", "A user locks that VM at the level `use`, `manage` or `admin`"},
		{"vm-terminates", "NODE", "A user terminates that VM in 3 s, and attaches its disks to the last VM that runs on another host"},
		{"vm-gives-disks", "NODE", "The same with the disks, but that VM runs on without them"},
		{"vm-broken", "NODE", "Each start of that VM fails"},
		{"vm-network-missing", "NODE", "Each start of a VM fails on the machine"},
		{"vm-never-writes", "NODE", "That VM has not written to its disks, so they have no lock"},
		{"vm-writes-elsewhere", "NODE", "That VM also has a disk on shared storage outside Ceph"},
		{"starts-stall", "NODE", "Each start of a VM waits in libvirt until the end of the fault. Its driver reports a failure long before"},
		{"libvirt-hangs", "NODE", "libvirt does not say which VMs the machine runs, and destroys none"},
		{"drivers-mute", "", "A driver of OpenNebula never responds after its ssh was killed. With a seed half of them do not anyway"},
		{"ask-reconcile", "", "`keepone opennebula reconcile one --apply`"},
		{"ask-checked", "NODE", "`keepone opennebula reconcile one --checked NODE`"},
		{"users-act", "", "Until the fault ends, users resume each VM that OpenNebula lists as powered off, and attach and detach images"},
	}},
	{"Rolls and batteries, with `plans`", []usage{
		{"ask-roll", "", "`keepone roll --reboot --timeout 1m`"},
		{"ask-roll-command", "", "`keepone roll` with a command that takes 4 s"},
		{"ask-roll-unmovable", "", "`keepone roll --reboot --unmovable stop --timeout 1m`. A VM with the lock `admin` can't migrate"},
		{"ask-roll-resume", "", "`keepone roll resume`"},
		{"ask-roll-stop", "", "`keepone roll stop`"},
		{"ask-power-off", "", "`keepone power off`"},
		{"ask-power-on", "", "`keepone power on`"},
		{"ask-power-drill", "", "`keepone drill power`"},
		{"on-battery", "", "The UPS has no mains"},
		{"battery-low", "", "The same, and its battery is low. The UPS cuts its outlets 20 s after keepone's command. When the mains return n1 boots if all nodes are off, and the charge takes 15 s"},
		{"ups-silent", "", "upsd does not answer"},
		{"ups-stuck", "", "The driver of the UPS repeats its present reading"},
		{"ups-shutdown-flag", "", "A upsmon sets the flag FSD, and does not cut the power"},
	}},
	{"Cluster document", []usage{
		{"set-services", "SERVICE...", "The document lists these services"},
		{"set-policy", "POLICY", "The document has this fencing policy"},
		{"set-lease", "TIME", "The document has this lease"},
		{"set-volume", "SERVICE IMAGE", "The document names another image for the service"},
		{"config-change", "", "The lease becomes 2 s and 30 ms × `much`"},
		{"policy-change", "", "The fencing policy becomes another one"},
		{"nodes-change", "", "A third of the nodes may not run services any more"},
	}},
	{"Cluster manager, with `manager script`", []usage{
		{"promote", "NODE SERVICE", "The service's volume is started and promoted on the node"},
		{"start", "NODE SERVICE", "The service is started on the node. A promoted volume gets its container"},
		{"stop", "NODE SERVICE", "The service's container is stopped on the node. With `one-resource` that is all of the service"},
		{"demote", "NODE SERVICE", "The service's volume is demoted and stopped on the node"},
		{"agents-killed", "NODE", "Resource agents that are at work on the node are killed, as after their timeout"},
	}},
	{"Pacemaker and Corosync, with `manager pacemaker`", []usage{
		{"pacemaker-killed", "NODE", "All processes of Pacemaker end and are restarted"},
		{"controld-killed", "NODE", "Pacemaker's controller ends and is restarted"},
		{"agents-hang", "NODE", "Resource agents hang until their timeout"},
		{"attrd-late", "NODE", "Updates of node attributes are up to 100 ms × `much` late"},
		{"attrd-lost", "NODE", "Updates of node attributes are lost: `much` of 100"},
		{"attrd-stale", "NODE", "The other nodes have older values of the node's attributes"},
		{"corosync-isolated", "NODE", "Corosync on the node hears no other node"},
		{"corosync-partition", "NODE", "Corosync splits in two groups"},
		{"raft-partition", "NODE", "keepone's own messages are split in two groups, and Corosync's are not"},
		{"other-majorities", "NODE", "Corosync and keepone split in different groups"},
		{"cluster-stop", "NODE", "`pcs cluster stop`"},
		{"controller-stopped", "NODE", "`pcs resource disable keepone-controller`"},
		{"fence-twice", "NODE", "Two administrators fence the node at the same time"},
		{"op-standby", "NODE", "`pcs node standby`"},
		{"op-move", "NODE", "`pcs resource move` to the node"},
		{"op-unmanage", "NODE", "`pcs resource unmanage`"},
		{"op-maintenance-mode", "NODE", "`maintenance-mode=true`"},
		{"op-stop-container", "NODE", "`pcs resource disable` of a container"},
		{"op-cleanup", "NODE", "`pcs resource refresh`"},
	}},
}

// usageOf returns the manual's entry for a command.
func usageOf(name string) usage {
	for _, t := range manual {
		for _, u := range t.commands {
			if u.name == name {
				return u
			}
		}
	}
	return usage{}
}

// Manual returns the tables of all lines that a script may have, for test/scenario/README.md.
func Manual() string {
	var b strings.Builder
	b.WriteString("### The cluster\n\n| Line | Meaning |\n|---|---|\n")
	for _, s := range settings {
		fmt.Fprintf(&b, "| `%s` | %s |\n", strings.ReplaceAll(strings.TrimSpace(s.name+" "+s.args), "|", `\|`), s.help)
	}
	for _, t := range manual {
		fmt.Fprintf(&b, "\n### %s\n\n| Command | What happens |\n|---|---|\n", t.topic)
		for _, u := range t.commands {
			fmt.Fprintf(&b, "| `%s` | %s |\n", strings.TrimSpace(u.name+" "+u.args), u.help)
		}
	}
	return b.String()
}

// documentChanged reports whether the committed document still has a fault's services or fencing
// policy.
func (w *World) documentChanged() bool {
	spec, original := w.raft.newest().Spec, w.document
	return !reflect.DeepEqual(spec.Fencing, original.Fencing) || !reflect.DeepEqual(spec.Services, original.Services)
}

// restoreDocument applies the original services and fencing policy at the node. The node may fail
// before they are committed: tidy calls it again.
func (w *World) restoreDocument(n *node) {
	w.configure(n, func(spec *core.Spec) { spec.Fencing, spec.Services = w.document.Fencing, w.document.Services })
}

// configure applies the committed document with a change at the node.
func (w *World) configure(n *node, change func(*core.Spec)) {
	w.commit(n, func(s core.State) core.Command {
		spec := s.Spec
		spec.Services = slices.Clone(spec.Services)
		change(&spec)
		return core.Configure{Expect: s.Document.Version, Document: s.Document, Spec: spec}
	})
}
