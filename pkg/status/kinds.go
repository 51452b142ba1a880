package status

import "time"

// The kinds of problem of the cluster.
var (
	KindQuorum = Declare(Kind{
		ID: "quorum", Title: "The cluster has no quorum", Rank: RankNoQuorum,
		Notified: ByEvents,
		Help:     "Power the missing nodes on, or repair the network. See [Recover the quorum](../how-to/recover.md)",
	})
	KindTolerance = Declare(Kind{
		ID: "tolerance", Title: "The next failure would cause an outage", Rank: RankAtRisk,
		AllowsPlannedWork: true,
		Help:              "`keepone what-if --lose NODE` shows what would stay down, and why",
	})
	KindUnjoined = Declare(Kind{
		ID: "unjoined", Title: "A node has not joined", Rank: RankAtRisk,
		Help: "[Add the node](../how-to/nodes.md#add-a-node), or delete it from the cluster document",
	})
	kindTwoNodes = Declare(Kind{
		ID: "two-nodes", Title: "The cluster has only two nodes", Rank: RankAtRisk,
		Help: "[Add a third node](../how-to/nodes.md#add-a-node)",
	})
	kindPowerOffs = Declare(Kind{
		ID: "power-offs", Title: "Automatic power-off is suspended", Rank: RankAtRisk,
		After: time.Minute, AllowsPlannedWork: true,
		Help: "Look for a [common cause](../explanation/fencing.md#power-off-limit). `keepone fence NODE` still works",
	})
	KindUpgrade = Declare(Kind{
		ID: "upgrade", Title: "An upgrade of keepone is unfinished", Rank: RankNotice,
		Help: "Complete the [upgrade](../how-to/upgrade.md)",
	})
	KindCertificate = Declare(Kind{
		ID: "certificate", Title: "A certificate expires", Rank: RankMinor,
		AllowsPlannedWork: true,
		Help:              "[Renew it](../how-to/repair-a-node.md#certificates) when convenient",
	})
)

// The kinds of problem of a service.
var (
	kindDown = Declare(Kind{
		ID: "down", Title: "A service is down", Rank: RankServiceDown,
		Notified: ByEvents, NeedsQuorum: true,
		Help: "Fix the reason that the status names. See [The front-end is down](../how-to/front-end-down.md)",
	})
	kindProbe = Declare(Kind{
		ID: "probe", Title: "A probe fails", Rank: RankServiceDown,
		Help: "Check the container. If the probe can't log in, write oneadmin's current login into `/var/lib/one/.one/one_auth` there",
	})
	kindCandidates = Declare(Kind{
		ID: "candidates", Title: "No other node can run a service", Rank: RankAtRisk,
		AllowsPlannedWork: true,
		Help:              "Fix the reason that the status names for each node, or undrain one",
	})
	KindSnapshots = Declare(Kind{
		ID: "snapshots", Title: "A volume has too many snapshots", Rank: RankAtRisk,
		AllowsPlannedWork: true,
		Help:              "Remove those that you do not need. `rbd snap ls` lists all",
	})
	kindCache = Declare(Kind{
		ID: "cache", Title: "A volume is used without its cache", Rank: RankMinor,
		Help: "Check the [cache's SSD](../how-to/volumes.md#read-cache)",
	})
)

