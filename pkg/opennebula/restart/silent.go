package restart

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
	"github.com/keepone-ha/keepone/pkg/status"
)

// The time between two requests to fence a machine doubles from the first to the last.
const (
	firstFencePause = 15 * time.Second
	lastFencePause  = 10 * time.Minute
)

// LoginAhead is how long before the request to fence a machine that hangs the login there begins. It covers the login's
// timeout, and the pause between two passes.
const LoginAhead = 4 * time.Second

// fenceRequester gets the proof for a silent machine whose VMs could run elsewhere. core and package hostfence may still refuse.
type fenceRequester struct {
	*run
	reader *cloudReader

	view    core.View // of the leader, at the start of the pass
	viewAt  core.Time
	fences  map[core.NodeName]*fenceTry
	storage map[core.NodeName]*storageAttempt
	fencing clock.Group
}

func newFenceRequester(shared *run, reader *cloudReader) *fenceRequester {
	return &fenceRequester{run: shared, reader: reader, fences: map[core.NodeName]*fenceTry{}, storage: map[core.NodeName]*storageAttempt{}}
}

// prepareFences begins the checks for the machines that will soon have been silent for guests_after.
func (f *fenceRequester) prepareFences(ctx context.Context, state *core.State, machines []hoststate.Machine) {
	after := state.GuestsAfter(f.Service)
	for _, m := range machines {
		isDueSoon := m.Silent >= after-LoginAhead && m.Silent < after
		if m.State == hoststate.Silent && m.BMC.On && isDueSoon {
			f.Machines.PrepareFence(ctx, m.Name)
		}
	}
}

// fenceTry is the newest request to fence a silent machine.
type fenceTry struct {
	silence core.Time // the last heartbeat before it

	mu      sync.Mutex
	open    bool
	failure string
	isWait  bool // the failure is a TooEarlyError
	next    time.Time
	pause   time.Duration
}

func (t *fenceTry) isOpen() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.open
}

func (t *fenceTry) forgetFailure() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.failure, t.isWait = "", false
}

// updateSilent handles a loss whose machine is not proven off. Nothing of it starts elsewhere (I3).
func (f *fenceRequester) updateSilent(ctx context.Context, state *core.State, s *decide.Inventory, l *loss, p decide.Plan) pace {
	l.Pending = s.MeantToRunOn(l.host, l.Times.Heard)
	switch l.machine.State {
	case hoststate.Up, hoststate.Off: // it sends heartbeats again, or its proof is older than the setup or the state of the volume
		l.Loss, l.allClear = opennebula.Loss{Down: l.machine.Down}, l.Told.At != 0 && l.machine.State == hoststate.Up
		return paceNone
	case hoststate.Silent:
		f.fenceIfDue(ctx, state, s, l, p)
	case hoststate.Unknown:
		isSlow := s.At.Sub(l.machine.Down) >= bootTime
		if isSlow && len(l.Pending) > 0 && isSwitchedOnAgain(state, l.machine) {
			l.Obstacle, l.Advice = slowBoot(l.machine)
			l.NeedsConfirmation = l.machine.IsNode
		}
	}
	return paceWatch
}

// updateSilentAgain handles a machine that is silent before its last loss is closed. VMs may have started there since that
// loss, and the status has to name them if no fence follows.
func (f *fenceRequester) updateSilentAgain(ctx context.Context, state *core.State, s *decide.Inventory, l *loss, p decide.Plan) {
	f.fenceIfDue(ctx, state, s, l, p)
	l.addUnreachableVMs(s)
}

// addUnreachableVMs lists the VMs about which nothing is known while the loss has an obstacle.
func (l *loss) addUnreachableVMs(s *decide.Inventory) {
	if l.Obstacle == "" {
		return
	}
	for _, vm := range s.ActiveOn(l.host) {
		if !slices.Contains(l.Pending, vm) && !slices.Contains(l.Left, vm) {
			l.Unreachable = append(l.Unreachable, vm)
		}
	}
}

