// Package roll updates or reboots all nodes, one after the other. The leader takes each step and commits it. A node runs
// the command and reboots when State shows that it is its turn.
package roll

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/event"
	"github.com/keepone-ha/keepone/pkg/operate/requests"
	"github.com/keepone-ha/keepone/pkg/planned"
	"github.com/keepone-ha/keepone/pkg/planned/internal/daemon"
	"github.com/keepone-ha/keepone/pkg/planned/internal/evacuation"
)

// Machine is the machine of this node.
type Machine interface {
	// Run starts a command, unless it has started one with this name since its boot. It returns the result, or nil
	// while the command runs. The command outlives this daemon.
	Run(ctx context.Context, name string, command []string, timeout time.Duration) *planned.Result
	// ShutDown requests a reboot or a power-off, and does not wait for it.
	ShutDown(ctx context.Context, reboot bool) error
}

// Controller carries out rolls in one daemon.
type Controller struct {
	*daemon.Daemon
	Machine Machine
}

// Handle registers the requests.
func (s *Controller) Handle() {
	requests.Handle(s.Server, planned.MethodRoll, api.AccessChange, s.startRoll)
	requests.Handle(s.Server, planned.MethodResumeRoll, api.AccessChange, s.resumeRoll)
	requests.Handle(s.Server, planned.MethodStopRoll, api.AccessChange, s.stopRoll)
}

// Loops returns the loops that run once State is current.
func (s *Controller) Loops() []func(context.Context) {
	isActive := func(state *core.State) bool { return planned.CurrentRoll(state).Active() }
	return []func(context.Context){s.While(isActive, s.leadRoll), s.While(isActive, s.takeTurn)}
}

const (
	// checkLimit is how long something may be worse before a node leaves. More is no hiccup.
	checkLimit = time.Minute
	// resultSlack is how long a node may take to report a command that has reached its limit.
	resultSlack = time.Minute
	// cephLag is longer than Ceph's manager needs to report the placement groups of an OSD that has restarted.
	cephLag = 10 * time.Second
)

func rollActor(r planned.Roll) string { return "the roll of " + event.Person(r.By) }

// leadRoll takes the next step of a roll.
func (s *Controller) leadRoll(ctx context.Context, state *core.State) {
	r := planned.CurrentRoll(state)
	if !s.Leads() || r.Halted != "" && r.Stopping == "" {
		return
	}
	e := core.Event{Kind: core.EventRoll}
	if r.Stopping != "" {
		e.Reason = s.endRoll(ctx, state, &r)
		daemon.Put(ctx, s.Daemon, state, planned.RollTable, r, e)
		return
	}
	next, waits := s.rollStep(ctx, state, &r)
	now, limit := s.Cluster.Now(), limitOf(r)
	switch {
	case r.Halted == "" && waits != "" && now.Sub(r.Since) > limit:
		r.Halted = fmt.Sprintf("the step %s has not ended within %s: %s", r.Step, terminal.Duration(limit.Seconds()), waits)
		fallthrough
	case r.Halted != "":
		e.Reason = r.Progress()
	case waits != "":
		r.Waits = waits
	default:
		e.Reason, e.Node = s.nextStep(state, &r, next, now)
	}
	if was := planned.CurrentRoll(state); daemon.Put(ctx, s.Daemon, state, planned.RollTable, r, e) && (r.Halted != "" || r.Node != was.Node || r.Ended != "") {
		s.ExpectLoss(ctx, was.Node, 0)
	}
}

// limitOf returns how long the present step may take.
func limitOf(r planned.Roll) time.Duration {
	switch r.Step {
	case planned.StepCheck, planned.StepFlag:
		return min(checkLimit, r.WaitLimit)
	case planned.StepCommand:
		return r.CommandLimit + resultSlack
	}
	return r.WaitLimit
}

// nextStep ends a step. It returns an event if that was the last one of a node.
func (s *Controller) nextStep(state *core.State, r *planned.Roll, next planned.Step, now core.Time) (reason string, about core.NodeName) {
	if r.Took == nil {
		r.Took = map[core.NodeName]map[planned.Step]float64{}
	}
	if r.Took[r.Node] == nil {
		r.Took[r.Node] = map[planned.Step]float64{}
	}
	r.Took[r.Node][r.Step] = now.Sub(r.Since).Round(100 * time.Millisecond).Seconds()
	evacuation.Advance(&r.Away, next, now)
	r.Boot, r.Begun, r.Result = state.Nodes[r.Node].BootID, false, nil
	if next != "" {
		return "", ""
	}
	r.Done = append(r.Done, r.Node)
	left := planned.InOrder(state, slices.DeleteFunc(r.Left, func(name core.NodeName) bool { _, member := state.Nodes[name]; return !member }))
	if len(left) == 0 {
		r.Left, r.Ended = nil, fmt.Sprintf("the roll is complete: %s on %d nodes", r.What(), len(r.Done))
		return r.Ended, ""
	}
	about = r.Node
	r.Away, r.Left = planned.Evacuation{Node: left[0], Step: planned.StepCheck, Since: now}, left[1:]
	return fmt.Sprintf("%s is rolled: %d of %d", about, len(r.Done), len(r.Done)+len(left)), about
}

