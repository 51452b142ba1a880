package restart

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file watches the hosts that VMs have left after a failed start. libvirt may still execute a start whose client has exited,
// and until then neither its list nor any process shows that start (I3).

// departures has a row for each front-end with such VMs, so that the next holder continues the watch.
var departures = table.Table[[]departure]{Name: "departed-vms"}

// lateStartWatcher destroys a copy that a host starts after the VM has left it.
type lateStartWatcher struct{ *run }

// departure is a VM that has left a host that is up, or is about to.
type departure struct {
	VM     int
	HostID int
	Host   string
	Node   core.NodeName `json:",omitempty"` // if the host is a node
	Placed time.Time     // the start of its last placement there
	At     core.Time
}

const (
	// A host is polled every lateStartPoll for closeWatch after a departure, and then every lateStartRest until lateStartWatch.
	lateStartPoll  = 2 * time.Second
	closeWatch     = 10 * time.Minute
	lateStartRest  = 10 * time.Second
	lateStartWatch = 24 * time.Hour
)

func (d departure) isSame(other departure) bool {
	return d.VM == other.VM && d.HostID == other.HostID && d.Placed.Equal(other.Placed)
}

// laterPlacements returns the placements that the VM has got since its departure.
func (d departure) laterPlacements(details oned.Details) []oned.Placement {
	return slices.DeleteFunc(slices.Clone(details.Placements), func(p oned.Placement) bool { return !p.Start.After(d.Placed) })
}

// departuresOf returns the stored departures that are still watched. After a rollback or a restore, OpenNebula's history can't
// tell a late start from the VM's only copy.
func (w *lateStartWatcher) departuresOf(state *core.State) []departure {
	row, _ := departures.Get(state, string(w.Service))
	return slices.DeleteFunc(row.Value, func(d departure) bool {
		return w.Cluster.Now().Sub(d.At) > lateStartWatch || d.At < state.Services[w.Service].TurnedBack.At
	})
}

// storeDepartures stores the VMs that a plan moves away from a host that is up. It comes before their commands.
func (w *lateStartWatcher) storeDepartures(ctx context.Context, s *decide.Inventory, p decide.Plan) error {
	var leaving []departure
	for _, vm := range s.InOrder(p) {
		last := s.Details[vm].Last()
		if own := s.HostFor(vm, last.HostID); p[vm].Command == vmstate.Migrate && !own.IsOff() {
			leaving = append(leaving, departure{VM: vm, HostID: own.ID, Host: own.Name, Node: routeTo(own, false).node, Placed: last.Start, At: s.At})
		}
	}
	if len(leaving) == 0 {
		return nil
	}
	return w.changeDepartures(ctx, nil, func(all []departure) []departure {
		for _, d := range leaving {
			if !slices.ContainsFunc(all, d.isSame) {
				all = slices.DeleteFunc(all, func(earlier departure) bool { return earlier.VM == d.VM && earlier.HostID == d.HostID })
				all = append(all, d)
			}
		}
		return all
	})
}

// changeDepartures commits a change of the row, with an event unless facts is nil.
func (w *lateStartWatcher) changeDepartures(ctx context.Context, facts *core.EventFacts, change func([]departure) []departure) error {
	ctx, cancel := clock.WithTimeout(ctx, storeTimeout)
	defer cancel()
	key := string(w.Service)
	_, err := table.Commit(ctx, w.Cluster, func(state *core.State) (core.Command, error) {
		all := change(w.departuresOf(state))
		command, err := departures.Put(state, key, all)
		stored, hasRow := state.Rows(departures.Name)[key]
		switch {
		case err != nil:
			return nil, err
		case facts != nil:
			command.EventKind = core.EventCrash
			command.Reason = facts.Summary
			command.Facts = facts
		case len(all) == 0 && hasRow:
			return departures.Remove(state, key), nil
		case len(all) == 0, command.Value == stored.Value:
			return nil, nil
		}
		command.Service = w.Service
		return command, nil
	})
	if err != nil {
		return fmt.Errorf("store the VMs that leave a host: %w", err)
	}
	return nil
}

