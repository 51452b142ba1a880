package sim

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// This file has machines whose hardware is broken. They get power, and never finish their self-test.

// bootPatience is how long a machine that was powered on may be left to boot: five minutes from when its BMC was next read.
const bootPatience = 5*time.Minute + deviceCheckEvery*3/2

var bootCommands = []command{{name: "boot-fails", begin: func(_ *World, n *node, _ Act) func() {
	n.failsToBoot = true
	return func() {
		n.failsToBoot = false
		if n.isInSelfTest {
			n.isInSelfTest = false
			n.boot()
		}
	}
}}}

// hangInSelfTest is the boot of a machine that fails to boot.
func (n *node) hangInSelfTest() {
	if n.isInSelfTest {
		return
	}
	n.w.say("%s hangs in its self-test", n.name)
	n.isInSelfTest, n.selfTestSince = true, n.w.now
	n.pdu.off = [2]bool{}
}

// hasVMsOnBrokenMachine reports whether OpenNebula lists an active VM on a lost machine that would fail to boot. An episode
// lasts until those VMs have moved, because the repair would hide that they were down for good.
func (w *World) hasVMsOnBrokenMachine() bool {
	return w.cloud != nil && slices.ContainsFunc(w.cloud.vms, func(g *simVM) bool {
		n := w.cloud.hostOf(g).n
		return g.State == oned.StateActive && n.failsToBoot && !n.alive()
	})
}

// drawFailedBoot draws a machine that hangs, and fails to boot after keepone has powered it off and on. libvirt on the other
// machines is busy at the time of the power-off, so that the power-on may come before the VMs have moved.
func drawFailedBoot(rng *rand.Rand, shape Shape) Episode {
	const (
		hangsAt = time.Second
		lasts   = 12 * time.Minute
	)
	name, _ := drawMachine(rng, shape)
	fenceAt := hangsAt + cmp.Or(time.Duration(shape.GuestsAfter)*time.Second, core.DefaultGuestsAfter)
	acts := []Act{
		{Command: "boot-fails", Where: name, For: lasts, Much: 1},
		{Command: "pause", Where: name, At: hangsAt, For: lasts, Much: 1},
		{Command: "bmc-lags", Where: name, At: fenceAt - 5*time.Second, For: 20 * time.Second, Much: 100},
	}
	busyAt := fenceAt + time.Duration(2000+rng.IntN(3000))*time.Millisecond
	busyFor := time.Duration(15+rng.IntN(25)) * time.Second
	for i := range shape.Nodes + shape.Hosts {
		other := fmt.Sprintf("n%d", i+1)
		if i >= shape.Nodes {
			other = fmt.Sprintf("h%d", i-shape.Nodes+1)
		}
		if other != name {
			acts = append(acts, Act{Command: "libvirt-hangs", Where: other, At: busyAt, For: busyFor, Much: 1})
		}
	}
	return Episode{Calm: 10 * time.Minute, Acts: acts}
}
