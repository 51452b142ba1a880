package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

const (
	episodes = 10
	strikes  = 12 * time.Second // faults begin within this time
)

// Draw returns the plan of a seed.
func Draw(seed uint64) Plan {
	rng := rand.New(rand.NewPCG(seed, 1))
	if isOrdinarySeed(seed) {
		return drawOrdinaryDay(rng, seed)
	}
	sizes := []int{3, 3, 3, 3, 3, 4, 5, 5, 7, 9, 15}
	names := []string{"default", "default", "default", "bmc-only", "storage", "both"}
	shape := Shape{
		Seed: seed, Nodes: sizes[rng.IntN(len(sizes))], Services: 1 + rng.IntN(5)/3,
		Policy: names[rng.IntN(len(names))], Converged: rng.IntN(3) == 0,
	}
	shape.Witness, shape.Watchdog = rng.IntN(6) == 0, seed%4 == 1
	if seed%8 == 1 {
		shape.Policy = "strict"
	}
	if shape.Manager = core.ManagerKeepone; seed%3 == 2 {
		shape.Manager, shape.One, shape.OwnRing = core.ManagerPacemaker, rng.IntN(2) == 0, rng.IntN(2) == 0
		shape.SpareVMs = seed%4 != 1
	}
	if seed%5 == 3 && seed%4 != 1 {
		shape.Hosts = 1 + int(seed%4)
	}
	if (seed%5 == 0 && seed%4 != 1) || seed%12 == 10 {
		shape.Guests, shape.Hosts = 2, int(seed%3)
	}
	if shape.Hosts+shape.Guests > 0 && seed%11 > 2 {
		shape.GuestsAfter = 15 // most faults of a seed are over before the default
	}
	shape.Mirrored = shape.Guests > 0 && seed%7 < 2
	shape.Plans = seed%6 == 4 || seed%12 == 11 // without and with Pacemaker
	shape.PowerOn = seed%11 < 4 && seed%4 != 1
	shape.WakeOnLAN = seed%18 == 4
	if shape.Guests > 0 && shape.Plans {
		shape.Nodes = min(shape.Nodes, 5) // a roll of more nodes with VMs takes long, and shows nothing new
	}
	switch seed % 7 {
	case 3:
		shape.Devices = bmcAndOutlets
	case 6:
		shape.Devices = onlyOutlets
	}
	shape.HostsOnUPS = seed%24 == 10 && shape.Devices != onlyOutlets
	if shape.LUN = seed%12 == 7; shape.LUN {
		shape.Converged = false
	}
	if seed%36 == 19 { // a third of those with LUNs
		shape.NoAbort, shape.Policy = true, "bmc-only"
	}
	p := Plan{Shape: shape}
	for range episodes {
		p.Episodes = append(p.Episodes, drawEpisode(rng, shape))
	}
	if shape.Guests > 0 {
		for range storageFenceEpisodes {
			p.Episodes = append(p.Episodes, drawStorageFence(rng, shape))
		}
	}
	for range predictionEpisodes {
		p.Episodes = append(p.Episodes, drawPrediction(rng, shape))
	}
	if shape.Guests > 0 {
		for range crashEpisodes {
			p.Episodes = append(p.Episodes, drawCrash(rng, shape))
		}
		p.Episodes = append(p.Episodes, drawPrediction(rng, shape)) // for VMs that may be near their limit of restarts
		drawUsers(seed, p.Episodes)
		for range lastingLossEpisodes {
			p.Episodes = append(p.Episodes, drawLastingLoss(rng, shape))
		}
		// These come first, while each machine still has VMs, and none has been powered off.
		p.Episodes = slices.Insert(p.Episodes, 0, drawReaction(rng, shape))
	}
	if shape.Guests > 0 && shape.PowerOn && shape.Manager == core.ManagerKeepone {
		p.Episodes = slices.Insert(p.Episodes, 0, drawFailedBoot(rng, shape))
	}
	return p
}

// themes are faults that are worse together, and that a seed would seldom draw together. They begin
// before a holder is lost, and outlast it.
var themes = [][]string{
	{"osdmaps-late", "ceph-slow"},
	{"osdmaps-late", "ceph-slow", "bmc-lies"},
	{"osdmaps-late", "bmc-lies", "cut-off"},
	{"bmc-dead", "ceph-slow"},
	{"bmc-answer-lost", "bmc-lags"},
	{"watcher-lingers", "mons-stall"},
	{"ask-maintenance", "cut-off"},
	{"ask-maintenance", "cut-off", "bmc-lies"},
}