// The kinds of problem of a node or a standalone host.
var (
	KindLost = Declare(Kind{
		ID: "lost", Title: "A machine does not respond", Rank: RankNodeLost,
		Notified: ByEvents, NeedsQuorum: true, FollowsAbsence: true, ExcludesNode: true,
		Help: "Check its power, cables and console. If its daemon's reports still arrive, open UDP port 7481 and check `keepone-guard`. If it " +
			"hangs, run `keepone fence NODE`, because it may still respond at the service's address",
	})
	kindNew = Declare(Kind{
		ID: "new", Title: "A new node sends no heartbeats", Rank: RankMinor,
		Help: "On the node, run `systemctl enable --now keepone-guard keeponed keepone-shutdown`",
	})
	KindDrained = Declare(Kind{
		ID: "drained", Title: "A node is drained", Rank: RankNotice,
		Notified: Never,
		Help:     "Run `keepone undrain NODE` when your work is done",
	})
	kindFence = Declare(Kind{
		ID: "fence", Title: "A node is being fenced", Rank: RankNodeLost,
		Notified: ByEvents, NeedsQuorum: true,
		Help: "Wait. If that does not help, see [A fence does not finish](../how-to/front-end-down.md#a-fence-does-not-finish)",
	})
	kindFencing = Declare(Kind{
		ID: "fencing", Title: "A node could not be fenced", Rank: RankAtRisk,
		ExcludesNode: true,
		Help:         "Repair its BMC or the permissions in the storage, and run `keepone fence check`",
	})
	KindBMC = Declare(Kind{
		ID: "bmc", Title: "A BMC can't be used", Rank: RankMinor,
		Notified: ByEvents,
		Help:     "Repair the BMC, its password or its network, and run `keepone fence check`",
	})
	kindIdentity = Declare(Kind{
		ID: "identity", Title: "A fence may power off another machine", Rank: RankMinor,
		AllowsPlannedWork: true,
		Help: "Check that the printed `guid` is this machine's, and add it to the cluster document. Test [another " +
			"device](../how-to/fencing.md#fence-devices) with a drill",
	})
	kindDevice = Declare(Kind{
		ID: "device", Title: "A fence device may fail", Rank: RankMinor,
		AllowsPlannedWork: true,
		Help:              "Correct the [option](fence-devices.md#agents-and-their-options) that the status names",
	})
	kindDaemon = Declare(Kind{
		ID: "daemon", Title: "keeponed does not work on a node", Rank: RankMinor,
		FollowsAbsence: true, ExcludesNode: true,
		Help: "Read `journalctl -u keeponed`, and restart the daemon. For exit code 6, free disk space or [replace the " +
			"log](../how-to/repair-a-node.md#replace-a-damaged-log). For 7, install the version of the other nodes",
	})
	kindLink = Declare(Kind{
		ID: "link", Title: "A link does not work", Rank: RankMinor,
		FollowsAbsence: true,
		Help:           "Check the cable. If the addresses differ, correct the document, or correct the node file and restart both daemons",
	})
	KindStorage = Declare(Kind{
		ID: "storage", Title: "Storage can't be used", Rank: RankMinor,
		Notified: ByEvents, FollowsAbsence: true, ExcludesNode: true,
		Help: "Fix the [storage error](storage-errors.md), which is often a full pool",
	})
	KindNetwork = Declare(Kind{
		ID: "network", Title: "The network of a service is lost", Rank: RankMinor,
		Notified: ByEvents, FollowsAbsence: true,
		Help: "Check the cable, the bridge, and the VLANs and MAC filters of the switch port. For a [firewall](../how-to/network.md#firewalls), " +
			"run the printed command, and make the rule permanent. keepone does not see `iptables-legacy` rules",
	})
	kindLeftovers = Declare(Kind{
		ID: "leftovers", Title: "A node has not cleaned up after a service", Rank: RankMinor,
		Help: "Wait until its storage is cut off, and run `keepone service stop SERVICE --local` there. If that fails, reboot the node",
	})
	kindBooted = Declare(Kind{
		ID: "booted", Title: "A node has rebooted", Rank: RankMinor,
		Help: "Wait for the checks that follow each boot",
	})
)

// The kinds that features report, and that this package or several features refer to.
var (
	KindVMs = Declare(Kind{
		ID: "guests", Title: "VMs of a lost host are down", Rank: RankServiceDown,
		Notified: ByEvents,
		Help:     "See [A VM was not restarted](../how-to/vm-down.md)",
	})
	KindPower = Declare(Kind{
		ID: "power", Title: "The cluster is on battery, shuts down or starts", Rank: RankAtRisk,
		Notified: ByEvents, Prompt: "Check the mains power now.",
		Help: "Check the mains power. `keepone power status` shows what keepone [waits for](../explanation/power-outages.md), and `keepone power " +
			"on` skips that",
	})
	KindSetup = Declare(Kind{
		ID: "setup", Title: "A setup is incomplete", Rank: RankAtRisk,
		Help: "Run the command that the status prints: `keepone opennebula setup` or `keepone pacemaker setup`",
	})
)