// fenceIfDue requests the fence of a silent machine, or records why it does not. core and the front-end's checks may still
// refuse the request. A host whose BMC reports off is fenced immediately, because that only commits the proof.
func (f *fenceRequester) fenceIfDue(ctx context.Context, state *core.State, s *decide.Inventory, l *loss, p decide.Plan) {
	m, after := l.machine, state.GuestsAfter(f.Service)
	noStorageFence, isPending := f.storageObstacle(state, m.Name)
	deviceResponds := m.BMC.On || noStorageFence.Kind == opennebula.FenceDeviceResponds
	storageVerdict := f.verdict(state, f.intervention(core.StorageFenceForVMs, l))
	if l.host == nil {
		return
	}
	vms := slices.Concat(s.MeantToRunOn(l.host, l.Times.Heard), s.DueOn(l.host), p.HeldUpBy(l.host))
	switch {
	case m.BMC.Off && m.IsNode: // the leader commits the proof of a node
	case m.BMC.Off:
		l.Obstacle = f.requestFence(ctx, l)
	case m.Silent < after || len(vms) == 0:
	case deviceResponds:
		f.powerOffIfAllowed(ctx, state, s, l, vms)
	case f.lacksDevice(state, m) && storageVerdict.Waits():
		l.withhold(state, storageVerdict)
	case !isPending:
		l.Obstacle, l.Advice = noProof(state, m)
		l.NeedsConfirmation = m.IsNode && l.Obstacle != ""
		f.explainNoStorageFence(l, noStorageFence)
	}
}

// intervention returns the question to the gate about the machine of a loss.
func (f *fenceRequester) intervention(kind core.InterventionKind, l *loss) core.Intervention {
	return core.Intervention{Kind: kind, Machine: l.machine.Name, Service: f.Service, IsDisabled: l.host != nil && l.mayBeUnderMaintenance()}
}

// verdict asks the gate with the view of this pass. The best result is core.RuleUnchecked, because Ceph is queried by the
// fence itself.
func (f *fenceRequester) verdict(state *core.State, i core.Intervention) core.Verdict {
	return core.Gate(state, f.view, f.viewAt, i)
}

// powerOffIfAllowed requests the power-off of a silent machine for some of its VMs, or records why the gate withholds it.
func (f *fenceRequester) powerOffIfAllowed(ctx context.Context, state *core.State, s *decide.Inventory, l *loss, vms []int) {
	i := f.intervention(core.PowerOffForVMs, l)
	verdict := f.verdict(state, i)
	if verdict.Rule == core.RuleUnchecked && !f.isBeingFenced(i.Machine) {
		gains, err := f.gainsFromFence(ctx, s, l.host, vms)
		if err != nil {
			l.Obstacle = fmt.Sprintf("keepone can't read the VMs of %s: %s", i.Machine, core.Truncate(err.Error(), decide.MaxReason))
			return
		}
		i.NoGain = !gains
		verdict = f.verdict(state, i)
	}
	if verdict.Rule != core.RuleUnchecked {
		if try := f.fences[i.Machine]; try != nil {
			try.forgetFailure() // it would be shown again during the next request, however old it is by then
		}
		l.withhold(state, verdict)
		return
	}
	l.Obstacle = f.requestFence(ctx, l)
	if l.Obstacle != "" {
		l.Advice = ifItHangs(i.Machine)
	}
}

func ifItHangs(machine core.NodeName) string {
	return fmt.Sprintf("Check its network. If it hangs: `keepone fence %s`", machine)
}

// withhold records the verdict of the gate as the obstacle of a loss.
func (l *loss) withhold(state *core.State, verdict core.Verdict) {
	name := l.machine.Name
	switch {
	case verdict.Rule == core.RuleSilence: // the leader has received one heartbeat more than this node
	case verdict.Rule == core.RuleRebooting:
		l.Obstacle, l.Advice = slowBoot(l.machine)
		l.NeedsConfirmation = true
	case verdict.Waits():
		l.Obstacle = fmt.Sprintf("%s is not fenced yet, because %s", name, verdict.Reason)
		l.Advice = status.SkipWait(state, name)
		l.MayPass = true
	default:
		l.Obstacle = fmt.Sprintf("%s is silent, and is not powered off, because %s", name, verdict.Reason)
		l.Advice = ifItHangs(name)
		l.MayPass = l.isBrief()
	}
}

