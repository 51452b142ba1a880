package restart

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// slowCloud is a world in which a migration takes a moment, and leaves the VM in PROLOG_MIGRATE_UNKNOWN.
type slowCloud struct {
	*world
	sending, most *int
}

func (c slowCloud) Migrate(ctx context.Context, id, host int) error {
	c.mu.Lock()
	*c.sending++
	*c.most = max(*c.most, *c.sending)
	c.mu.Unlock()
	time.Sleep(time.Millisecond)
	return c.send(ctx, nil, "migrate "+c.vms[id].name, func() {
		*c.sending--
		c.place(c.vms[id], oned.Placement{HostID: host, Prolog: time.Now()})
		c.vms[id].set("PROLOG_MIGRATE_UNKNOWN")
	})
}

// startSlowly runs a Restarter whose VMs never finish their start. It returns the highest number of commands at the same time.
func (w *world) startSlowly() *int {
	cloud := slowCloud{w, new(int), new(int)}
	r := w.restarter()
	r.Cloud = cloud
	done := make(chan struct{})
	go func() {
		defer close(done)
		r.Run(w.t.Context())
	}()
	w.t.Cleanup(func() { <-done })
	w.pass(time.Second)
	w.change(0, func() { w.fullLists = 0 })
	return cloud.most
}

func (w *world) addVMs(count, host int) {
	for range count {
		w.addVM("RUNNING", host)
	}
}

func (w *world) countStarting() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(slices.DeleteFunc(slices.Clone(w.vms), func(vm *worldVM) bool { return vm.state() != "PROLOG_MIGRATE_UNKNOWN" }))
}

func TestStartsPerHostFollowItsSize(t *testing.T) {
	for _, c := range []struct{ cores, setting, want int }{{0, 0, 4}, {4, 0, 4}, {20, 0, 10}, {256, 0, 15}, {256, 4, 4}, {4, 16, 16}} {
		inWorld(t, func(w *world) {
			w.addVMs(40, n1)
			w.hosts[n2].Cores = c.cores
			w.hosts[n3].Cores = c.cores
			w.state.Spec.Services[0].Guests = core.GuestsSpec{StartsPerHost: c.setting}
			atOnce := w.startSlowly()
			w.change(time.Second, func() { w.cutPower(n1) })
			if got := w.countStarting(); got != 2*c.want || *atOnce != decide.CommandsAtOnce {
				t.Errorf("%+v: %d VMs start on two hosts, with up to %d commands at once", c, got, *atOnce)
			}
		})
	}
}

func TestPassesReadOnlyWhatTheyNeedWhileVMsStart(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVMs(20, n1)
		w.startSlowly()
		w.change(detailsValid-time.Second, func() { w.cutPower(n1) })
		w.mu.Lock()
		// Once as RUNNING, once before its clients are cut off, and once as UNKNOWN.
		if last := w.vms[19]; w.fullLists != 0 || last.reads != 3 {
			t.Errorf("all VMs were listed %d times, and a VM that waits was read %d times", w.fullLists, last.reads)
		}
		w.mu.Unlock()
		w.change(selectFor, func() { w.vms[19].Needs.NoRestart = true })
		if left := w.row().Left; w.fullLists != 1 || !slices.Equal(left, []int{19}) {
			t.Errorf("later all VMs were listed %d times, and %v stay off", w.fullLists, left)
		}
	})
}

func TestVMThatItsHostDoesNotListIsRestarted(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("RUNNING", n1).unlisted = true
		w.start()
		w.pass(time.Second)
		w.change(time.Second, func() { w.cutPower(n1) })
		w.wantSent("disable n1; lose n1; block client of vm0; migrate vm0 to n2")
	})
}

func TestAllVMsAreListedIfOnedRefusesASelection(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("RUNNING", n1)
		w.broken["VMSet"] = true
		w.start()
		w.change(time.Second, func() { w.cutPower(n1) })
		w.wantSent("disable n1; lose n1; block client of vm0; migrate vm0 to n2")
	})
}

func TestReportAboutALiveHostIsFollowedByACompleteList(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVMs(2, n2)
		r := w.idleRestarter()
		state, _ := w.Watch()
		s, err := r.reader.read(t.Context(), &state, r.powerReader().Machines(t.Context(), &state, w.OwnView(state)))
		if err != nil {
			t.Fatal(err)
		}
		s.VMs = s.VMs[:1]
		r.reader.selection.isPartial = true
		s.Details[0] = w.vms[0].Details
		p := decide.Plan{0: {Command: vmstate.ReportLost}}
		if next := r.reader.planNextReading(s, p, paceBusy); next != paceBusy || !r.reader.selection.needsAll {
			t.Errorf("the next pass has the pace %d, and %+v", next, r.reader.selection)
		}
	})
}

func TestBatches(t *testing.T) {
	s, p := newSurvey(), decide.Plan{}
	for vm, d := range []oned.Details{{}, {Lock: 1}, {}, {}, {Needs: oned.Needs{Priority: 1}}, {}} {
		s.Details[vm] = d
		p[vm] = decide.Decision{Command: vmstate.Migrate}
	}
	p[5] = decide.Decision{Command: vmstate.ReportLost}
	if got := batches(s, p); !slices.EqualFunc(got, [][]int{{4}, {0}, {1}, {2, 3}}, slices.Equal) {
		t.Errorf("the batches are %v", got)
	}
}
