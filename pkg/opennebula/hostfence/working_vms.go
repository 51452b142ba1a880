package hostfence

import (
	"cmp"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// workingVMsForgotten is longer than the pause between two attempts to fence a machine.
const workingVMsForgotten = 2 * time.Minute

// workingVMs remembers the silent machines whose VMs have shown work. Their VMs get guests_after as well when they stop, because
// a probe can be lost, and a client needs some seconds to watch its image again after any disturbance of Ceph (I10).
type workingVMs struct {
	mu       sync.Mutex
	machines map[core.NodeName]vmResponses
}

type vmResponses struct {
	checkedAt    time.Time
	missingSince time.Time // zero if the last check has found a response, or has failed
}

// note records the result of a check, and returns it with WorkedRecently.
func (w *workingVMs) note(machine core.NodeName, impact core.Impact, patience time.Duration, now time.Time) core.Impact {
	w.mu.Lock()
	defer w.mu.Unlock()
	last, isKnown := w.machines[machine]
	haveWorked := isKnown && now.Sub(last.checkedAt) < workingVMsForgotten
	if !impact.ShowsWork() && !haveWorked {
		return impact
	}
	next := vmResponses{checkedAt: now}
	if !impact.ShowsWork() && impact.Failure == "" {
		next.missingSince = cmp.Or(last.missingSince, now)
		impact.WorkedRecently = now.Sub(next.missingSince) < patience
	}
	if w.machines == nil {
		w.machines = map[core.NodeName]vmResponses{}
	}
	w.machines[machine] = next
	return impact
}