func drawTheme(rng *rand.Rand, shape Shape) (acts []Act) {
	for _, name := range themes[rng.IntN(len(themes))] {
		a := drawAct(rng, shape, commandOf(name))
		a.At, a.For, a.Where, a.Much = a.At/20, 30*time.Second, "holder", 50+a.Much/2
		acts = append(acts, a)
	}
	return acts
}

func drawEpisode(rng *rand.Rand, shape Shape) Episode {
	e := Episode{Calm: time.Duration(300+rng.IntN(1800)) * time.Second}
	count := []int{0, 0, 0, 1, 1, 2, 3, 5}[rng.IntN(8)]
	for range count {
		e.Acts = append(e.Acts, drawAct(rng, shape, drawn[rng.IntN(len(drawn))]))
	}
	if count == 0 && rng.IntN(3) == 0 {
		e.Acts = append(e.Acts, drawAct(rng, shape, drawn[rng.IntN(len(drawn))])) // each command alone, too
	} else {
		lost := drawAct(rng, shape, commandOf(losing[rng.IntN(len(losing))]))
		lost.Where = "holder"
		e.Acts = append(e.Acts, lost)
		if rng.IntN(4) == 0 {
			e.Acts = append(e.Acts, drawTheme(rng, shape)...)
		}
	}
	if shape.Manager == core.ManagerPacemaker && rng.IntN(3) > 0 {
		for range 1 + rng.IntN(2) {
			a := drawAct(rng, shape, pacemakerCommands[rng.IntN(len(pacemakerCommands))])
			if rng.IntN(3) == 0 {
				a = drawAct(rng, shape, commandOf(pacemakerLosing[rng.IntN(len(pacemakerLosing))]))
				a.Where = []string{"holder", "dc"}[rng.IntN(2)]
			}
			e.Acts = append(e.Acts, a)
		}
	}
	if shape.Watchdog && rng.IntN(2) == 0 {
		a := drawAct(rng, shape, commandOf("guard-hangs"))
		a.For *= 2
		e.Acts = append(e.Acts, a)
	}
	if shape.Hosts > 0 && rng.IntN(2) == 0 {
		e.Acts = append(e.Acts, drawHostFence(rng, shape)...)
	}
	if shape.Guests > 0 && rng.IntN(4) > 0 {
		e.Acts = append(e.Acts, vmThemes[rng.IntN(len(vmThemes))](rng, shape)...)
	}
	if shape.Devices != onlyBMC && rng.IntN(3) == 0 {
		e.Acts = append(e.Acts, drawAct(rng, shape, outletCommands[rng.IntN(len(outletCommands))]))
	}
	if shape.LUN {
		for range rng.IntN(3) {
			e.Acts = append(e.Acts, drawAct(rng, shape, pathCommands[rng.IntN(len(pathCommands))]))
		}
	}
	if shape.Plans && rng.IntN(2) == 0 {
		e.Acts = append(e.Acts, drawPlan(rng, shape)...)
	}
	if len(e.Acts) == 1 && e.Acts[0].Command == "power-cut" {
		e.Acts[0].Command = "predicted-power-cut"
	}
	slices.SortFunc(e.Acts, func(a, b Act) int { return int(a.At - b.At) })
	return e
}

// drawHostFence draws a KVM host whose monitoring fails. Two thirds of them are lost.
func drawHostFence(rng *rand.Rand, shape Shape) []Act {
	asks := drawAct(rng, shape, commandOf("ask-host-fence"))
	asks.Where = fmt.Sprintf("h%d", 1+rng.IntN(shape.Hosts))
	how := []string{"pause", "power-cut", ""}[rng.IntN(3)]
	if how == "" {
		return []Act{asks}
	}
	lost := drawAct(rng, shape, commandOf(how))
	lost.Where, lost.At, lost.For = asks.Where, asks.At/2, 0
	return []Act{lost, asks}
}

func drawAct(rng *rand.Rand, shape Shape, k command) Act {
	a := Act{
		At: time.Duration(rng.Int64N(int64(strikes))).Truncate(time.Millisecond), Command: k.name, Much: 1 + rng.IntN(100),
		For: time.Duration(200+rng.IntN(20000)) * time.Millisecond,
	}
	switch rng.IntN(4) {
	case 0, 1:
		a.Where = "holder"
	case 2:
		a.Where = "leader"
	default:
		a.Where = fmt.Sprintf("n%d", 1+rng.IntN(shape.Nodes))
	}
	return a
}