// rollStep works on the present step. It returns the next one, or what it waits for. It sets Halted if waiting
// can't help.
func (s *Controller) rollStep(ctx context.Context, state *core.State, r *planned.Roll) (next planned.Step, waits string) {
	node, member := state.Nodes[r.Node]
	switch {
	case !member:
		r.Halted = string(r.Node) + " is no member any more"
		return "", ""
	case r.Step == planned.StepCheck:
		return planned.StepFlag, cmp.Or(s.mayLeave(ctx, state, *r), evacuation.Prepare(ctx, s.Daemon, state, &r.Away))
	case r.Step == planned.StepFlag, r.Step == planned.StepGuests:
		if waits := daemon.Obstacle(state); waits != "" {
			return "", waits
		}
		return evacuation.NextStep[r.Step], evacuation.Leave(ctx, s.Daemon, state, r.Away, rollActor(*r))
	case r.Step == planned.StepDrain:
		next = map[bool]planned.Step{true: planned.StepCommand, false: planned.StepReboot}[len(r.Command) > 0]
		s.ExpectLoss(ctx, r.Node, r.CommandLimit+3*r.WaitLimit)
		return next, s.drainForRoll(ctx, state, *r)
	case r.Step == planned.StepCommand:
		return s.followCommand(ctx, state, r)
	case r.Step == planned.StepReboot && node.BootID != r.Boot:
		return planned.StepWait, ""
	case r.Step == planned.StepReboot:
		if r.Result != nil {
			r.Halted = r.Result.Failure
		}
		return "", map[bool]string{true: "it is not back", false: notBegun(state, r.Node)}[r.Begun]
	case r.Step == planned.StepWait:
		v, waits := s.see(ctx, state)
		if waits = cmp.Or(waits, v.worse(r.Before, true)); waits == "" && v.ceph.Manager && s.Cluster.Now().Sub(r.Since) < cephLag {
			waits = "Ceph's reports may be old"
		}
		return planned.StepUndrain, waits
	}
	if waits := evacuation.Undo(ctx, s.Daemon, state, &r.Away, rollActor(*r)); waits != "" {
		return "", waits
	}
	if waits := evacuation.ReturnHost(ctx, s.Daemon, state, r.Node); waits != "" {
		return "", waits
	}
	now := s.Cluster.State()
	v, waits := s.see(ctx, &now)
	return "", cmp.Or(waits, v.worse(r.Before, false))
}

// drainForRoll moves the services away from the node. It returns why the node is not ready for its command or its
// reboot, or "".
func (s *Controller) drainForRoll(ctx context.Context, state *core.State, r planned.Roll) string {
	if waits := daemon.Obstacle(state); waits != "" {
		return waits
	}
	if waits := evacuation.Leave(ctx, s.Daemon, state, r.Away, rollActor(r)); waits != "" {
		return waits
	}
	// An orderly stop may have shut VMs down during the step before, and started them here since.
	if waits := evacuation.MoveGuests(ctx, s.Daemon, state, r.Node); waits != "" {
		return waits
	}
	now := s.Cluster.State()
	return s.mayLeave(ctx, &now, r)
}

// mayLeave returns why the node must not go on to its command or its reboot now, or "".
func (s *Controller) mayLeave(ctx context.Context, state *core.State, r planned.Roll) string {
	if why := cmp.Or(daemon.Obstacle(state), daemon.NotRunning(state)); why != "" {
		return why
	}
	if r.Step != planned.StepCheck && (!state.Nodes[r.Node].Standby || len(requests.HeldBy(*state, r.Node)) > 0) {
		return "it is not drained any more"
	}
	v, why := s.see(ctx, state)
	if why = cmp.Or(why, v.worse(r.Before, r.Step != planned.StepCheck)); why != "" {
		return why
	}
	return s.WhyNeeded(ctx, state, v.view, []core.NodeName{r.Node})
}

