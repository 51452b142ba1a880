package hostfence

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
)

// checksForgotten is longer than the pause between two attempts to fence a machine.
const checksForgotten = 2 * time.Minute

// vmCheck is one check of the VMs of a silent machine.
type vmCheck struct {
	machine  core.NodeName
	at       time.Time
	silent   time.Duration // 0 if this node can't tell
	patience time.Duration // guests_after
}

// checkOf returns the check that has just finished.
func (s *Server) checkOf(ctx context.Context, state *core.State, service core.ServiceName, machine core.NodeName) vmCheck {
	seen, _ := hoststate.Of(state, s.OwnView(*state), machine, s.Cluster.Now())
	return vmCheck{machine: machine, at: clock.Now(ctx), silent: seen.Silent, patience: state.GuestsAfter(service)}
}

// follows reports whether an earlier check belongs to the same silence, and is recent.
func (c vmCheck) follows(earlier time.Time) bool {
	age := c.at.Sub(earlier)
	wasHeardSince := c.silent > 0 && c.silent < age
	return age < checksForgotten && !wasHeardSince
}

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
func (w *workingVMs) note(check vmCheck, impact core.Impact) core.Impact {
	w.mu.Lock()
	defer w.mu.Unlock()
	last, isKnown := w.machines[check.machine]
	haveWorked := isKnown && check.follows(last.checkedAt)
	if !impact.ShowsWork() && !haveWorked {
		return impact
	}
	next := vmResponses{checkedAt: check.at}
	if !impact.ShowsWork() && impact.Failure == "" {
		next.missingSince = cmp.Or(last.missingSince, check.at)
		impact.WorkedRecently = check.at.Sub(next.missingSince) < check.patience
	}
	if w.machines == nil {
		w.machines = map[core.NodeName]vmResponses{}
	}
	w.machines[check.machine] = next
	return impact
}
