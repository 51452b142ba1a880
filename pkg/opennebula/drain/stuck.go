package drain

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
)

// This file decides which VMs of a drain are stuck, and why.

// continueWithin is how soon a request must follow the last one to continue its evacuation. A roll sends one after
// the other, and each lasts for some seconds.
const continueWithin = time.Minute

// schedulerRounds is more than two rounds of the scheduler of OpenNebula 6, which sends one VM to each host in a round.
const schedulerRounds = 35 * time.Second

// evacuationRecord is what has happened in an evacuation so far.
type evacuationRecord struct {
	progress  time.Time // when a VM moved last, or the start of the evacuation
	hasMoved  bool      // some VM has
	live      map[int]liveState
	targets   map[int]restart.LiveTarget // of the VMs whose move is not recorded yet; empty if the scheduler chooses
	blocked   map[int]string             // why a VM's group allows no other host
	planned   map[int]time.Time          // when a host was last searched for a VM
	asked     map[int]time.Time          // when the scheduler was asked to move a VM
	migrating map[int]time.Time          // since when a VM is being migrated
	// oldMessage is the message that a VM had at the start of the evacuation. OpenNebula keeps a VM's last error until
	// a user removes it. Each new message differs, because it begins with its time.
	oldMessage map[int]string
	paused     time.Time // when its last request finished
	isOfPlan   bool      // that request was made during a roll or a power plan
}

type evacuationKey struct {
	service core.ServiceName
	node    core.NodeName
}

// evacuationRecords keeps the records between requests. The zero value is ready for use.
type evacuationRecords struct {
	mu      sync.Mutex
	paused  map[evacuationKey]*evacuationRecord
	running map[evacuationKey]int // number of requests
}

// idleFor returns the time since the last request for an evacuation has finished, or 0 during one. The finished requests
// of a plan don't count, because the plan itself shows for how long it needs the node empty.
func (r *evacuationRecords) idleFor(key evacuationKey, now time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.running[key] > 0:
		return 0
	case r.paused[key] == nil, r.paused[key].isOfPlan:
		return clock.Ever
	}
	return now.Sub(r.paused[key].paused)
}

// take returns the record of the evacuation that a request continues, or a new one. Concurrent requests never share one.
func (r *evacuationRecords) take(key evacuationKey, now time.Time) *evacuationRecord {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.running == nil {
		r.running = map[evacuationKey]int{}
	}
	r.running[key]++
	record := r.paused[key]
	delete(r.paused, key)
	if record != nil && now.Sub(record.paused) < continueWithin {
		return record
	}
	return &evacuationRecord{
		progress: now, live: map[int]liveState{}, planned: map[int]time.Time{}, asked: map[int]time.Time{},
		migrating: map[int]time.Time{}, oldMessage: map[int]string{},
		targets: map[int]restart.LiveTarget{}, blocked: map[int]string{},
	}
}

// keep stores a record for the next request.
func (r *evacuationRecords) keep(key evacuationKey, record *evacuationRecord, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running[key]--
	if r.paused == nil {
		r.paused = map[evacuationKey]*evacuationRecord{}
	}
	record.paused = now
	r.paused[key] = record
}

// noteMigrations records when each migration was first seen.
func (r *evacuationRecord) noteMigrations(leaving []leavingVM, now time.Time) {
	for _, g := range leaving {
		if !g.moving {
			delete(r.migrating, g.ID)
		} else if r.migrating[g.ID].IsZero() {
			r.migrating[g.ID] = now
		}
	}
}

// noteOldMessage records the message of a VM, unless that was done before.
func (e *evacuation) noteOldMessage(ctx context.Context, vm int) {
	if _, noted := e.oldMessage[vm]; noted {
		return
	}
	if d, err := e.client.Details(ctx, vm); err == nil {
		e.oldMessage[vm] = d.Message
	}
}

// isHeldByLock reports whether a VM is locked, and OpenNebula has not accepted a request to move it.
func (g leavingVM) isHeldByLock() bool { return g.Lock != oned.Unlocked && !g.Resched && !g.moving }

// needOperator reports whether none of the VMs can move without an operator.
func (r *evacuationRecord) needOperator(leaving []leavingVM) bool {
	return !slices.ContainsFunc(leaving, func(g leavingVM) bool { return !g.isHeldByLock() && !r.isBlocked(g) })
}

func (r *evacuationRecord) isBlocked(g leavingVM) bool { return r.blocked[g.ID] != "" && !g.moving }

// reasons returns the VMs that are left, with a reason for each one that is stuck.
func (e *evacuation) reasons(ctx context.Context, leaving []leavingVM) []opennebula.VMLeft {
	var left []opennebula.VMLeft
	for _, g := range leaving {
		left = append(left, opennebula.VMLeft{VM: g.ID, Name: g.Name, State: oned.StateName(g.State, g.LCM), Reason: e.whyStuck(ctx, g)})
	}
	return left
}

// whyStuck returns why a VM does not leave its node. It returns "" for one that is being migrated or waits for its turn.
func (e *evacuation) whyStuck(ctx context.Context, g leavingVM) string {
	switch {
	case g.LCM == oned.LCMUnknown:
		return "OpenNebula does not know whether it runs. Check with `virsh list`"
	case g.isHeldByLock():
		return fmt.Sprintf("it is locked (%s), so OpenNebula refuses to migrate it. Run `onevm unlock %d`, and lock it again after the migration", g.Lock, g.ID)
	case e.isBlocked(g):
		return e.blocked[g.ID]
	case g.moving:
		since, seen := e.migrating[g.ID]
		if seen && clock.Since(ctx, since) > stuckTimeout {
			return "its migration has not finished. `keepone opennebula reconcile` shows whether it was interrupted"
		}
		return ""
	}
	d, err := e.client.Details(ctx, g.ID)
	if err != nil {
		return err.Error()
	}
	state := oned.StateName(g.State, g.LCM)
	old, noted := e.oldMessage[g.ID]
	hasFailed := strings.HasSuffix(state, "_FAILURE")
	stalled := clock.Since(ctx, e.progress)
	switch {
	case g.LCM == oned.LCMRunning && e.live[g.ID] == liveStarted: // the scheduler has not had its turn yet
		return ""
	case g.Resched && e.hasMoved && stalled < schedulerRounds: // the scheduler also reports the VMs that wait for its next round
		return ""
	case d.Message != "" && hasFailed, d.Message != "" && noted && d.Message != old:
		return d.Message
	case stalled <= stuckTimeout && !hasFailed:
		return ""
	case g.LCM == oned.LCMRunning && e.live[g.ID] == liveDue && !g.Resched:
		return "keepone could not read the hosts and VDCs of OpenNebula. Its log on the front-end's node has the error"
	case g.LCM != oned.LCMRunning:
		return "OpenNebula does not migrate a VM in state " + state
	}
	return fmt.Sprintf("OpenNebula's scheduler has not moved it for %s. `onevm show %d` shows the scheduler's last message", terminal.Duration(stalled.Seconds()), g.ID)
}
