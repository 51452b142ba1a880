package opennebula

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// UnconfirmedVMs contains a row for each front-end whose volume was rolled back, restored or claimed.
var UnconfirmedVMs = table.Table[Unconfirmed]{Name: "unconfirmed-vms"}

// MaxUnconfirmed limits the IDs in one row, so that the row stays within the size limit of a table.
const MaxUnconfirmed = 1500

// Unconfirmed lists the VMs that an earlier state of OpenNebula's database has as running, and that no host has
// confirmed since. A user may have deleted such a VM, or given its disk to another VM, so keepone never starts it.
type Unconfirmed struct {
	Turn core.Time // core.TurnedBack.At of the rollback, restore or claim
	VMs  []int     `json:",omitempty"` // sorted
	// AndAbove means that the list is incomplete: each VM with a higher ID than those in VMs is unconfirmed too.
	AndAbove bool   `json:",omitempty"`
	Groups   []Wait `json:",omitempty"` // the same VMs by their reason, for the status
}

// UnconfirmedOf returns the unconfirmed VMs of a front-end. After a rollback, restore or claim of its volume, all VMs are
// unconfirmed until the hosts have been queried.
func UnconfirmedOf(s *core.State, service core.ServiceName) Unconfirmed {
	turn := s.Services[service].TurnedBack
	if turn.Cause == "" {
		return Unconfirmed{}
	}
	row, has := UnconfirmedVMs.Get(s, string(service))
	if !has || row.Value.Turn != turn.At {
		return Unconfirmed{Turn: turn.At, AndAbove: true}
	}
	return row.Value
}

// Has reports whether the list contains a VM.
func (u Unconfirmed) Has(vm int) bool {
	at, listed := slices.BinarySearch(u.VMs, vm)
	return listed || (u.AndAbove && at == len(u.VMs))
}

// IsEmpty reports whether every VM is confirmed.
func (u Unconfirmed) IsEmpty() bool { return len(u.VMs) == 0 && !u.AndAbove }

// unconfirmedProblems names the unconfirmed VMs of each front-end.
func unconfirmedProblems(snapshot api.Snapshot, list *status.Problems) {
	state := &snapshot.State
	for _, service := range slices.Sorted(maps.Keys(state.Rows(UnconfirmedVMs.Name))) {
		for _, group := range UnconfirmedOf(state, core.ServiceName(service)).Groups {
			list.Add(status.Finding{
				Kind: kindUnconfirmed, Subject: status.AboutService(service),
				Title: status.Fact("%s", group.vms()),
				Cause: group.Reason,
				Steps: []string{fmt.Sprintf("keepone does not start such a VM. `keepone opennebula reconcile %s` says what to check", service)},
			})
		}
	}
}

// rollbackStartTime is more than a rollback needs from its announcement until its request.
const rollbackStartTime = time.Minute

// rollbackProblems returns a problem for each front-end that has kept running through a rollback that is over. keepone
// distrusts its database from the announcement on, and compares it with the hosts only under a later grant.
func rollbackProblems(snapshot api.Snapshot, list *status.Problems) {
	state := &snapshot.State
	for _, name := range state.ServiceNames() {
		service := state.Services[name]
		runsAsBefore := service.Grant != nil && service.Grant.Phase == core.PhaseRunning && !service.IsTurnedBack()
		_, restarts := Restarts(&snapshot.State, name)
		hasEnded := !state.RollsBack(name) && snapshot.Facts.Now.Sub(service.TurnedBack.At) > rollbackStartTime
		awaitsComparison := service.TurnedBack.Pending() && service.IsTurnedBack()
		isGateClosed := state.Level >= core.LevelSafeDefaults
		holdsVMsUp := restarts || isGateClosed
		if awaitsComparison && hasEnded && holdsVMsUp {
			title := status.Fact("restarts of VMs are suspended until keepone has compared the database with every host")
			if isGateClosed {
				title = status.Fact("nobody can start, stop or change a VM until keepone has compared the database with every host")
			}
			list.Add(status.Finding{
				Kind: kindComparison, Subject: status.AboutService(name), JoinsCard: status.CardID(KindRepair, name),
				Title: title,
				Steps: []string{fmt.Sprintf("`keepone opennebula reconcile %s` shows what the comparison waits for", name)},
			})
		}
		if !service.TurnedBack.Pending() || !runsAsBefore || !hasEnded {
			continue
		}
		text := fmt.Sprintf("a %s was started but not completed, so keepone restarts no VMs of lost hosts", service.TurnedBack.Cause)
		if lost := machinesDownSince(snapshot, service.TurnedBack.At); len(lost) > 0 {
			text += ". Hosts that were off or have rebooted since then: " + phrase.List(lost)
		}
		list.Add(status.Finding{
			Kind: KindRollbackNotDone, Subject: status.AboutService(name),
			Title: status.Fact("%s", text),
			Steps: []string{fmt.Sprintf("run `keepone switchover %s`. keepone then compares the VMs with the hosts", name)},
		})
	}
}

// machinesDownSince returns the nodes and hosts that were proven off, or have booted, after a time. While restarts are
// suspended, no row of Losses lists their VMs.
func machinesDownSince(snapshot api.Snapshot, since core.Time) []string {
	state := &snapshot.State
	var names []string
	for _, machine := range state.Spec.Machines() {
		guard, hasGuard := Guards.Get(state, string(machine.Name))
		heard := snapshot.Facts.View.Hosts[machine.Name].BootID
		isBootStored := guard.Value.Booted != 0 && guard.At > since
		isBootNew := hasGuard && heard != "" && heard != guard.Value.Boot // a suspended restart does not store it
		wentDown := isBootStored || isBootNew || state.Machines[machine.Name].LastDown() > since
		if wentDown && !machine.Witness {
			names = append(names, string(machine.Name))
		}
	}
	return names
}
