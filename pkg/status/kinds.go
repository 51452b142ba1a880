package status

import "time"

// The kinds of problem of the cluster.
var (
	KindQuorum = Declare(Kind{
		ID: "quorum", Title: "The cluster has no quorum", Rank: RankNoQuorum,
		Notified: ByEvents,
	})
	KindTolerance = Declare(Kind{
		ID: "tolerance", Title: "The next failure would cause an outage", Rank: RankAtRisk,
		AllowsPlannedWork: true,
	})
	KindUnjoined  = Declare(Kind{ID: "unjoined", Title: "A node has not joined", Rank: RankAtRisk})
	kindTwoNodes  = Declare(Kind{ID: "two-nodes", Title: "The cluster has only two nodes", Rank: RankAtRisk})
	kindPowerOffs = Declare(Kind{
		ID: "power-offs", Title: "Automatic power-off is suspended", Rank: RankAtRisk,
		After: time.Minute, AllowsPlannedWork: true,
	})
	KindUpgrade     = Declare(Kind{ID: "upgrade", Title: "An upgrade of keepone is unfinished", Rank: RankNotice})
	KindCertificate = Declare(Kind{
		ID: "certificate", Title: "A certificate expires", Rank: RankMinor,
		AllowsPlannedWork: true,
	})
)

// The kinds of problem of a service.
var (
	kindDown = Declare(Kind{
		ID: "down", Title: "A service is down", Rank: RankServiceDown,
		Notified: ByEvents, NeedsQuorum: true,
	})
	kindProbe      = Declare(Kind{ID: "probe", Title: "A probe fails", Rank: RankServiceDown})
	kindCandidates = Declare(Kind{
		ID: "candidates", Title: "No other node can run a service", Rank: RankAtRisk,
		AllowsPlannedWork: true,
	})
	KindSnapshots = Declare(Kind{
		ID: "snapshots", Title: "A volume has too many snapshots", Rank: RankAtRisk,
		AllowsPlannedWork: true,
	})
	kindCache = Declare(Kind{ID: "cache", Title: "A volume is used without its cache", Rank: RankMinor})
)

// The kinds of problem of a node or a standalone host.
var (
	KindLost = Declare(Kind{
		ID: "lost", Title: "A machine does not respond", Rank: RankNodeLost,
		Notified: ByEvents, NeedsQuorum: true, FollowsAbsence: true, ExcludesNode: true,
	})
	kindNew     = Declare(Kind{ID: "new", Title: "A new node sends no heartbeats", Rank: RankMinor})
	KindDrained = Declare(Kind{
		ID: "drained", Title: "A node is drained", Rank: RankNotice,
		Notified: Never,
	})
	kindFence = Declare(Kind{
		ID: "fence", Title: "A node is being fenced", Rank: RankNodeLost,
		Notified: ByEvents, NeedsQuorum: true,
	})
	kindFencing = Declare(Kind{
		ID: "fencing", Title: "A node could not be fenced", Rank: RankAtRisk,
		ExcludesNode: true,
	})
	KindBMC = Declare(Kind{
		ID: "bmc", Title: "A BMC can't be used", Rank: RankMinor,
		Notified: ByEvents,
	})
	kindIdentity = Declare(Kind{
		ID: "identity", Title: "A fence may power off another machine", Rank: RankMinor,
		AllowsPlannedWork: true,
	})
	kindDevice = Declare(Kind{
		ID: "device", Title: "A fence device may fail", Rank: RankMinor,
		AllowsPlannedWork: true,
	})
	kindDaemon = Declare(Kind{
		ID: "daemon", Title: "keeponed does not work on a node", Rank: RankMinor,
		FollowsAbsence: true, ExcludesNode: true,
	})
	kindLink = Declare(Kind{
		ID: "link", Title: "A link does not work", Rank: RankMinor,
		FollowsAbsence: true,
	})
	KindStorage = Declare(Kind{
		ID: "storage", Title: "Storage can't be used", Rank: RankMinor,
		Notified: ByEvents, FollowsAbsence: true, ExcludesNode: true,
	})
	KindNetwork = Declare(Kind{
		ID: "network", Title: "The network of a service is lost", Rank: RankMinor,
		Notified: ByEvents, FollowsAbsence: true,
	})
	kindLeftovers = Declare(Kind{ID: "leftovers", Title: "A node has not cleaned up after a service", Rank: RankMinor})
	kindBooted    = Declare(Kind{ID: "booted", Title: "A node has rebooted", Rank: RankMinor})
)

// The kinds that features report, and that this package or several features refer to.
var (
	KindVMs = Declare(Kind{
		ID: "guests", Title: "VMs of a lost host are down", Rank: RankServiceDown,
		Notified: ByEvents,
	})
	KindPower = Declare(Kind{
		ID: "power", Title: "The cluster is on battery, shuts down or starts", Rank: RankAtRisk,
		Notified: ByEvents, Prompt: "Check the mains power now.",
	})
	KindSetup = Declare(Kind{ID: "setup", Title: "A setup is incomplete", Rank: RankAtRisk})
)