// isBrief reports whether the machine has been silent for less time than a switch needs to reboot.
func (l *loss) isBrief() bool { return l.machine.Silent < core.NetworkEventWait }

// mayBeUnderMaintenance reports whether an operator or a drain has taken the host out of use. The restart does that too: it
// disables a lost host, and sets a host offline to start its monitoring agent.
func (l *loss) mayBeUnderMaintenance() bool {
	if l.host.Lost {
		return false
	}
	if l.host.State == oned.HostOffline {
		return !l.isOfflineForAgent()
	}
	return l.host.State == oned.HostDisabled
}

// noProof returns why a machine whose BMC does not respond can't be proven off, and what to do.
func noProof(state *core.State, m hoststate.Machine) (obstacle, advice string) {
	obstacle = fmt.Sprintf("%s is silent and may still run them: its BMC can't be read, and reports %s", m.Name, core.Truncate(m.BMC.Failure, decide.MaxReason))
	switch spec := state.Spec.Machine(m.Name); {
	case spec == nil || spec.BMC == nil:
		obstacle = fmt.Sprintf("%s is silent and may still run them: it has no BMC in the cluster document", m.Name)
	case m.BMC.Failure == "": // the BMC has not responded yet, and its timeout has not expired
		return "", ""
	}
	return obstacle, fmt.Sprintf("Pull its power cord. Only then: `keepone fence confirm %s`", m.Name)
}

// explainNoStorageFence adds to the obstacle of a loss why the machine is not cut off from Ceph either.
func (f *fenceRequester) explainNoStorageFence(l *loss, obstacle opennebula.FenceObstacle) {
	switch {
	case l.Obstacle == "" || f.StorageFencer == nil:
		return
	case !obstacle.Exists() || obstacle.Kind == opennebula.FenceNoDatastore:
		l.Advice += ". A switched PDU as a second fence device would protect VMs whose disks are not all on Ceph"
		return
	}
	l.MayPass = l.isBrief() && obstacle.MayPass()
	l.Obstacle += ". It is not cut off from Ceph, because " + obstacle.Text()
	if obstacle.Kind == opennebula.FenceSignOfLife {
		l.Advice = "It still runs, so try to repair its network first. If that fails: " + l.Advice
	}
	if obstacle.Kind == opennebula.FenceNoPermission { // no other cause can be removed while the machine is silent
		l.Advice += ". Or " + obstacle.Advice(f.Service)
	}
}

// slowBoot returns the obstacle and the advice for the VMs of a machine that was powered on after its proof.
func slowBoot(m hoststate.Machine) (obstacle, advice string) {
	obstacle = fmt.Sprintf("%s was off, has been powered on again, and has not booted yet", m.Name)
	if !m.IsNode {
		return obstacle, "Wait. It gets five minutes to boot"
	}
	return obstacle, fmt.Sprintf("If it does not boot, pull its power cord. Only then: `keepone fence confirm %s`", m.Name)
}

// requestFence begins a request unless one is open or has just failed. It returns why the last one has failed.
func (f *fenceRequester) requestFence(ctx context.Context, l *loss) string {
	try := f.fences[l.machine.Name]
	if try == nil || try.silence != l.Times.Heard {
		try = &fenceTry{silence: l.Times.Heard}
		f.fences[l.machine.Name] = try
	}
	try.mu.Lock()
	defer try.mu.Unlock()
	l.MayPass = l.isBrief() || try.isWait
	if try.open || clock.Now(ctx).Before(try.next) {
		return try.failure
	}
	try.open = true
	name := l.host.Name
	f.fencing.Go(f.running, func(ctx context.Context) {
		err := f.Machines.Fence(ctx, name)
		try.mu.Lock()
		defer try.mu.Unlock()
		try.pause = min(max(2*try.pause, firstFencePause), lastFencePause)
		if rpc.IsRefused(err) { // the machine seems well, which can change at any time, and a refusal commits nothing
			try.pause = firstFencePause
		}
		try.open, try.failure = false, ""
		_, try.isWait = errors.AsType[TooEarlyError](err)
		try.next = clock.Now(ctx).Add(try.pause)
		if err != nil {
			try.failure = core.Truncate(strings.TrimSuffix(err.Error(), "."), 2*decide.MaxReason)
		}
	})
	return try.failure
}
