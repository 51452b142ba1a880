package restart

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

// This file polls the machines for VMs that have crashed. A node is polled all the time, because that is one call of its
// keeponed. A standalone host needs a login, and is polled only while its heartbeats or the stored crashes give a reason.

// crashWatcher finds the VMs that have crashed.
type crashWatcher struct {
	*run
	crashWatch crashWatch
}

// crashWatch contains the readings. Its zero value is ready for use.
type crashWatch struct {
	mu       sync.Mutex
	readings map[core.NodeName]decide.CrashReading
	polling  map[core.NodeName]bool
	changes  int
}

// watchCrashes polls the machines until ctx is canceled.
func (w *crashWatcher) watchCrashes(ctx context.Context) {
	var polls clock.Group
	defer polls.Wait()
	for {
		state, _ := w.Cluster.Watch()
		for _, machine := range w.machinesToPoll(&state) {
			if !w.crashWatch.begin(machine.Name) {
				continue
			}
			polls.Go(ctx, func(ctx context.Context) {
				node := machine.Name
				if state.Spec.Node(node) == nil {
					node = ""
				}
				askedAt := clock.Now(ctx)
				ctx, cancel := clock.WithTimeout(ctx, queryTimeout)
				defer cancel()
				crashes, err := w.Machines.Crashes(ctx, node, cmp.Or(machine.HostName, string(machine.Name)))
				w.crashWatch.end(machine.Name, askedAt, crashes, err)
			})
		}
		if clock.Pause(ctx, decide.CrashPoll) != nil {
			return
		}
	}
}

func (w *crashWatcher) machinesToPoll(state *core.State) []core.NodeSpec {
	if setup, restarts := opennebula.Restarts(state, w.Service); !restarts || setup.CrashesSince.IsZero() {
		return nil
	}
	down := opennebula.CrashedOf(state, w.Service).Down
	var hosts map[core.NodeName]core.HostView
	if len(state.Spec.Hosts) > 0 {
		hosts = w.Cluster.OwnView(*state).Hosts
	}
	return slices.DeleteFunc(slices.Clone(state.Spec.Machines()), func(m core.NodeSpec) bool {
		host, isStandalone := hosts[m.Name]
		if !isStandalone {
			return m.Witness || state.Nodes[m.Name].State != core.NodeOnline
		}
		hasCrashed := func(c libvirt.Crash) bool { return c.Since == libvirt.StillDown }
		hadCrash := slices.ContainsFunc(w.crashWatch.reading(m.Name).Crashes, hasCrashed)
		isAwaited := slices.ContainsFunc(down, func(c opennebula.Crash) bool { return c.Machine == m.Name })
		hasReason := host.HasCrash || hadCrash || isAwaited
		return host.Live != core.LiveOnline || !hasReason
	})
}

// begin reports whether a poll of the machine may start, because none is running.
func (w *crashWatch) begin(machine core.NodeName) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.polling == nil {
		w.polling = map[core.NodeName]bool{}
		w.readings = map[core.NodeName]decide.CrashReading{}
	}
	isIdle := !w.polling[machine]
	w.polling[machine] = true
	return isIdle
}

// end stores the result of a poll.
func (w *crashWatch) end(machine core.NodeName, askedAt time.Time, crashes []libvirt.Crash, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.polling, machine)
	last := w.readings[machine]
	if err != nil {
		last.Failure = core.Truncate(err.Error(), decide.MaxReason)
		w.readings[machine] = last
		return
	}
	isSame := func(a, b libvirt.Crash) bool { return a.VM == b.VM && a.At.Equal(b.At) && a.Since == b.Since }
	wasOutdated := askedAt.Sub(last.AskedAt) > decide.CrashesValid
	// The report of a guest's fault may have been postponed, so each minute begins with a pass while one is listed.
	hasFault := slices.ContainsFunc(crashes, func(c libvirt.Crash) bool { return c.Since == libvirt.Survived })
	isReminder := hasFault && askedAt.Minute() != last.AskedAt.Minute()
	if !slices.EqualFunc(crashes, last.Crashes, isSame) || (wasOutdated && len(crashes) > 0) || isReminder {
		w.changes++
	}
	w.readings[machine] = decide.CrashReading{AskedAt: askedAt, Crashes: crashes}
}

func (w *crashWatch) reading(machine core.NodeName) decide.CrashReading {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.readings[machine]
}

// version returns a number that changes with the readings.
func (w *crashWatch) version() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.changes
}
