package restart

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/cloud"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// sender carries out a plan, after the last checks of each start.
type sender struct {
	*run
	fencer      *fenceRequester
	connections *connections

	puts      filePuts
	busyHosts map[int]busyHost
}

// errOutdated stops a pass whose facts about the machines are outdated. The next pass reads them again.
var errOutdated = errors.New("the cluster has changed during the pass")

// carryOut sends OpenNebula the commands of a plan.
func (snd *sender) carryOut(ctx context.Context, state *core.State, s *decide.Inventory, losses []*loss, p decide.Plan) error {
	if !snd.unchanged(state, s) {
		return errOutdated
	}
	var failures []error
	// oned would store a report before it handles the commands, so the VMs of later turns come second.
	reportsAhead := p.Has(func(d decide.Decision) bool { return d.IsDeferred })
	if !reportsAhead {
		failures = append(failures, snd.reportAll(ctx, s, p))
	}
	snd.fencer.verifyStorageFences(ctx, s, p)
	snd.cutOff(ctx, state, s, losses, p)
	snd.cutOffCrashed(ctx, state, s, p)
	snd.stopIncoming(s, p)
	for _, batch := range batches(s, p) {
		results := make([]error, len(batch))
		var sending clock.Group
		for i, vm := range batch {
			record := snd.vms[vm]
			sending.Go(ctx, func(ctx context.Context) { results[i] = snd.send(ctx, state, s, vm, record, p[vm]) })
		}
		sending.Wait()
		for i, vm := range batch {
			if errors.Is(results[i], errOutdated) {
				return results[i]
			}
			if results[i] != nil {
				failures = append(failures, fmt.Errorf("%s VM %d: %w", p[vm].Command, vm, results[i]))
			}
		}
	}
	if reportsAhead {
		if !snd.unchanged(state, s) {
			return errOutdated
		}
		failures = append(failures, snd.reportAll(ctx, s, p))
	}
	// This comes after the commands, because an operation whose connection is closed fails, and its VM is RUNNING again.
	for _, h := range s.Hosts {
		failures = append(failures, snd.connections.endLogins(ctx, s, h, p))
	}
	return errors.Join(failures...)
}

// batches returns the VMs that get a command of their own, in groups that are sent at the same time. A group has one priority,
// so that the VMs with a higher one are ahead in the queues of OpenNebula's drivers. A locked VM is alone, because the locks that
// keepone removes are recorded in one row.
func batches(s *decide.Inventory, p decide.Plan) [][]int {
	var all [][]int
	for _, vm := range s.InOrder(p) {
		if command := p[vm].Command; command == vmstate.None || command == vmstate.ReportLost {
			continue
		}
		if len(all) > 0 && mayJoin(s, all[len(all)-1], vm) {
			all[len(all)-1] = append(all[len(all)-1], vm)
		} else {
			all = append(all, []int{vm})
		}
	}
	return all
}

func mayJoin(s *decide.Inventory, batch []int, vm int) bool {
	first, next := s.Details[batch[0]], s.Details[vm]
	areUnlocked := first.Lock == oned.Unlocked && next.Lock == oned.Unlocked
	hasToFollow := slices.ContainsFunc(batch, func(earlier int) bool { return s.ComesBefore(earlier, vm) })
	return len(batch) < decide.CommandsAtOnce && areUnlocked && !hasToFollow
}

// send sends one command, unless the VM or a machine has changed since the inventory.
func (snd *sender) send(ctx context.Context, state *core.State, s *decide.Inventory, vm int, record *decide.Record, decided decide.Decision) error {
	d := s.Details[vm]
	if record.IsTooSoon(clock.Now(ctx)) {
		return nil
	}
	if decided.Command == vmstate.Migrate && !snd.hasFilesOn(ctx, s, vm, record, decided.Target) {
		return nil
	}
	if (decided.Command == vmstate.Resume || decided.Command == vmstate.Retry) && !snd.hasRestoredState(ctx, s, vm) {
		return nil
	}
	action := cloud.Action{VM: vm, Command: decided.Command, Seen: d}
	if decided.Target != nil {
		action.Target = decided.Target.ID
	}
	before := *record
	action.Check = func() error {
		if decided.Command.Starts() { // here a locked VM is unlocked
			snd.resetReady(ctx, vm, d)
		}
		if !snd.unchanged(state, s) {
			return errOutdated
		}
		// The command counts from here on, because OpenNebula may carry it out even if its response is lost.
		record.CommandAt = clock.Now(ctx)
		record.Started = decided.Command.Starts()
		record.Unanswered = true
		record.Attempts.NoteCommand(decided.Command, vmstate.Of(d), s.Host(d.Last().HostID), record.CommandAt)
		message := "command for a VM of a lost host"
		if s.Stopped.Has(vm) {
			message = "command for a VM that keepone has shut down"
		} else if slices.Contains(s.Crashes.DownVMs(), vm) {
			message = "command for a VM that has crashed"
		}
		snd.Log.Info(message, "service", string(snd.Service), "vm", vm, "state", vmstate.Of(d).Name,
			"host", d.Last().Host, "command", string(decided.Command))
		return nil
	}
	err := snd.executor().Run(ctx, action)
	var refused *xmlrpc.Refusal
	switch {
	case err == nil:
		record.Unanswered = false
	case errors.Is(err, cloud.ErrChanged):
		return nil
	case errors.As(err, &refused):
		*record = before
		snd.noteRefusal(ctx, record, action, core.Truncate(refused.Text, decide.MaxReason))
		return nil
	}
	return err
}

// noteRefusal records why OpenNebula has refused a command. After a refused migration the next pass chooses another host.
func (snd *sender) noteRefusal(ctx context.Context, record *decide.Record, action cloud.Action, cause string) {
	snd.Log.Warn("OpenNebula refuses a command for a VM of a lost host", "service", string(snd.Service), "vm", action.VM,
		"command", string(action.Command), "cause", cause)
	if action.Command == vmstate.Migrate {
		record.RefusedHosts[action.Target] = decide.Refusal{At: clock.Now(ctx), Text: "OpenNebula refuses to move it: " + cause}
		return
	}
	record.RefusedCommand = decide.Refusal{At: clock.Now(ctx), Text: fmt.Sprintf("OpenNebula refuses `onevm %s`: %s", action.Command, cause)}
}
