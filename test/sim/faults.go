package sim

import (
	"cmp"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

// command is a command of scripts. Most are faults.
type command struct {
	name string
	// begin lets it happen to a node, and returns what repairs it. nil means that it is over at
	// once, or repaired with everything else. If there is nothing to harm it returns
	// World.noEffect.
	begin func(w *World, n *node, a Act) (repair func())
	// bound is how long a service may be down at most if this is the only fault; 0: no limit.
	bound time.Duration
}

// loneBound is for faults that cost a service its holder. Measured: up to 7 s, 13 s if its storage
// client ended without a message, and about the same under Pacemaker.
const loneBound = 20 * time.Second

// faultSet has the faults that last now.
type faultSet struct {
	services     map[serviceFault]bool
	unwatched    map[*node]bool // it has no watchdog
	keyless      map[*node]bool // its key may not blocklist
	repairs      []*func()
	harmful      int // how many of them are not repaired yet, and are not in harmless
	lasting      map[lastingFault]int
	seen         map[string]bool // commands that had an effect
	upgradesFail bool            // the command of each upgrade exits with 1
	missed       bool            // the newest one had no effect, or none yet
}

func newFaultSet() *faultSet {
	return &faultSet{
		seen: map[string]bool{}, services: map[serviceFault]bool{}, unwatched: map[*node]bool{}, keyless: map[*node]bool{},
		lasting: map[lastingFault]int{},
	}
}

// harmless are faults that do not switch off the checks that VMs restart, that a cluster comes back with the mains,
// and that a failed upgrade is rolled back. Those checks look at the nodes and devices that remain.
var harmless = []string{"bmc-slow", "outlets-slow", "bmc-dead", "pull-plug", "unreachable", "ups-silent", "ups-stuck", "ups-shutdown-flag", "pause", "boot-fails", "drivers-mute", "upgrade-fails", "on-battery", "battery-low"}

func (f *faultSet) onlyHarmless() bool { return f.harmful == 0 }

// losing are commands that usually cost a service its holder.
var losing = []string{"power-cut", "power-cut", "power-cut", "reboot", "isolate", "cut-off", "pause", "pause", "suspend", "crash"}

// commands are those that a seed may draw for any cluster.
var commands = []command{
	{name: "loss", begin: rough(func(t *network, n *node, a Act) { t.loss[n.id] = float64(a.Much) / 150 })},
	{name: "delay", begin: rough(func(t *network, n *node, a Act) { t.delay[n.id] = time.Duration(a.Much) * 5 * time.Millisecond })},
	{name: "duplicate", begin: rough(func(t *network, n *node, a Act) { t.twice[n.id] = float64(a.Much) / 100 })},
	{name: "reorder", begin: rough(func(t *network, n *node, a Act) { t.mixed[n.id] = time.Duration(a.Much) * 20 * time.Millisecond })},
	{name: "one-way", begin: oneWay},
	{name: "link-down", begin: linkDown, bound: 5 * time.Second},
	{name: "link-flap", begin: linkFlap},
	{name: "isolate", begin: isolate, bound: loneBound},
	{name: "cut-off", begin: cutFromPeers, bound: loneBound},
	{name: "partition", begin: partition},
	{name: "crash", begin: func(w *World, n *node, a Act) func() {
		return w.affect(n.daemon != nil, func() { n.restartDaemon(a.For / 8) })
	}, bound: loneBound},
	{name: "daemon-down", begin: daemonDown},
	{name: "daemon-hangs", begin: daemonHangs},
	{name: "guard-killed", begin: func(w *World, n *node, _ Act) func() { return w.affect(n.guard != nil, n.killGuard) }, bound: loneBound},
	{name: "guard-forgets", begin: guardForgets, bound: loneBound},
	{name: "power-cut", begin: func(w *World, n *node, _ Act) func() { return w.affect(n.power, n.cut) }, bound: loneBound},
	{name: "reboot", begin: reboot, bound: loneBound},
	{name: "reboot-storm", begin: rebootStorm},
	{name: "pause", begin: pause, bound: loneBound},
	{name: "suspend", begin: suspend, bound: loneBound},
	{name: "stutter", begin: stutter},
	{name: "slow-node", begin: func(_ *World, n *node, a Act) func() {
		n.slow = 1 + float64(a.Much)/12
		return func() { n.slow, n.guardFreeSince = 0, n.w.now }
	}},
	{name: "clock-rate", begin: func(_ *World, n *node, a Act) func() { n.setRate(int64(a.Much-50) * 18); return nil }, bound: 5 * time.Second},
	{name: "clock-jump", begin: clockJump, bound: 5 * time.Second},
	{name: "disk-full", begin: diskFull},
	{name: "fsync-lost", begin: func(_ *World, n *node, _ Act) func() { n.disk.lazy = true; return func() { n.disk.lazy = false } }},
	{name: "log-torn", begin: func(_ *World, n *node, _ Act) func() { n.disk.torn = true; return func() { n.disk.torn = false } }},
	{name: "share-hangs", begin: shareHangs},
	{name: "bmc-dead", begin: ofBMC(func(b *bmc, _ Act) { b.dead = true })},
	{name: "bmc-slow", begin: ofBMC(func(b *bmc, a Act) { b.slow = a.slowness() })},
	{name: "bmc-lies", begin: ofBMC(func(b *bmc, _ Act) { b.lies = true })},
	{name: "bmc-flaps", begin: ofBMC(func(b *bmc, _ Act) { b.flaps = true })},
	{name: "bmc-swapped", begin: ofBMC(func(b *bmc, a Act) { b.swapped = b.n.w.nodes[a.Much%len(b.n.w.nodes)] })},
	{name: "bmc-password", begin: ofBMC(func(b *bmc, _ Act) { b.refuses = ipmi.ErrPassword })},
	{name: "bmc-sessions", begin: ofBMC(func(b *bmc, _ Act) { b.refuses = ipmi.ErrBusy })},
	{name: "bmc-answer-lost", begin: ofBMC(func(b *bmc, _ Act) { b.silent = true })},
	{name: "bmc-lags", begin: ofBMC(func(b *bmc, a Act) { b.lag = a.slowness() })},
	{name: "ceph-slow", begin: func(w *World, _ *node, a Act) func() {
		w.ceph.slow = time.Duration(a.Much) * 20 * time.Millisecond
		return func() { w.ceph.slow = 0 }
	}},
	{name: "ceph-away", begin: func(w *World, _ *node, _ Act) func() { w.ceph.away = true; return func() { w.ceph.away = false } }},
	{name: "mons-stall", begin: func(w *World, _ *node, a Act) func() { w.ceph.stall = w.now + a.For; return nil }},
	{name: "osdmaps-late", begin: func(w *World, _ *node, a Act) func() {
		w.ceph.late = time.Duration(a.Much) * 200 * time.Millisecond
		return func() { w.ceph.late = 0 }
	}},
	{name: "blocklist-refused", begin: func(w *World, n *node, a Act) func() {
		if a.Much == 0 && a.Where != "" {
			w.faults.keyless[n] = true
			return func() { delete(w.faults.keyless, n) }
		}
		w.ceph.refuses = true
		return func() { w.ceph.refuses = false }
	}},
	{name: "blocklisted-briefly", begin: blocklistedBriefly},
	{name: "stranger", begin: stranger},
	{name: "watcher-lingers", begin: func(w *World, _ *node, a Act) func() {
		for _, img := range w.ceph.images {
			img.lingers = time.Duration(a.Much) * 100 * time.Millisecond
		}
		return func() {
			for _, img := range w.ceph.images {
				img.lingers = 0
			}
		}
	}},
	{name: "unmount-hangs", begin: ofNode(func(f *wrongs, on bool) { f.unmount = on })},
	{name: "container-stubborn", begin: ofNode(func(f *wrongs, on bool) { f.container.stubborn = on })},
	{name: "container-undying", begin: ofNode(func(f *wrongs, on bool) { f.container.undying = on })},
	{name: "start-fails", begin: ofNode(func(f *wrongs, on bool) { f.container.failing = on })},
	{name: "front-end-sick", begin: ofNode(func(f *wrongs, on bool) { f.container.sick = on })},
	{name: "container-dies", begin: containerDies, bound: loneBound},
	{name: "container-reboots", begin: containerReboots, bound: loneBound},
	{name: "mapper-dies", begin: mapperDies, bound: loneBound},
	{name: "stopped-locally", begin: stoppedLocally},
	{name: "stop-suspended", begin: stopSuspended},
	{name: "ask-switchover", begin: ask(core.RequestSwitchover), bound: loneBound},
	{name: "ask-failover", begin: ask(core.RequestFailover), bound: loneBound},
	{name: "ask-drain", begin: ask(core.RequestDrain), bound: loneBound},
	{name: "ask-undrain", begin: ask(core.RequestUndrain)},
	{name: "ask-stop", begin: ask(core.RequestStop)},
	{name: "ask-start", begin: ask(core.RequestStart)},
	{name: "ask-restart", begin: ask(core.RequestRestart), bound: loneBound},
	{name: "ask-rollback", begin: ofVolume(askRollback)},
	{name: "ask-snapshot", begin: ofVolume(askSnapshot)},
	{name: "ask-backup", begin: ofVolume(askBackup)},
	{name: "ask-upgrade", begin: ofVolume(askUpgrade)},
	{name: "ask-grow", begin: ofVolume(askGrow)},
	{name: "ask-rehearsal", begin: ofVolume(askRehearsal)},
	{name: "ask-restore", begin: ofVolume(askRestore)},
	{name: "ask-adoption", begin: ofVolume(askAdoption)},
	{name: "ask-copy", begin: ofVolume(askCopy)},
	{name: "ask-fence", begin: ask(core.RequestFence), bound: loneBound},
	{name: "ask-confirm", begin: ask(core.RequestFenceConfirm)},
	{name: "ask-maintenance", begin: ask(core.RequestMaintenance)},
	{name: "ask-maintenance-off", begin: ask(core.RequestMaintenanceOff)},
	{name: "config-change", begin: configChange, bound: 5 * time.Second},
	{name: "policy-change", begin: reconfigure(otherPolicy)},
	{name: "nodes-change", begin: reconfigure(fewerNodes)},
	{name: "member-change", begin: memberChange, bound: 5 * time.Second},
	{name: "leader-change", begin: leaderChange, bound: 5 * time.Second},
	{name: "image-ahead", begin: imageAhead},
	{name: "upgrade", begin: upgrade},
}

func commandOf(name string) command {
	if i := slices.IndexFunc(commands, func(k command) bool { return k.name == name }); i >= 0 {
		return commands[i]
	}
	return command{}
}

// serviceOfAct returns the service that a command names, or that a seed drew.
func (w *World) serviceOfAct(a Act) core.ServiceName {
	if a.Service != "" {
		return a.Service
	}
	return service(a.Much % w.shape.Services)
}

// duration returns the operand TIME of the command.
func (a Act) duration() time.Duration {
	d, _ := time.ParseDuration(a.Value) // take has checked it
	return d
}

// slowness returns how much longer a fence device takes: the operand TIME, or up to 5 s.
func (a Act) slowness() time.Duration {
	return max(a.duration(), time.Duration(a.Much)*50*time.Millisecond)
}

// strike carries out a command, and repairs a fault when its time is over.
func (w *World) strike(a Act) {
	n := w.where(a.Where)
	if n == nil || w.shape.LUN && slices.Contains(notOnLUN, a.Command) {
		return
	}
	w.note(eventScript, "%s", a)
	w.checks.picture.calls.noteChange(w.now + max(a.For, a.duration()))
	w.faults.missed = false
	repair := commandOf(a.Command).begin(w, n, a)
	if !w.faults.missed {
		w.faults.seen[a.Command] = true
	}
	if repair == nil {
		return
	}
	if !slices.Contains(harmless, a.Command) {
		repair = countUntil(repair, &w.faults.harmful)
	}
	repair = w.faults.noteIfLasting(a, n, repair)
	once := &repair
	w.faults.repairs = append(w.faults.repairs, once)
	if a.For > 0 {
		w.at(a.For, func() {
			if *once != nil {
				a.For = 0
				w.note(eventRepaired, "%s", a)
				w.repair(once)
			}
		})
	}
}

// countUntil counts a fault, and returns a repair that also takes it out of the count.
func countUntil(repair func(), count *int) func() {
	*count++
	return func() {
		*count--
		repair()
	}
}

// affect carries out a fault that is over at once, if there is something to harm.
func (w *World) affect(is bool, harm func()) func() {
	if !is {
		return w.noEffect()
	}
	harm()
	return nil
}

// noEffect notes that a fault found nothing to harm.
func (w *World) noEffect() func() {
	w.faults.missed = true
	return nil
}

func (w *World) repair(once *func()) {
	if *once != nil {
		f := *once
		*once = nil
		f()
	}
}

// where returns the node that a command names.
func (w *World) where(name string) *node {
	switch name {
	case "":
		return w.nodes[0]
	case "holder":
		if g := w.raft.newest().Services[service(0)].Grant; g != nil {
			return w.names[g.Node]
		}
		return w.nodes[0]
	case "leader":
		if w.raft.leader != nil {
			return w.raft.leader
		}
		return w.nodes[0]
	}
	if name == "dc" {
		for _, n := range w.nodes {
			if n.pcmk != nil && n.pcmk.leads {
				return n
			}
		}
		return w.nodes[0]
	}
	return w.names[core.NodeName(name)]
}

// repairAll repairs everything, and boots the machines that a fault has left off.
func (w *World) repairAll() {
	w.say("everything is repaired")
	w.checks.picture.calls.noteChange(w.now + allStepsBound) // the operator follows the advice from here on
	if w.shape.Scripted {
		w.handOver()
	}
	for _, once := range w.faults.repairs {
		w.repair(once)
	}
	w.faults.repairs = nil
	w.net.repair()
	if w.managed() {
		w.ring.repair()
	}
	for _, n := range w.nodes {
		n.resume()
		w.bootByHand(n)
		n.wrong, n.slow = wrongs{}, 0
		n.guardFreeSince = w.now
		if n.out {
			n.out = false
			w.rejoin(n)
		}
		if n.daemon == nil {
			w.on(n, time.Second, n.startDaemon)
		}
		n.stays = false
		if n.pcmk == nil && w.managed() {
			w.on(n, 20*time.Second, n.startPacemaker)
		}
	}
	for _, h := range w.hosts {
		h.resume()
		w.bootUnlessFenced(h)
	}
	for _, img := range w.ceph.images {
		img.free()
	}
	w.net.changed()
}

// undoRequests is an operator who takes back earlier requests, and follows the advice of the status. Any other help
// needs an excuse. It is called until that has worked, because an answer may be lost.
func (w *World) undoRequests() {
	s, planless := w.raft.newest(), w.plan() == "" // a plan undoes its own requests
	if w.tendRoll(); w.raft.forgot {
		w.claim()
	}
	for _, n := range w.nodes {
		if w.managed() {
			n.configure(func(c *conf) { c.takeBack(w) })
		}
		if s.Nodes[n.name].Standby && planless && w.isAdvised("keepone undrain %s", n.name) {
			w.ask(core.AddRequest{RequestKind: core.RequestUndrain, Node: n.name})
		}
		member, ok := s.Nodes[n.name]
		if !ok {
			n.out = false
			w.rejoin(n)
			n.startIfUp()
		}
		if member.State == core.NodeFenced && member.BootID == n.life || member.State == core.NodeNew && n.belied {
			w.excused.use(excuseLie)
			n.cut() // it runs although its BMC reported off: only its next boot may join
		}
		if !n.power && member.State == core.NodeNew {
			n.boot() // `keepone join` runs on that machine, even if it was shut down before its removal
		}
		if !n.power {
			w.bootByHand(n)
		}
	}
	for name := range w.ceph.images {
		if w.listed(name) && isStoppedByOperator(s, service(name)) && planless {
			w.ask(core.AddRequest{RequestKind: core.RequestStart, Service: service(name)})
		}
		w.ceph.images[name].mend()
		if holder := w.holderToFence(name); holder != nil && w.isAdvised("keepone fence %s", holder.name) {
			w.ask(core.AddRequest{RequestKind: core.RequestFence, Node: holder.name})
		}
		if w.outdated(name) {
			if g := s.Services[service(name)].Grant; w.names[g.Node].life == g.BootID { // once: it may be the only voter
				w.excused.use(excuseOutdatedHolder)
				w.names[g.Node].cut() // it boots at the next call
			}
		}
	}
	w.powerOnByHand()
	w.recheckDevices()
	if w.cloud != nil {
		w.cloud.mend()
	}
	for _, h := range w.hosts {
		w.bootUnlessFenced(h)
	}
	if isOperatorsMaintenance(s) && planless {
		w.ask(core.AddRequest{RequestKind: core.RequestMaintenanceOff})
	}
	if w.documentChanged() {
		w.restoreDocument(cmp.Or(w.raft.leader, w.raft.voters[0]))
	}
}

// ask sends an operator's request to a node that answers.
func (w *World) ask(c core.AddRequest) {
	scripted := w.shape.Scripted && !w.journal.closed
	if w.managed() && !scripted && w.drive(c) {
		return
	}
	c.By = cmp.Or(c.By, "operator")
	if w.shape.Seed == 0 {
		w.request(c, func() {})
		return
	}
	for range 5 {
		n := w.nodes[w.rng.IntN(len(w.nodes))]
		if n.daemon != nil && n.alive() && n.daemon.ready {
			d := n.daemon
			n.spawn(d, func(p *process) { d.propose(p, c, 3*time.Second) })
			return
		}
	}
	w.noEffect()
}
