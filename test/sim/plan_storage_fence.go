package sim

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// storageFenceEpisodes is the number of further episodes in a seed with VMs.
const storageFenceEpisodes = 2

var (
	// beforeStorageFence are commands for the machine that is about to be lost.
	beforeStorageFence = []string{
		"vm-restarts", "vm-restarts", "vm-migrates", "vm-backup", "vm-locked", "vm-terminates", "vm-never-writes", "vm-writes-elsewhere",
	}
	// duringStorageFence are commands for any machine, while the fence is added or removed.
	duringStorageFence = []string{
		"power-cut", "reboot", "pause", "suspend", "crash", "daemon-hangs", "pull-plug", "unreachable", "reboot-storm",
		"leader-change", "member-change", "ask-failover", "ask-switchover", "ask-maintenance", "ask-rollback", "ask-drain", "ask-confirm",
		"ask-reconcile", "ceph-away", "ceph-slow", "mons-stall", "osdmaps-late", "unblock-refused", "blocklist-cleared", "libvirt-hangs",
	}
)

// drawStorageFence draws the loss of a machine together with its fence devices, and faults that disturb what follows.
func drawStorageFence(rng *rand.Rand, shape Shape) Episode {
	name, _ := drawMachine(rng, shape)
	lost := drawOn(rng, shape, name, "pull-plug", "pull-plug", "unreachable", "unreachable", "pause", "pause", "reaches-only-ceph")
	lost.At = slowOperation
	checksBegin := cmp.Or(time.Duration(shape.GuestsAfter)*time.Second, core.DefaultGuestsAfter) - 5*time.Second
	lost.For = checksBegin + time.Duration(1+rng.IntN(3))*lost.For
	acts := []Act{lost}
	for _, device := range []string{"bmc-dead", "outlet-dead"} {
		dead := lost
		dead.Command = device
		acts = append(acts, dead)
	}
	for range rng.IntN(3) {
		a := drawOn(rng, shape, name, beforeStorageFence...)
		a.At /= 4
		acts = append(acts, a)
	}
	fenceBegins, releaseBegins := lost.At+checksBegin, lost.At+lost.For-2*time.Second
	for range rng.IntN(4) {
		a := drawAct(rng, shape, commandOf(duringStorageFence[rng.IntN(len(duringStorageFence))]))
		if name[0] == 'n' && rng.IntN(3) == 0 {
			a.Where = name
		}
		a.At += []time.Duration{fenceBegins, releaseBegins}[rng.IntN(2)]
		a.For *= time.Duration(1 + rng.IntN(2))
		acts = append(acts, a)
	}
	if shape.Plans && rng.IntN(2) == 0 {
		begins := []time.Duration{0, fenceBegins, releaseBegins}[rng.IntN(3)]
		for _, a := range drawPlan(rng, shape) {
			a.At += begins
			acts = append(acts, a)
		}
	}
	slices.SortStableFunc(acts, func(a, b Act) int { return cmp.Compare(a.At, b.At) })
	return Episode{Calm: time.Duration(300+rng.IntN(1800)) * time.Second, Acts: acts}
}
