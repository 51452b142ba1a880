package sim

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

const predictionEpisodes = 2

// weaknesses are lasting faults and changes that keepone can know of, and that may decide whether the next loss is survived.
var weaknesses = []string{
	"bmc-dead", "bmc-dead", "bmc-password", "power-cut", "power-cut", "daemon-down", "disk-full", "link-down",
	"member-change", "member-change", "ask-drain", "policy-change", "nodes-change",
}

// pacemakerWeaknesses are more of those.
var pacemakerWeaknesses = []string{"op-standby", "op-move", "op-unmanage", "op-maintenance-mode", "controller-stopped", "cluster-stop", "cluster-stop"}

// drawPrediction draws up to two weaknesses, and the loss of a machine once keepone has had time to notice them.
func drawPrediction(rng *rand.Rand, shape Shape) Episode {
	e := Episode{Calm: 10 * time.Minute}
	lost := drawAct(rng, shape, predictionCommands[rng.IntN(len(predictionCommands))])
	lost.At, lost.For = time.Second, 0
	if shape.Hosts > 0 && rng.IntN(3) == 0 {
		lost.Where = fmt.Sprintf("h%d", 1+rng.IntN(shape.Hosts))
	}
	if shape.Guests > 0 && rng.IntN(4) == 0 {
		e.Acts = append(e.Acts, Act{Command: []string{"vm-never-writes", "vm-writes-elsewhere"}[rng.IntN(2)], Where: lost.Where, Much: 1})
	}
	if shape.Guests > 0 && rng.IntN(8) == 0 { // nothing protects that VM, and a drain must not hide that
		other := drawAct(rng, shape, commandOf("ask-drain"))
		other.At, other.For = 0, 0
		e.Acts = append(e.Acts, other, Act{Command: "vm-writes-elsewhere", Where: lost.Where, Much: 1}, Act{Command: "bmc-dead", Where: lost.Where, Much: 1})
		lost.At = deviceNoticeTime
		e.Acts = append(e.Acts, lost)
		return e
	}
	possible := weaknesses
	if shape.Manager == core.ManagerPacemaker {
		possible = slices.Concat(weaknesses, pacemakerWeaknesses)
	}
	for range rng.IntN(3) {
		a := drawAct(rng, shape, commandOf(possible[rng.IntN(len(possible))]))
		a.At, a.For = 0, 0
		e.Acts = append(e.Acts, a)
		if a.Command == "member-change" { // neither the leader nor the holder can be removed, so it tries a second node
			a.At, a.Much = 2*time.Second, a.Much%100+1
			e.Acts = append(e.Acts, a)
			lost.Where = "leader" // of two members, only the leader votes
		}
		lost.At = max(lost.At, noticeTime)
		if a.Command == "bmc-dead" || a.Command == "outlet-dead" {
			lost.At = deviceNoticeTime
		}
	}
	e.Acts = append(e.Acts, lost)
	slices.SortStableFunc(e.Acts, func(a, b Act) int { return cmp.Compare(a.At, b.At) })
	return e
}
