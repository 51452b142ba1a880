package restart

import (
	"fmt"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

func TestExplanationsThatFillTheRowStopNoStart(t *testing.T) {
	inWorld(t, func(w *world) {
		w.state.Level = core.OldestLevel - 1 // with small rows
		for range 10_000 {
			w.addStopped("DONE", n1)
		}
		ids := []int{len(w.vms)}
		ready := w.addStopped("POWEROFF", n2)
		for len(ids) < 3000 {
			ids = append(ids, len(w.vms))
			w.addStopped("POWEROFF", n1)
		}
		w.hosts[n1].libvirtDown = true
		w.putStopped(w.due(ids...))
		if _, err := w.idleRestarter().pass(w.t.Context()); err != nil || len(ready.runsOn) == 0 {
			t.Errorf("the VM of the healthy host runs on %v: %v", ready.runsOn, err)
		}
	})
}

func TestShutdownOfTheLargestCloudFitsIntoItsRow(t *testing.T) {
	inWorld(t, func(w *world) {
		var row opennebula.Stopped
		for i := range 20_000 {
			row.VMs = append(row.VMs, 900_000+i)
		}
		row.ByOpenNebula, row.Doubtful = row.VMs, row.VMs
		w.putStopped(row)
	})
}

func TestOnlyFinishedLossesOfRemovedHostsAreForgotten(t *testing.T) {
	inWorld(t, func(w *world) {
		w.state.Level = core.OldestLevel - 1 // with 256 rows
		db := w.addStopped("UNKNOWN", n3)
		db.Needs.PCI, db.bootFails = true, true
		for i := range 256 {
			loss := opennebula.Loss{Down: 1}
			if i == 0 {
				loss.Remaining = opennebula.Remaining{Down: 1, VMs: []int{0}}
			}
			state, _ := w.Watch()
			command, _ := opennebula.Losses.Put(&state, opennebula.LossKey("one", core.NodeName(fmt.Sprint("gone", i))), loss)
			if _, err := w.Propose(w.t.Context(), command); err != nil {
				t.Fatal(err)
			}
		}
		vm := w.addVM("RUNNING", n1)
		w.loseN1(time.Minute)
		w.wantStarted(vm, true)
		if state, _ := w.Watch(); len(state.Rows(opennebula.Losses.Name)) != 2 || !w.rowOf("gone0").IsUnfinished() {
			t.Errorf("the losses are %+v", opennebula.Losses.All(&state))
		}
	})
}

func TestFirstStartWaitsForFewReports(t *testing.T) {
	inWorld(t, func(w *world) {
		for range 5 * decide.ReportedAhead {
			w.addVM("RUNNING", n1)
		}
		urgent := w.vms[len(w.vms)-1]
		urgent.Needs.Priority = 1
		w.cutPower(n1)
		r := w.idleRestarter()
		if _, err := r.pass(w.t.Context()); err != nil {
			w.t.Fatal(err)
		}
		reported := 0
		for _, vm := range w.vms {
			if vm.state() == "UNKNOWN" {
				reported++
			}
		}
		if reported != decide.CommandsAtOnce || urgent.state() != "UNKNOWN" {
			w.t.Errorf("the first pass has reported %d VMs, and the urgent one is in %s", reported, urgent.state())
		}
		w.start()
		w.pass(time.Minute)
		for _, vm := range w.vms {
			w.wantStarted(vm, true)
		}
	})
}
