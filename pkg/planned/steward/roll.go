package steward

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/event"
	"github.com/keepone-ha/keepone/pkg/operate/requests"
	"github.com/keepone-ha/keepone/pkg/planned"
)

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
func (s *Steward) leadRoll(ctx context.Context, state *core.State) {
	r := planned.CurrentRoll(state)
	if !s.Leads() || r.Halted != "" && r.Stopping == "" {
		return
	}
	e := core.Event{Kind: core.EventRoll}
	if r.Stopping != "" {
		e.Reason = s.endRoll(ctx, state, &r)
		put(ctx, s, state, planned.RollTable, r, e)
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
	if was := planned.CurrentRoll(state); put(ctx, s, state, planned.RollTable, r, e) && (r.Halted != "" || r.Node != was.Node || r.Ended != "") {
		s.expect(ctx, was.Node, 0)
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
func (s *Steward) nextStep(state *core.State, r *planned.Roll, next planned.Step, now core.Time) (reason string, about core.NodeName) {
	if r.Took == nil {
		r.Took = map[core.NodeName]map[planned.Step]float64{}
	}
	if r.Took[r.Node] == nil {
		r.Took[r.Node] = map[planned.Step]float64{}
	}
	r.Took[r.Node][r.Step] = now.Sub(r.Since).Round(100 * time.Millisecond).Seconds()
	advance(&r.Away, next, now)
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
	r.Away, r.Left = planned.Away{Node: left[0], Step: planned.StepCheck, Since: now}, left[1:]
	return fmt.Sprintf("%s is rolled: %d of %d", about, len(r.Done), len(r.Done)+len(left)), about
}

// rollStep works on the present step. It returns the next one, or what it waits for. It sets Halted if waiting
// can't help.
func (s *Steward) rollStep(ctx context.Context, state *core.State, r *planned.Roll) (next planned.Step, waits string) {
	node, member := state.Nodes[r.Node]
	switch {
	case !member:
		r.Halted = string(r.Node) + " is no member any more"
		return "", ""
	case r.Step == planned.StepCheck:
		return planned.StepFlag, cmp.Or(s.mayLeave(ctx, state, *r), s.prepare(ctx, state, &r.Away))
	case r.Step == planned.StepFlag, r.Step == planned.StepGuests:
		if waits := obstacle(state); waits != "" {
			return "", waits
		}
		return afterLeaving[r.Step], s.leave(ctx, state, r.Away, rollActor(*r))
	case r.Step == planned.StepDrain:
		next = map[bool]planned.Step{true: planned.StepCommand, false: planned.StepReboot}[len(r.Command) > 0]
		s.expect(ctx, r.Node, r.CommandLimit+3*r.WaitLimit)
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
	if waits := s.comeBack(ctx, state, &r.Away, rollActor(*r)); waits != "" {
		return "", waits
	}
	if waits := s.returnHost(ctx, state, r.Node); waits != "" {
		return "", waits
	}
	now := s.Cluster.State()
	v, waits := s.see(ctx, &now)
	return "", cmp.Or(waits, v.worse(r.Before, false))
}

// drainForRoll moves the services away from the node. It returns why the node is not ready for its command or its
// reboot, or "".
func (s *Steward) drainForRoll(ctx context.Context, state *core.State, r planned.Roll) string {
	if waits := obstacle(state); waits != "" {
		return waits
	}
	if waits := s.leave(ctx, state, r.Away, rollActor(r)); waits != "" {
		return waits
	}
	// An orderly stop may have shut VMs down during the step before, and started them here since.
	if waits := s.moveGuests(ctx, state, r.Node); waits != "" {
		return waits
	}
	now := s.Cluster.State()
	return s.mayLeave(ctx, &now, r)
}

// obstacle returns what else goes on that a roll must not disturb, or "".
func obstacle(state *core.State) string {
	power := planned.CurrentPower(state)
	for name, ups := range power.UPSes {
		if ups.State != planned.Mains {
			return name + " has no mains"
		}
	}
	switch {
	case power.Order != nil || len(power.Asleep) > 0:
		return "the cluster has not recovered from a loss of power"
	case state.Maintenance.On:
		return "maintenance mode is on"
	}
	for _, name := range state.ServiceNames() {
		for _, o := range state.RunningOperations(name) {
			if o.Token != "" {
				return fmt.Sprintf("a %s of %s runs", o.Kind, name)
			}
		}
	}
	return ""
}

// mayLeave returns why the node must not go on to its command or its reboot now, or "".
func (s *Steward) mayLeave(ctx context.Context, state *core.State, r planned.Roll) string {
	if why := cmp.Or(obstacle(state), notRunning(state)); why != "" {
		return why
	}
	if r.Step != planned.StepCheck && (!state.Nodes[r.Node].Standby || len(requests.HeldBy(*state, r.Node)) > 0) {
		return "it is not drained any more"
	}
	v, why := s.see(ctx, state)
	if why = cmp.Or(why, v.worse(r.Before, r.Step != planned.StepCheck)); why != "" {
		return why
	}
	return s.needed(ctx, state, v.view, []core.NodeName{r.Node})
}

func (s *Steward) followCommand(ctx context.Context, state *core.State, r *planned.Roll) (next planned.Step, waits string) {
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
func (s *Steward) endRoll(ctx context.Context, state *core.State, r *planned.Roll) (reason string) {
	touched := r.Begun || r.Step == planned.StepWait || r.Step == planned.StepReboot && len(r.Command) > 0
	a := r.Away
	if a.Drain = a.Drain && !touched; a.Step == planned.StepCheck {
		a = planned.Away{Node: a.Node}
	}
	waits := s.comeBack(ctx, state, &a, rollActor(*r))
	if waits != "" && s.Cluster.Now().Sub(r.Since) < checkLimit {
		return ""
	}
	s.expect(ctx, r.Node, 0)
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
func (s *Steward) takeTurn(ctx context.Context, state *core.State) {
	r := planned.CurrentRoll(state)
	if r.Node != s.Node || r.Boot != s.Boot || r.Result != nil || r.Stopping != "" || r.Halted != "" || r.Step != planned.StepCommand && r.Step != planned.StepReboot {
		return
	}
	if !r.Begun {
		// Each of these may have changed while this daemon was away.
		if r.Begun = obstacle(state) == "" && state.Nodes[s.Node].Standby && s.stillSafe(ctx, state, r); r.Begun {
			put(ctx, s, state, planned.RollTable, r, core.Event{})
		}
		return
	}
	if r.Step == planned.StepCommand {
		r.Result = s.Machine.Run(ctx, fmt.Sprintf("%s-%d", r.ID, r.Try), r.Command, r.CommandLimit)
	} else if err := s.Machine.ShutDown(ctx, true); err != nil && ctx.Err() == nil {
		r.Result = &planned.Result{Failure: "it does not reboot: " + reasonOf(err)}
	} else {
		_ = clock.Pause(ctx, checkLimit) // this daemon ends before that
	}
	if r.Result != nil {
		put(ctx, s, state, planned.RollTable, r, core.Event{})
	}
}

// stillSafe checks again before a step that the leader has allowed some time ago, as before a resumption.
func (s *Steward) stillSafe(ctx context.Context, state *core.State, r planned.Roll) bool {
	facts := s.Facts(ctx)
	return facts.Quorum && offline(state) == "" && len(requests.HeldBy(*state, s.Node)) == 0 &&
		s.needed(ctx, state, facts.View, []core.NodeName{r.Node}) == ""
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
	return cmp.Or(obstacle(state), offline(state), "it has not begun")
}
