package restart

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/cloud"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

const (
	// repeatAfter is the least time between two commands for a VM whose state has not changed, and between two
	// attempts to close the connections to a host.
	repeatAfter = 2 * time.Second
	// commandsAtOnce is about half of the connections that oned serves by default (MAX_CONN), which leaves some for its drivers.
	commandsAtOnce = 8
)

// errOutdated stops a pass whose facts about the machines are outdated. The next pass reads them again.
var errOutdated = errors.New("the cluster has changed during the pass")

func (r *Restarter) executor() cloud.Executor {
	return cloud.Executor{API: r.Cloud, Cluster: r.Cluster, Service: r.Service}
}

// carryOut sends OpenNebula the commands of a plan.
func (r *Restarter) carryOut(ctx context.Context, state *core.State, s *inventory, losses []*loss, p plan) error {
	if !r.unchanged(state, s) {
		return errOutdated
	}
	var failures []error
	// oned would store a report before it handles the commands, so the VMs of later turns come second.
	reportsAhead := p.has(func(d decision) bool { return d.isDeferred })
	if !reportsAhead {
		failures = append(failures, r.reportAll(ctx, s, p))
	}
	r.verifyStorageFences(ctx, s, p)
	r.cutOff(ctx, state, s, losses, p)
	r.cutOffCrashed(ctx, state, s, p)
	r.stopIncoming(s, p)
	for _, batch := range s.batches(p) {
		results := make([]error, len(batch))
		var sending clock.Group
		for i, vm := range batch {
			record := r.trackVM(s, vm)
			sending.Go(ctx, func(ctx context.Context) { results[i] = r.send(ctx, state, s, vm, record, p[vm]) })
		}
		sending.Wait()
		for i, vm := range batch {
			if errors.Is(results[i], errOutdated) {
				return results[i]
			}
			if results[i] != nil {
				failures = append(failures, fmt.Errorf("%s VM %d: %w", p[vm].command, vm, results[i]))
			}
		}
	}
	if reportsAhead {
		if !r.unchanged(state, s) {
			return errOutdated
		}
		failures = append(failures, r.reportAll(ctx, s, p))
	}
	// This comes after the commands, because an operation whose connection is closed fails, and its VM is RUNNING again.
	for _, h := range s.hosts {
		failures = append(failures, r.endLogins(ctx, s, h, p))
	}
	return errors.Join(failures...)
}

// batches returns the VMs that get a command of their own, in groups that are sent at the same time. A group has one priority,
// so that the VMs with a higher one are ahead in the queues of OpenNebula's drivers. A locked VM is alone, because the locks that
// keepone removes are recorded in one row.
func (s *inventory) batches(p plan) [][]int {
	var all [][]int
	for _, vm := range s.inOrder(p) {
		if command := p[vm].command; command == vmstate.None || command == vmstate.ReportLost {
			continue
		}
		if len(all) > 0 && s.mayJoin(all[len(all)-1], vm) {
			all[len(all)-1] = append(all[len(all)-1], vm)
		} else {
			all = append(all, []int{vm})
		}
	}
	return all
}

func (s *inventory) mayJoin(batch []int, vm int) bool {
	first, next := s.Details[batch[0]], s.Details[vm]
	areUnlocked := first.Lock == oned.Unlocked && next.Lock == oned.Unlocked
	return len(batch) < commandsAtOnce && areUnlocked && first.Needs.Priority == next.Needs.Priority
}

// unchanged reports whether the inventory's facts about the machines still hold (I3). They hold if no machine has resumed
// its heartbeats, booted or been lost since state, and no machine that is off can have booted unnoticed.
func (r *Restarter) unchanged(state *core.State, s *inventory) bool {
	if slices.ContainsFunc(s.hosts, func(h *host) bool { return h.isOff() && !r.powerReader().StillOff(h.machine) }) {
		return false
	}
	now, _ := r.Cluster.Watch()
	if s.stopped.Due != 0 && opennebula.StoppedOf(&now, r.Service).Since > s.stopped.Since { // keepone shuts VMs down again
		return false
	}
	return r.mayAct(&now) && !slices.ContainsFunc(state.NodeNames(), func(name core.NodeName) bool {
		return now.Nodes[name].State != state.Nodes[name].State || now.Nodes[name].BootID != state.Nodes[name].BootID
	})
}

// isRetry reports whether the command starts a VM on the host on which OpenNebula lists it.
func isRetry(command vmstate.Command) bool {
	return command == vmstate.Resume || command == vmstate.Retry
}

// isTooSoon reports whether the VM's last command still needs time to take effect.
func (v *vmRecord) isTooSoon(now time.Time) bool {
	return v.commandAt.After(v.since) && now.Sub(v.commandAt) < repeatAfter
}

// send sends one command, unless the VM or a machine has changed since the inventory.
func (r *Restarter) send(ctx context.Context, state *core.State, s *inventory, vm int, record *vmRecord, decided decision) error {
	d := s.Details[vm]
	if record.isTooSoon(clock.Now(ctx)) {
		return nil
	}
	if decided.command == vmstate.Migrate && !r.hasFilesOn(ctx, s, vm, record, decided.target) {
		return nil
	}
	action := cloud.Action{VM: vm, Command: decided.command, Seen: d}
	if decided.target != nil {
		action.Target = decided.target.ID
	}
	before := *record
	action.Check = func() error {
		if decided.command.Starts() { // here a locked VM is unlocked
			r.resetReady(ctx, vm, d)
		}
		if !r.unchanged(state, s) {
			return errOutdated
		}
		// The command counts from here on, because OpenNebula may carry it out even if its response is lost.
		record.commandAt = clock.Now(ctx)
		record.started = decided.command.Starts()
		record.unanswered = true
		record.attempts.noteCommand(decided.command, vmstate.Of(d), s.host(d.Last().HostID), record.commandAt)
		message := "command for a VM of a lost host"
		if s.stopped.has(vm) {
			message = "command for a VM that keepone has shut down"
		} else if slices.Contains(s.crashes.DownVMs(), vm) {
			message = "command for a VM that has crashed"
		}
		r.Log.Info(message, "service", string(r.Service), "vm", vm, "state", vmstate.Of(d).Name,
			"host", d.Last().Host, "command", string(decided.command))
		return nil
	}
	err := r.executor().Run(ctx, action)
	var refused *xmlrpc.Refusal
	switch {
	case err == nil:
		record.unanswered = false
	case errors.Is(err, cloud.ErrChanged):
		return nil
	case errors.As(err, &refused):
		*record = before
		r.noteRefusal(ctx, record, action, core.Truncate(refused.Text, maxReason))
		return nil
	}
	return err
}

// noteRefusal records why OpenNebula has refused a command. After a refused migration the next pass chooses another host.
func (r *Restarter) noteRefusal(ctx context.Context, record *vmRecord, action cloud.Action, cause string) {
	r.Log.Warn("OpenNebula refuses a command for a VM of a lost host", "service", string(r.Service), "vm", action.VM,
		"command", string(action.Command), "cause", cause)
	if action.Command == vmstate.Migrate {
		record.refusedHosts[action.Target] = refusal{at: clock.Now(ctx), text: "OpenNebula refuses to move it: " + cause}
		return
	}
	record.refusedCommand = refusal{at: clock.Now(ctx), text: fmt.Sprintf("OpenNebula refuses `onevm %s`: %s", action.Command, cause)}
}
