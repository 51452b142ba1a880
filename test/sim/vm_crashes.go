package sim

import (
	"cmp"
	"encoding/json"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// This file is a VM whose process ends on a healthy host, and what libvirt logs about that.

// The documented limit of restarts of one VM.
const (
	maxRestarts   = 5
	restartWindow = time.Hour
)

// vmCrashes kills the VM's qemu, which leaves its locks in Ceph.
func vmCrashes(c *cloud, g *simVM, _ Act) func() {
	setup, _ := opennebula.Restarts(c.w.raft.newest(), service(0))
	return c.w.affect(!setup.CrashesSince.IsZero(), func() {
		h := c.hostOf(g)
		c.w.note(eventVM, "%s crashes on %s", g.Name(), h.n.name)
		crashed := g.copyOn(h.n)
		g.copies = slices.DeleteFunc(g.copies, func(p *vmCopy) bool { return p == crashed })
		g.hasCrashed = true
		c.noteFailureOn(h.n, g)
		h.logCrash(g, time.Unix(0, 0).Add(c.w.now))
		h.vmsDue = min(h.vmsDue, c.w.now+noticeDelay)
	})
}

// vmShutsDown is a user who shuts the VM down from inside, and starts it again later.
func vmShutsDown(c *cloud, g *simVM, _ Act) func() {
	h := c.hostOf(g)
	c.w.note(eventVM, "%s is shut down from inside on %s", g.Name(), h.n.name)
	c.endCopy(g, h.n)
	h.vmsDue = min(h.vmsDue, c.w.now+noticeDelay)
	g.isOffOnPurpose = true
	return func() {
		if g.isOffOnPurpose && g.byHand == noHandwork {
			g.byHand = afterOwnShutdown
		}
		g.isOffOnPurpose = false
	}
}

// checkStartIsWanted checks that keepone starts no VM that its user has shut down. It can't know of that shutdown if the host
// is lost soon after, or if it was itself starting or shutting down the VM.
func (c *cloud) checkStartIsWanted(g *simVM) {
	state := c.w.raft.newest()
	loss, _ := opennebula.Losses.Get(state, opennebula.LossKey(service(0), c.hosts[g.Placements[max(len(g.Placements)-2, 0)].HostID].n.name))
	own, _ := opennebula.Losses.Get(state, opennebula.LossKey(service(0), c.hostOf(g).n.name))
	isOfLoss := slices.Contains(slices.Concat(loss.Value.DownVMs(), own.Value.DownVMs()), g.ID)
	isOfPlan := c.w.plan() != "" || slices.Contains(c.stoppedByKeepone().All(), g.ID)
	if g.isOffOnPurpose && !isOfLoss && !isOfPlan && !g.lostWithHost {
		c.w.checks.breaks("%s starts, and its user has shut it down", g.Name())
	}
	g.isOffOnPurpose = false
}

// noteRestart counts a start after a crash or a loss.
func (c *cloud) noteRestart(g *simVM) {
	if g.hasCrashed || g.lostWithHost {
		g.restarts = append(g.restarts, c.w.now)
	}
}

// hasReachedLimit reports whether keepone may leave the VM down for the number of its restarts.
func (c *cloud) hasReachedLimit(g *simVM) bool {
	g.restarts = slices.DeleteFunc(g.restarts, func(at time.Duration) bool { return c.w.now-at > restartWindow })
	return len(g.restarts) >= maxRestarts
}

// hasCrashedUnseen reports whether keepone can't have read the crash of a VM, because only its own programs on that machine can.
func (c *cloud) hasCrashedUnseen(g *simVM) bool {
	if !g.hasCrashed || slices.Contains(opennebula.CrashedOf(c.w.raft.newest(), service(0)).DownVMs(), g.ID) {
		return false
	}
	n := c.hostOf(g).n
	isReadable := c.reaches(n) && (n.outside || n.prompt())
	isNoticedByOpenNebula := g.State == oned.StatePoweroff
	return !isReadable && (n.power || isNoticedByOpenNebula)
}

func (h *cloudHost) logCrash(g *simVM, at time.Time) {
	if h.crashes == nil {
		h.crashes = map[int]libvirt.Crash{}
	}
	h.crashes[g.ID] = libvirt.Crash{VM: g.ID, At: at.UTC(), Since: libvirt.StillDown}
}

// logChange enters a start or an orderly end of the VM's process after a crash.
func (h *cloudHost) logChange(g *simVM, isStart bool) {
	crash, has := h.crashes[g.ID]
	if !has {
		return
	}
	if isStart && crash.Since == libvirt.StillDown {
		crash.Since = libvirt.Started
	} else {
		crash.Since = libvirt.Ended
	}
	h.crashes[g.ID] = crash
}

func (h *cloudHost) listCrashes() []libvirt.Crash {
	var all []libvirt.Crash
	for _, vm := range slices.Sorted(maps.Keys(h.crashes)) {
		all = append(all, h.crashes[vm])
	}
	return all
}

func (h *cloudHost) hasCrash() bool {
	return slices.ContainsFunc(h.listCrashes(), func(c libvirt.Crash) bool { return c.Since == libvirt.StillDown })
}

// crashList returns the output of libvirt.Host.Crashes.
func (h *cloudHost) crashList() string {
	text, _ := json.Marshal(h.listCrashes()) // the values can be encoded
	return "keepone-crashes " + string(text) + "\nkeepone-end\n"
}

const crashEpisodes = 3

// drawCrash draws an episode in which a VM crashes or fails to start. Other things happen to it, its host or the front-end at
// about the same time.
func drawCrash(rng *rand.Rand, shape Shape) Episode {
	name, next := drawMachine(rng, shape)
	first := drawOn(rng, shape, name, "vm-crashes", "vm-crashes", "vm-crashes", "vm-shuts-down", "vm-network-missing", "starts-stall")
	first.At = 5*time.Second + first.At/10
	first.For *= 4
	e := Episode{Calm: 20 * time.Minute, Acts: []Act{first}}
	for range rng.IntN(4) {
		var a Act
		switch rng.IntN(4) {
		case 0:
			a = drawOn(rng, shape, "holder", "power-cut", "ask-switchover", "daemon-down", "ask-maintenance")
		case 1:
			a = drawOn(rng, shape, []string{name, next}[rng.IntN(2)], "power-cut", "reboot", "libvirt-hangs", "vm-network-missing", "starts-stall")
		default:
			a = drawOn(rng, shape, name, "vm-crashes", "vm-shuts-down", "vm-backup", "vm-migrates", "vm-locked", "vm-broken", "vm-terminates")
		}
		a.At = first.At - 2*time.Second + a.At/2
		e.Acts = append(e.Acts, a)
	}
	slices.SortStableFunc(e.Acts, func(a, b Act) int { return cmp.Compare(a.At, b.At) })
	return e
}