// watchLateStarts polls the hosts of the departures until ctx is canceled.
func (w *lateStartWatcher) watchLateStarts(ctx context.Context) {
	for {
		state, changed := w.Cluster.Watch()
		if len(state.Rows(departures.Name)[string(w.Service)].Value) == 0 {
			if _, err := clock.Wait(ctx, clock.Ever, changed); err != nil {
				return
			}
			continue
		}
		if clock.Pause(ctx, w.pollDepartedHosts(ctx, &state)) != nil {
			return
		}
	}
}

// pollDepartedHosts queries each host once, and returns the pause until the next round.
func (w *lateStartWatcher) pollDepartedHosts(ctx context.Context, state *core.State) time.Duration {
	all := w.departuresOf(state)
	if len(all) == 0 {
		_ = w.changeDepartures(ctx, nil, slices.Clone) // removes the row. The next round tries again
		return lateStartPoll
	}
	pause := lateStartRest
	var routes []route
	for _, d := range all {
		if w.Cluster.Now().Sub(d.At) < closeWatch {
			pause = lateStartPoll
		}
		if !slices.Contains(routes, d.route()) {
			routes = append(routes, d.route())
		}
	}
	var polls clock.Group
	for _, by := range routes {
		polls.Go(ctx, func(ctx context.Context) {
			running := askHypervisor(ctx, w.Machines, by).Domains
			for _, d := range all {
				if d.route() != by || !running.Has(d.VM) {
					continue
				}
				if err := w.destroyLateCopy(ctx, d); err != nil && ctx.Err() == nil {
					w.Log.Warn("can't check a VM on a host that it has left", "service", string(w.Service), "vm", d.VM, "host", d.Host, "err", err)
				}
			}
		})
	}
	polls.Wait()
	return pause
}

func (d departure) route() route {
	if d.Node != "" {
		return route{node: d.Node}
	}
	return route{host: d.Host}
}

// destroyLateCopy destroys the VM's copy on the host that it has left, unless OpenNebula has sent the VM there again.
func (w *lateStartWatcher) destroyLateCopy(ctx context.Context, d departure) error {
	ctx, cancel := clock.WithTimeout(ctx, passTimeout)
	defer cancel()
	writers, err := w.listWriters(ctx, d.Host) // before the details, so that they explain each listed copy that is wanted
	if err != nil {
		return err
	}
	details, err := w.Cloud.Details(ctx, d.VM)
	if err != nil {
		return err
	}
	later := d.laterPlacements(details)
	if slices.ContainsFunc(later, func(p oned.Placement) bool { return p.HostID == d.HostID }) {
		return w.changeDepartures(ctx, nil, func(all []departure) []departure { return slices.DeleteFunc(all, d.isSame) })
	}
	copies := slices.DeleteFunc(writers.Copies, func(c libvirt.Copy) bool { return c.VM != d.VM })
	state, _ := w.Cluster.Watch()
	isWatched := w.mayAct(&state) && slices.ContainsFunc(w.departuresOf(&state), d.isSame)
	if len(later) == 0 || len(copies) == 0 || !isWatched {
		return nil
	}
	w.Log.Warn("destroying a VM on a host that it has left", "service", string(w.Service), "vm", d.VM, "host", d.Host)
	if err := w.Machines.Kill(ctx, d.Host, libvirt.Writers{Boot: writers.Boot, Uptime: writers.Uptime, Copies: copies}); err != nil {
		return err
	}
	if running := askHypervisor(ctx, w.Machines, d.route()).Domains; running.Has(d.VM) {
		return fmt.Errorf("the second copy still runs. Run `virsh destroy one-%d` there", d.VM)
	}
	facts := history.VMsCrashed.Facts()
	headline := fmt.Sprintf("VM %d started on %s after it had moved to %s, and keepone has destroyed that second copy", d.VM, d.Host, details.Last().Host)
	facts.Summary = core.Truncate(terminal.Printable(headline), core.MaxText/2)
	facts.Detail = "check the file systems of the VM, because both copies may have written to them"
	return w.changeDepartures(ctx, facts, slices.Clone)
}