func (s *Controller) followCommand(ctx context.Context, state *core.State, r *planned.Roll) (next planned.Step, waits string) {
	switch {
	case r.Result == nil && r.Begun && state.Nodes[r.Node].BootID != r.Boot:
		r.Halted = "it has rebooted while the command ran"
	case r.Result == nil:
		r.Boot = map[bool]core.BootID{true: r.Boot, false: state.Nodes[r.Node].BootID}[r.Begun]
		return "", map[bool]string{true: "it has not ended", false: notBegun(state, r.Node)}[r.Begun]
	case r.Result.Failure != "":
		r.Halted = r.Result.Failure
	case !r.Reboot && !r.Result.RebootRequired || state.Nodes[r.Node].BootID != r.Boot:
		return planned.StepWait, ""
	}
	return planned.StepReboot, s.mayLeave(ctx, state, *r)
}

// endRoll undoes what it can after a stop. A node on which something has begun stays drained: no step has
// checked it since.
func (s *Controller) endRoll(ctx context.Context, state *core.State, r *planned.Roll) (reason string) {
	touched := r.Begun || r.Step == planned.StepWait || r.Step == planned.StepReboot && len(r.Command) > 0
	a := r.Away
	if a.Drain = a.Drain && !touched; a.Step == planned.StepCheck {
		a = planned.Evacuation{Node: a.Node}
	}
	waits := evacuation.Undo(ctx, s.Daemon, state, &a, rollActor(*r))
	if waits != "" && s.Cluster.Now().Sub(r.Since) < checkLimit {
		return ""
	}
	s.ExpectLoss(ctx, r.Node, 0)
	r.Halted, r.Ended = "", fmt.Sprintf("the roll was stopped by %s after %d of %d nodes", r.Stopping, len(r.Done), len(r.Done)+1+len(r.Left))
	if (touched || a.Drain) && state.Nodes[r.Node].Standby {
		r.Ended += fmt.Sprintf(". %[1]s stays drained until `keepone undrain %[1]s`", r.Node)
	}
	if len(a.NoOut) > 0 {
		r.Ended += fmt.Sprintf(". Run `ceph osd unset-group noout osd.%s`, because keepone could not: %s", strings.Join(a.NoOut, " osd."), waits)
	}
	return r.Ended
}

// takeTurn runs the command or the reboot if it is this node's turn.
func (s *Controller) takeTurn(ctx context.Context, state *core.State) {
	r := planned.CurrentRoll(state)
	if r.Node != s.Node || r.Boot != s.Boot || r.Result != nil || r.Stopping != "" || r.Halted != "" || r.Step != planned.StepCommand && r.Step != planned.StepReboot {
		return
	}
	if !r.Begun {
		// Each of these may have changed while this daemon was away.
		if r.Begun = daemon.Obstacle(state) == "" && state.Nodes[s.Node].Standby && s.stillSafe(ctx, state, r); r.Begun {
			daemon.Put(ctx, s.Daemon, state, planned.RollTable, r, core.Event{})
		}
		return
	}
	if r.Step == planned.StepCommand {
		r.Result = s.Machine.Run(ctx, fmt.Sprintf("%s-%d", r.ID, r.Try), r.Command, r.CommandLimit)
	} else if err := s.Machine.ShutDown(ctx, true); err != nil && ctx.Err() == nil {
		r.Result = &planned.Result{Failure: "it does not reboot: " + daemon.Reason(err)}
	} else {
		_ = clock.Pause(ctx, checkLimit) // this daemon ends before that
	}
	if r.Result != nil {
		daemon.Put(ctx, s.Daemon, state, planned.RollTable, r, core.Event{})
	}
}

// stillSafe checks again before a step that the leader has allowed some time ago, as before a resumption.
func (s *Controller) stillSafe(ctx context.Context, state *core.State, r planned.Roll) bool {
	facts := s.Facts(ctx)
	return facts.Quorum && offline(state) == "" && len(requests.HeldBy(*state, s.Node)) == 0 &&
		s.WhyNeeded(ctx, state, facts.View, []core.NodeName{r.Node}) == ""
}

// offline names a node that is not online, or returns "".
func offline(state *core.State) string {
	for _, name := range state.NodeNames() {
		if state.Nodes[name].State != core.NodeOnline {
			return string(name) + " is not online"
		}
	}
	return ""
}

// notBegun returns why the node has not begun its command or its reboot.
func notBegun(state *core.State, node core.NodeName) string {
	if !state.Nodes[node].Standby {
		return "it is not drained any more"
	}
	return cmp.Or(daemon.Obstacle(state), offline(state), "it has not begun")
}
