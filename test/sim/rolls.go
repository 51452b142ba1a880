package sim

import (
	"math/rand/v2"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/plan"
)

// rollCommands need a cluster with `plans` and `guests`.
var rollCommands = []command{
	{name: "ask-roll-unmovable", begin: operates(plan.MethodRoll, plan.StartRoll{
		Reboot: true, Unmovable: plan.UnmovableStop, CommandLimit: time.Minute, WaitLimit: time.Minute,
	})},
}

// withUnmovableVMs returns the first act of a plan. It turns half of the rolls of a cluster with VMs into one that finds VMs
// which can't migrate.
func withUnmovableVMs(shape Shape, first Act) []Act {
	rng := rand.New(rand.NewPCG(shape.Seed, uint64(first.At))) // its own, so that the other draws of a seed stay the same
	if shape.Guests == 0 || !strings.HasPrefix(first.Command, "ask-roll") || rng.IntN(2) == 0 {
		return []Act{first}
	}
	const lockAdmin = 2 // see vmLocked. This lock forbids a migration, and allows a shutdown
	var acts []Act
	for range 2 {
		name, _ := drawMachine(rng, shape)
		lock := drawOn(rng, shape, name, "vm-locked")
		lock.At, lock.Much = first.At, lockAdmin
		acts = append(acts, lock)
	}
	first.Command = "ask-roll-unmovable"
	return append(acts, first)
}
