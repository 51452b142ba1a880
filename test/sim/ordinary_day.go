package sim

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// On an ordinary day no machine fails. Each disturbance stays within the table in docs/explanation/fencing.md, so keepone must not power
// off, cut off or destroy anything (I10).

const (
	ordinaryEpisodes = 5
	// vmsStopTake is how long libvirt needs to shut the VMs of a machine down.
	vmsStopTake = 20 * time.Second
)

func isOrdinarySeed(seed uint64) bool { return seed%13 == 12 }

// drawOrdinaryDay returns the plan of such a seed. The cluster has the default settings.
func drawOrdinaryDay(rng *rand.Rand, seed uint64) Plan {
	p := Plan{Shape: Shape{
		Seed: seed, NoFailure: true, Nodes: 3 + rng.IntN(3), Hosts: rng.IntN(4), Guests: 2, Services: 1,
		Policy: "default", Manager: core.ManagerKeepone, Converged: rng.IntN(2) == 0, Watchdog: rng.IntN(3) == 0,
	}}
	if seed%3 == 2 {
		p.Shape.Manager = core.ManagerPacemaker
		p.Shape.SpareVMs = true
		p.Shape.One = seed%2 == 0
	}
	disturbances := []func(*rand.Rand, []string) []Act{drawBlockedPort, drawSwitchReboot, drawSwitchReboot, drawManagementLoss, drawOrderlyReboot}
	for range ordinaryEpisodes {
		acts := disturbances[rng.IntN(len(disturbances))](rng, shuffledMachines(rng, p.Shape))
		for range rng.IntN(3) {
			other := drawAct(rng, p.Shape, commandOf(besideDisturbance[rng.IntN(len(besideDisturbance))]))
			other.At = drawBetween(rng, 0, acts[0].For)
			acts = append(acts, other)
		}
		slices.SortStableFunc(acts, func(a, b Act) int { return cmp.Compare(a.At, b.At) })
		p.Episodes = append(p.Episodes, Episode{Calm: drawBetween(rng, 10*time.Minute, time.Hour), Acts: acts})
	}
	return p
}

// besideDisturbance are the commands that may happen during a disturbance.
var besideDisturbance = []string{"leader-change", "ask-switchover", "crash", "daemon-hangs", "ceph-away", "ceph-slow", "bmc-dead", "clock-jump"}

func drawBetween(rng *rand.Rand, least, most time.Duration) time.Duration {
	return (least + time.Duration(rng.Int64N(int64(most-least)))).Truncate(time.Millisecond)
}

func shuffledMachines(rng *rand.Rand, shape Shape) []string {
	var names []string
	for i := range shape.Nodes {
		names = append(names, fmt.Sprintf("n%d", i+1))
	}
	for i := range shape.Hosts {
		names = append(names, fmt.Sprintf("h%d", i+1))
	}
	rng.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return names
}

// together returns several commands for the same machine and time.
func together(machine string, at, lasts time.Duration, commands []string) []Act {
	var acts []Act
	for _, command := range commands {
		acts = append(acts, Act{At: at, For: lasts, Command: command, Where: machine, Much: 50})
	}
	return acts
}

// portFaults block the port of a machine, with and without its BMC.
var portFaults = [][]string{{"unreachable"}, {"isolate", "unplug"}}

func drawBlockedPort(rng *rand.Rand, machines []string) []Act {
	return together(machines[0], 0, drawBetween(rng, 2*time.Second, 55*time.Second), portFaults[rng.IntN(2)])
}

// drawSwitchReboot draws a switch with two or more machines, whose ports close and open at different times.
func drawSwitchReboot(rng *rand.Rand, machines []string) []Act {
	var acts []Act
	away, fault := drawBetween(rng, 10*time.Second, 3*time.Minute), portFaults[rng.IntN(2)]
	for _, machine := range machines[:2+rng.IntN(len(machines)-1)] {
		acts = append(acts, together(machine, drawBetween(rng, 0, 5*time.Second), away+drawBetween(rng, 0, 90*time.Second), fault)...)
	}
	return acts
}

func drawManagementLoss(rng *rand.Rand, machines []string) []Act {
	faults := [][]string{{"reaches-only-ceph"}, {"cut-off", "unplug"}}
	return together(machines[0], 0, drawBetween(rng, time.Minute, 4*time.Minute), faults[rng.IntN(2)])
}

func drawOrderlyReboot(rng *rand.Rand, machines []string) []Act {
	return together(machines[0], 0, drawBetween(rng, 2*time.Minute, 7*time.Minute), []string{"orderly-reboot"})
}

var ordinaryCommands = []command{{name: "orderly-reboot", begin: orderlyReboot}}

// orderlyReboot is `reboot` on a machine. Its self-test lasts until the end of the fault.
func orderlyReboot(w *World, n *node, _ Act) func() {
	if !n.alive() || n.leaving {
		return w.noEffect()
	}
	n.leaving = true
	if !n.outside {
		w.commit(n, func(s core.State) core.Command {
			announcement, _ := status.ShutdownTable.Put(&s, string(n.name), struct{}{}) // an empty value can be encoded
			return announcement
		})
		n.shells.run(n.stopServices)
	}
	w.on(n, vmsStopTake, func() {
		n.cut()
		n.isInSelfTest = true
	})
	return func() {
		if n.isInSelfTest {
			n.isInSelfTest = false
			n.boot()
		}
	}
}

// doesNoHarm is called for everything that keepone does to a machine or a VM, and that can't be undone.
func (c *checks) doesNoHarm(format string, args ...any) {
	if c.w.shape.NoFailure {
		c.breaks("I10: no machine has failed, and "+format, args...)
	}
}
