package sim

import (
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// node is one machine with its power, clock, services, guard and daemon.
type node struct {
	w                *World
	id               int
	name             core.NodeName
	witness          bool
	power            bool
	paused           bool    // power is on, and no process runs
	frozen           []event // events that wait for the end of the pause
	boots            int
	bootedAt         time.Duration
	life             core.BootID
	clock            localClock
	slow             float64 // everything takes that many times as long; 0: normal speed
	guard            *guardProcess
	daemon           *daemon
	disk             disk
	bmc              *bmc
	pdu              pdu
	deviceRepairedAt time.Duration // when the last fault of its fence devices ended; 0: they had none
	isPlugPulled     bool          // its BMC has no power either
	isBMCPortDown    bool
	isInSelfTest     bool          // nothing runs there, and its BMC reports on
	failsToBoot      bool          // each self-test lasts forever
	selfTestSince    time.Duration // of such a machine
	hasBootedAtOnce  bool          // within instantBoot after a loss of power
	hasMisled        bool          // its devices have seemed to be wrong since the cluster last settled
	readOffAt        time.Duration // when its devices last reported off
	belied           bool          // a fence device reported off while it was on, in this boot
	beliedAt         time.Duration // last
	deadPath         int           // to a LUN, from 1; 0: none
	standbyPath      int           // the same
	here             []*holding    // by service
	wrong            wrongs
	savedLeases      []byte        // guard.leases, of this boot
	wall             time.Duration // how far the wall clock is off
	older            bool          // its daemon has an older version
	out              bool          // not a member: its daemon does not start
	guardFreeSince   time.Duration // since then nothing keeps its guard from containing services
	watchdogArmed    bool          // its watchdog is on
	keptAliveAt      time.Duration // last
	watchdogResets   int
	leaving          bool // it shuts down
	willReboot       bool // keepone has ordered that shutdown as a reboot
	shutDown         bool // keepone has shut it down, and it has not booted since
	isFencedOff      bool // it was on when keepone had its power cut
	shutDownAt       time.Duration
	shutdownTook     time.Duration
	witnesses        map[*node]core.BootID // the boots that were running when keepone shut it down
	pausedAt         time.Duration
	cutAt            time.Duration           // when it last lost its power
	commands         map[string]*plan.Result // of rolls, in this boot; nil: it runs

	shells  program           // commands of operators
	agents  program           // resource agents that Pacemaker runs
	pcmk    *pacemakerd       // nil: it does not run
	view    []*node           // corosync's members as this node sees them; nil: corosync does not run
	kept    map[string][]byte // files of resource agents
	links   map[string]string // to block devices
	acting  []*process        // running agents
	hanging int               // how many of them hang until Pacemaker's timeout
	cib     *conf             // Pacemaker's configuration, on disk
	stays   bool              // an operator stopped Pacemaker
	asked   []byte            // what agents asked the daemon to publish

	outside   bool          // it does not run keepone
	inError   bool          // OpenNebula's monitoring of it fails
	monitored time.Time     // OpenNebula has monitoring data of then
	freeSince time.Duration // since then it runs its virtual machines

	guardConf    core.Timing // that guard.conf has. Zero until a daemon has run in this boot
	guardMembers core.State  // from which guard.members was written
}

// wrongs are the present faults of a node.
type wrongs struct {
	container containerFault
	unmount   bool    // an unmount hangs
	diskFull  bool    // the daemon can't write its log
	leases    bool    // guard.leases can't be written
	agents    bool    // resource agents hang until their timeout
	attrdLost float64 // share of attribute updates that are lost
	attrdLate time.Duration
}

type containerFault struct {
	stubborn bool // does not shut down when asked
	undying  bool // a kill does not end it
	failing  bool // its start fails
	sick     bool // it does not answer
	attended bool // an operator uses a shell in it
}

// localClock is CLOCK_BOOTTIME. It also runs during pauses, and may be a little fast or slow.
type localClock struct {
	since time.Duration // when its rate changed last
	read  boottime.Time // its reading at that time
	ppm   int64
}

func newNode(w *World, id int, spec core.NodeSpec) *node {
	n := &node{w: w, id: id, name: spec.Name, witness: spec.Witness, power: true, boots: 1, bootedAt: -time.Hour}
	n.bmc = newBMC(n)
	n.forget()
	return n
}

// forget loses what a node has only in memory, and prepares its next boot.
func (n *node) forget() {
	n.life = core.BootID(fmt.Sprintf("%s/%d", n.name, n.boots))
	n.clock = localClock{since: n.w.now, read: boottime.Time(10 * time.Second), ppm: n.clock.ppm}
	n.savedLeases, n.guardConf, n.watchdogArmed, n.belied = nil, core.Timing{}, false, false
	n.guardMembers = core.State{}
	n.agents.n, n.shells.n, n.view, n.asked = n, n, nil, nil
	n.leaving, n.willReboot, n.commands = false, false, map[string]*plan.Result{}
	n.kept, n.links = map[string][]byte{}, map[string]string{}
	n.here, n.frozen, n.paused = make([]*holding, n.w.shape.Services), nil, false
	for i := range n.here {
		n.here[i] = &holding{n: n, index: i, name: service(i)}
	}
}

func (n *node) alive() bool { return n.power && !n.paused }

// answers returns whether connections to the node are answered.
func (n *node) answers() bool { return n.alive() && (n.daemon == nil || !n.daemon.hung) }

// read returns the node's CLOCK_BOOTTIME.
func (n *node) read() boottime.Time {
	passed := n.w.now - n.clock.since
	return n.clock.read.Add(passed + passed/1000*time.Duration(n.clock.ppm)/1000)
}

// setRate changes the speed of the clock.
func (n *node) setRate(ppm int64) { n.clock = localClock{since: n.w.now, read: n.read(), ppm: ppm} }

// stir wakes the processes of the node whose condition has become true.
func (n *node) stir() {
	if n.daemon != nil {
		n.daemon.stir()
	}
	n.agents.stir()
	n.shells.stir()
}

// takes returns how long something takes here that normally takes d.
func (n *node) takes(d time.Duration) time.Duration {
	if n.slow > 1 {
		return time.Duration(float64(d) * n.slow)
	}
	return d
}

// cut cuts the power. Only the disk and the BMC keep their state.
func (n *node) cut() {
	n.isInSelfTest = false
	if !n.power {
		return
	}
	n.w.say("power of %s is cut", n.name)
	n.w.cloud.powerLost(n)
	n.endDaemon()
	n.endGuard()
	n.agents.end()
	n.shells.end()
	n.endPacemaker()
	n.power = false
	n.cutAt = n.w.now
	n.disk.lose(n)
	for _, h := range n.here {
		h.client.vanish()
	}
	n.forget()
	n.w.ceph.changed()
	n.w.net.changed()
}

// powerOffByDevice is a cut that a fence device or the UPS carries out for keepone.
func (n *node) powerOffByDevice() {
	if n.power {
		n.isFencedOff = true
	}
	n.cut()
}

// boot switches the node on.
func (n *node) boot() {
	if n.power {
		return
	}
	if n.failsToBoot {
		n.hangInSelfTest()
		return
	}
	n.power, n.shutDown, n.isFencedOff = true, false, false
	n.pdu.off = [2]bool{} // whoever boots it has switched its outlets on
	if n.isPlugPulled {
		n.isPlugPulled = false
		n.deviceRepairedAt = n.w.now
	}
	n.boots++
	n.bootedAt = n.w.now
	if n.w.now-n.cutAt < instantBoot {
		n.hasBootedAtOnce = true
		n.hasMisled = true
	}
	n.forget()
	n.w.say("%s boots as %s", n.name, n.life)
	if c := n.w.cloud; c != nil {
		c.hosts[n.id].logins = n.w.now + sshdDelay
	}
	if n.freeSince = n.w.now; n.outside {
		return
	}
	n.startGuard()
	n.w.on(n, n.w.between(500*time.Millisecond, 2*time.Second), n.startDaemon)
	n.w.on(n, n.w.between(pacemakerBoot, 30*time.Second), n.startPacemaker)
	n.w.ceph.changed()
	n.w.net.changed()
}

// pacemakerBoot is the shortest time from a node's power-on until Pacemaker runs there. pacemaker.Fencing assumes it.
const pacemakerBoot = 20 * time.Second

// pause stops every process, like a hang, a suspend or a paused virtual machine.
func (n *node) pause() {
	if n.alive() {
		n.w.say("%s is paused", n.name)
		n.paused = true
		n.pausedAt = n.w.now
		n.w.ceph.changed()
		n.w.net.changed()
	}
}

// resume ends a pause. The guard checks its leases first. Then the delayed events happen in their
// order.
func (n *node) resume() {
	if !n.power || !n.paused {
		return
	}
	n.w.say("%s resumes", n.name)
	n.w.dropWitnessAfterPause(n)
	n.guardFreeSince, n.freeSince = n.w.now, n.w.now
	n.paused = false
	waited := n.frozen
	n.frozen = nil
	if n.guard != nil {
		n.guard.wake()
	}
	if n.isMistakenForDC() {
		n.tellPartners()
	}
	if c := n.pcmk; c != nil {
		n.w.on(n, 100*time.Millisecond, func() {
			if n.pcmk == c {
				c.wakes()
			}
		})
	}
	for _, e := range waited {
		n.w.queue.push(event{at: n.w.now, node: n, life: e.life, do: e.do})
	}
	n.w.ceph.changed()
	n.w.net.changed()
}
