package restart

import (
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

// lossOfN1 returns the open loss of n1, which went down a second after the VMs of the inventory were started.
func lossOfN1(s *decide.Inventory) *loss {
	h := s.Hosts[n1]
	h.Machine.Down = s.At.Add(time.Second)
	return &loss{Loss: opennebula.Loss{Open: true, Down: h.Machine.Down, Times: opennebula.LossTimes{Proven: h.Machine.Down}}, machine: h.Machine, host: h}
}

func TestWhichVMsALossHasHit(t *testing.T) {
	for name, c := range map[string]struct {
		state string
		hosts []int
		want  bool
	}{
		"it ran there":               {"RUNNING", []int{n1}, true},
		"it runs elsewhere":          {"RUNNING", []int{n2}, false},
		"it has left the host":       {"RUNNING", []int{n1, n2}, false},
		"it was leaving the host":    {"MIGRATE", []int{n1, n2}, true},
		"it was arriving":            {"MIGRATE", []int{n2, n1}, true},
		"it migrates between others": {"MIGRATE", []int{n3, n2}, false},
		"it was suspended meanwhile": {"SUSPENDED", []int{n1}, false},
	} {
		s := newSurvey()
		vm := add(s, c.state, c.hosts...)
		changeVM(s, vm, func(d *oned.Details) { d.State, d.LCM = stateNumbers(c.state) })
		l := lossOfN1(s)
		l.addHitVMs(s)
		if slices.Contains(l.Pending, vm) != c.want || slices.Contains(l.Migrating, vm) != (c.want && c.state == "MIGRATE") {
			t.Errorf("%s: %+v", name, l.Loss)
		}
	}
}

func TestVMThatARebootedHostRunsIsNotHit(t *testing.T) {
	s := newSurvey()
	down, runs := add(s, "RUNNING", n1), add(s, "RUNNING", n1)
	s.Hosts[n1].Machine.State = hoststate.Up
	s.Hosts[n1].Domains = map[int]bool{runs: false}
	l := lossOfN1(s)
	for range 2 {
		l.addHitVMs(s)
	}
	if !slices.Equal(l.Pending, []int{down}) {
		t.Errorf("%+v", l.Loss)
	}
}

// Cluster time skips the half hour, so the loss seems to be newer than the end of the VM.
func TestVMIsHitAlthoughTheClusterWasOffSince(t *testing.T) {
	s := newSurvey()
	vm := add(s, "POWEROFF", n1)
	s.Details[vm].Placements[0].Action = oned.ActionMonitor
	s.Details[vm].Placements[0].RunEnd = s.Now.Add(time.Minute)
	l := lossOfN1(s)
	s.History = []core.Event{{At: s.At, Wall: s.Now}}
	s.At = s.At.Add(2 * time.Minute)
	s.Now = s.Now.Add(32 * time.Minute)
	l.addHitVMs(s)
	if !slices.Contains(l.Pending, vm) {
		t.Errorf("the VM is not pending: %+v", l.Loss)
	}
}

// The fence has made the VM's start fail, and the host has booted ten minutes later.
func TestBootDoesNotHideAStorageFence(t *testing.T) {
	fence := &opennebula.StorageFence{Heard: core.Time(time.Second), Proven: core.Time(time.Minute)}
	for name, c := range map[string]struct {
		lastLoss core.Time
		isHit    bool
	}{
		"no pass has seen the fence":     {0, true},
		"an earlier loss has handled it": {fence.Proven, false},
	} {
		s := newSurvey()
		vm := add(s, "POWEROFF", n1)
		h := s.Hosts[n1]
		h.Machine = hoststate.Machine{
			State: hoststate.Up, Proof: core.ProofRebooted, Heard: core.Time(10 * time.Minute), Down: core.Time(11 * time.Minute), Fence: fence,
		}
		l := &loss{Loss: opennebula.Loss{Down: c.lastLoss}, machine: h.Machine, host: h}
		l.begin(&core.State{}, 0)
		l.addHitVMs(s)
		if slices.Contains(l.Pending, vm) != c.isHit {
			t.Errorf("%s: pending are %v", name, l.Pending)
		}
	}
}

// The VM was being shut down at the loss.
func TestVMStaysOffUntilSomebodyStartsIt(t *testing.T) {
	for name, c := range map[string]struct {
		state               hoststate.State
		started             time.Duration // after the inventory's time
		staysOff, isPending bool
	}{
		"nobody has started it":                  {hoststate.Up, 0, true, false},
		"it was started after the boot":          {hoststate.Up, time.Minute, false, false},
		"nobody has started it on the dead host": {hoststate.Off, 0, true, false},
		"a start was tried on the dead host":     {hoststate.Off, time.Minute, false, true},
	} {
		s := newSurvey()
		vm := add(s, "RUNNING", n1)
		s.ReadAt = s.Now.Add(c.started)
		s.Details[vm].Placements[0].Run = s.ReadAt
		s.Hosts[n1].Machine.State = c.state
		l := lossOfN1(s)
		l.Left = []int{vm}
		l.addHitVMs(s)
		if slices.Contains(l.Left, vm) != c.staysOff || slices.Contains(l.Pending, vm) != c.isPending {
			t.Errorf("%s: %+v", name, l.Loss)
		}
	}
}

// Each VM costs a call of OpenNebula, and a cloud may have thousands.
func TestDetailsAreReadOnlyForVMsThatMayBeHit(t *testing.T) {
	listed := func(state string, host int, action oned.Action) oned.VM {
		vm := oned.VM{ID: 7, HostID: host, Action: action}
		vm.State, vm.LCM = stateNumbers(state)
		return vm
	}
	proven := func(*loss) {}
	for name, c := range map[string]struct {
		vm     oned.VM
		change func(*loss)
		want   bool
	}{
		"it ran there":              {listed("RUNNING", n1, 0), proven, true},
		"it runs elsewhere":         {listed("RUNNING", n2, 0), proven, false},
		"it migrates to any host":   {listed("MIGRATE", n2, 0), proven, true},
		"it stopped there":          {listed("POWEROFF", n1, oned.ActionMonitor), proven, true},
		"it stopped elsewhere":      {listed("POWEROFF", n2, oned.ActionMonitor), proven, false},
		"a user has powered it off": {listed("POWEROFF", n1, oned.ActionPoweroff), proven, false},
		"it is suspended":           {listed("SUSPENDED", n1, oned.ActionMonitor), proven, false},
		"it has been moved":         {listed("BOOT", n2, 0), func(l *loss) { l.Pending = []int{7} }, true},
		"the host is only silent":   {listed("RUNNING", n1, 0), func(l *loss) { l.Down, l.Pending = 0, []int{7} }, false},
		"the loss is over":          {listed("RUNNING", n1, 0), func(l *loss) { l.Open = false }, false},
		"it precedes a rollback":    {listed("RUNNING", n1, 0), func(l *loss) { l.isOutdated = true }, false},
		"the machine is not a host": {listed("RUNNING", n1, 0), func(l *loss) { l.host = nil }, false},
	} {
		l := lossOfN1(newSurvey())
		c.change(l)
		if got := l.concerns(c.vm); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

// Another loss may have read the details of the VM.
func TestOnlyAProvenLossOfThePresentVolumeGetsVMs(t *testing.T) {
	for name, change := range map[string]func(*loss){
		"it is only silent":      func(l *loss) { l.Down = 0 },
		"it precedes a rollback": func(l *loss) { l.isOutdated = true },
	} {
		s := newSurvey()
		add(s, "RUNNING", n1)
		l := lossOfN1(s)
		change(l)
		if p := listWanted(s, []*loss{l}, nil); len(p) > 0 {
			t.Errorf("%s: %+v", name, p)
		}
	}
}

func TestOnlyOperationsOfOthersOnLiveHostsOccupyTheDrivers(t *testing.T) {
	s, r := newSurvey(), New(Parts{})
	add(s, "BACKUP", n2)
	r.vms[add(s, "BOOT", n2)] = &decide.Record{}
	add(s, "RUNNING", n2)
	add(s, "BOOT", n1)
	r.vms[add(s, "BOOT", n3)] = &decide.Record{Started: true}
	if got := r.reader.countOperations(s); got != 2 {
		t.Errorf("%d operations, want 2", got)
	}
}

// A blackout has emptied the clock battery of the next holder.
func TestVMsRestartIfTheClockIsBehind(t *testing.T) {
	for _, behind := range []time.Duration{time.Hour, 17 * 365 * 24 * time.Hour} {
		inWorld(t, func(w *world) {
			running, off := w.addVM("RUNNING", n1), w.addVM("POWEROFF", n1)
			for _, vm := range w.vms {
				p := &vm.Placements[0]
				p.Start, p.Prolog, p.Run = p.Start.Add(behind), p.Prolog.Add(behind), p.Run.Add(behind)
			}
			off.Placements[0].Action, off.Placements[0].RunEnd = oned.ActionMonitor, off.Placements[0].Run // by its guest, before the blackout
			w.start()
			w.change(time.Minute, func() { w.boot(n1) })
			w.wantOn(running, n1)
			w.wantOn(off)
		})
	}
}
