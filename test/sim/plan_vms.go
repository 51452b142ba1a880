package sim

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// vmThemes draw faults that matter for VMs, and that a seed would seldom draw together.
var vmThemes = []func(*rand.Rand, Shape) []Act{
	drawLossDuringOperation, drawLossDuringOperation, drawLossAfterArrival, drawLossAfterRollback, drawSlowDevice, drawLyingDevice,
}

// drawMachine draws a machine that has VMs. It returns its name, and that of the next machine.
func drawMachine(rng *rand.Rand, shape Shape) (name, next string) {
	if shape.Hosts > 0 && rng.IntN(3) == 0 {
		return fmt.Sprintf("h%d", shape.Hosts), "n1"
	}
	at := 1 + rng.IntN(shape.Nodes-1)
	return fmt.Sprintf("n%d", at), fmt.Sprintf("n%d", at+1)
}

// drawOn draws one of some commands for a machine.
func drawOn(rng *rand.Rand, shape Shape, where string, names ...string) Act {
	a := drawAct(rng, shape, commandOf(names[rng.IntN(len(names))]))
	a.Where = where
	return a
}

// drawLossDuringOperation draws an operation on a VM, and a loss of power on its machine or the next one during it.
func drawLossDuringOperation(rng *rand.Rand, shape Shape) []Act {
	name, next := drawMachine(rng, shape)
	operation := drawOn(rng, shape, name, "vm-restarts", "vm-backup", "vm-migrates", "vm-locked", "vm-locked", "vm-terminates", "vm-broken")
	lost := drawOn(rng, shape, name, "power-cut", "reboot")
	operation.At /= 10 // before the episode's other faults have stopped the front-end
	lost.At = operation.At + lost.At/5
	if operation.Command == "vm-migrates" && rng.IntN(2) == 0 {
		lost.Where = next
	}
	acts := []Act{operation, lost}
	if rng.IntN(3) == 0 {
		other := drawOn(rng, shape, []string{name, next}[rng.IntN(2)], "libvirt-hangs", "ask-reconcile")
		other.At += lost.At
		acts = append(acts, other)
	}
	return acts
}

// drawLossAfterArrival draws a migration whose source dies just after the VM has arrived. The target may not say
// what it runs.
func drawLossAfterArrival(rng *rand.Rand, shape Shape) []Act {
	name, next := drawMachine(rng, shape)
	migration := drawOn(rng, shape, name, "vm-migrates")
	lost := drawOn(rng, shape, name, "power-cut", "reboot")
	migration.At /= 10
	lost.At = migration.At + slowOperation + migrationEnd/2
	silent := drawOn(rng, shape, next, "libvirt-hangs", "daemon-down", "vm-backup")
	silent.At = lost.At
	return []Act{migration, lost, silent}
}

// drawLossAfterRollback draws a VM that is deleted, gives its disks away or migrates, a rollback of the database to before that, and a loss
// of the host that the database lists then.
func drawLossAfterRollback(rng *rand.Rand, shape Shape) []Act {
	name, _ := drawMachine(rng, shape)
	snapshot := drawOn(rng, shape, name, "ask-snapshot")
	change := drawOn(rng, shape, name, "vm-terminates", "vm-gives-disks", "vm-migrates")
	rollback := drawOn(rng, shape, name, "ask-rollback")
	lost := drawOn(rng, shape, name, "power-cut", "reboot")
	snapshot.At += strikes // after the other faults of the episode
	change.At = snapshot.At + time.Second
	rollback.At = change.At + 2*slowOperation
	lost.At = rollback.At + 4*lost.At
	for _, a := range []*Act{&snapshot, &rollback} {
		a.Much = shape.Services * (1 + a.Much/(2*shape.Services)) // that names service one
	}
	return []Act{snapshot, change, rollback, lost}
}

// drawSlowDevice draws the loss of a machine whose fence devices are slow for the whole episode.
func drawSlowDevice(rng *rand.Rand, shape Shape) []Act {
	name, _ := drawMachine(rng, shape)
	slow := drawOn(rng, shape, name, "bmc-slow")
	if shape.Devices == onlyOutlets {
		slow.Command = "outlets-slow"
	}
	slow.For = 0
	lost := drawOn(rng, shape, name, "power-cut")
	lost.At += slow.At
	return []Act{slow, lost}
}

// drawLyingDevice draws a machine that is silent while its fence device lies, and once more after the lie.
func drawLyingDevice(rng *rand.Rand, shape Shape) []Act {
	name, _ := drawMachine(rng, shape)
	lie := drawOn(rng, shape, name, "bmc-lies")
	if shape.Devices == onlyOutlets {
		lie.Command = "outlets-lie"
	}
	silence := drawOn(rng, shape, name, "pause")
	silence.At, silence.For = lie.At+silence.At/10, silence.For/4
	again := drawOn(rng, shape, name, "pause")
	again.At += lie.At + lie.For + readingLasts
	slow := drawOn(rng, shape, name, "bmc-slow", "bmc-dead")
	slow.At = again.At
	return []Act{lie, silence, again, slow}
}

const lastingLossEpisodes = 2

// besideLastingLoss are faults that must not keep the VMs of another machine down.
var besideLastingLoss = []string{"bmc-dead", "bmc-password", "libvirt-hangs", "vm-network-missing", "disk-full", "link-down", "clock-set-back"}

// drawLastingLoss draws a machine that falls silent and is not repaired before its VMs have moved. Another machine may have been
// faulty for a while.
func drawLastingLoss(rng *rand.Rand, shape Shape) Episode {
	const lostAt = 20 * time.Second
	machines := shuffledMachines(rng, shape)
	losses := [][]string{{"pause"}, {"pause"}, {"isolate", "unplug"}, {"pull-plug"}, {"unreachable"}}
	var acts []Act
	if rng.IntN(3) > 0 {
		other := drawOn(rng, shape, machines[1], besideLastingLoss...)
		other.At, other.For = 0, 0
		acts = append(acts, other)
	}
	acts = append(acts, together(machines[0], lostAt, 0, losses[rng.IntN(len(losses))])...)
	return Episode{Calm: 2 * time.Hour, Acts: acts}
}
