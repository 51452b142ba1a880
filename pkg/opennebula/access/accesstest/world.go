package accesstest

import (
	"cmp"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
)

// This file is the world around Oned: drivers that succeed on each host that is not dead, and monitoring agents. It has no
// goroutine. What is due happens before the next call.

const (
	stepTakes = 3 * time.Second
	// noticeAfter is how long a dead host stays in use after a change of its state.
	noticeAfter = 10 * time.Second
)

type step struct {
	at time.Time
	do func()
}

// After changes OpenNebula later.
func (o *Oned) After(delay time.Duration, do func()) { o.addStep(time.Now().Add(delay), do) }

func (o *Oned) addStep(at time.Time, do func()) {
	o.steps = append(o.steps, step{at, do})
	slices.SortStableFunc(o.steps, func(a, b step) int { return a.at.Compare(b.at) })
}

// advance gives the model what the test has changed, and does what is due.
func (o *Oned) advance() {
	o.model = onedtest.Cloud{World: world{o}, Observer: onedtest.NoObserver{}, Site: o.Site}
	for _, h := range o.Hosts {
		o.model.Hosts = append(o.model.Hosts, &h.Host)
	}
	for _, vm := range o.VMs {
		o.model.VMs = append(o.model.VMs, &vm.VM)
	}
	for len(o.steps) > 0 && !o.steps[0].at.After(time.Now()) {
		due := o.steps[0]
		o.steps, o.now = o.steps[1:], due.at
		due.do()
	}
	o.now = time.Now()
	for _, h := range o.Hosts {
		o.monitor(h)
	}
}

func (o *Oned) monitor(h *Host) {
	if !h.Dead && !h.NoAgent {
		h.Heard = o.now.Truncate(30 * time.Second)
	} else if h.Heard.IsZero() {
		h.Heard = o.now.Add(-time.Hour)
	}
	h.DataAt = h.Heard.Truncate(2 * time.Minute)
	if h.Dead && h.State != oned.HostError && o.now.Sub(h.Enabled) > noticeAfter {
		o.model.MonitoringFails(&h.Host)
	}
	for _, vm := range o.VMs {
		if vm.Last().HostID == h.ID {
			vm.Heard = cmp.Or(vm.Polled, h.Heard)
		}
	}
}

// world implements onedtest.World.
type world struct{ o *Oned }

func (w world) Now() time.Time                       { return w.o.now }
func (w world) After(delay time.Duration, do func()) { w.o.addStep(w.o.now.Add(delay), do) }
func (w world) Soon(do func())                       { do() }
func (w world) Reaches(h *onedtest.Host) bool        { return !w.o.Host(h.ID).Dead }

func (w world) StartAgent(h *onedtest.Host) {
	w.o.Host(h.ID).NoAgent = false
	if w.Reaches(h) {
		w.o.model.ReportedSize(h)
	}
}

// drive finishes an operation after stepTakes. On a dead host it never ends.
func (w world) drive(vm *onedtest.VM, finish func()) {
	turn := vm.Turn
	w.After(stepTakes, func() {
		if vm.Turn == turn && !w.o.Host(vm.Last().HostID).Dead {
			finish()
		}
	})
}

func (w world) Prolog(vm *onedtest.VM) { w.drive(vm, func() { w.o.model.Prepared(vm) }) }

func (w world) Deploy(vm *onedtest.VM, _ time.Duration) {
	w.drive(vm, func() { w.o.model.Booted(vm, true) })
}

func (w world) MigrateLive(vm *onedtest.VM) {
	w.drive(vm, func() {
		own := w.o.VMs[vm.ID-1]
		if own.FailsLive {
			vm.Message = "Unsafe migration"
		}
		w.o.model.Migrated(vm, !own.FailsLive)
		own.FailsLive = false
	})
}

// PowerOff and Terminate never end, because a test decides whether the guest obeys.
func (world) PowerOff(*onedtest.VM, bool) {}
func (world) Terminate(*onedtest.VM)      {}
