package restart

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file takes a lost host out of use in OpenNebula, and returns it.

// hostKeeper decides whether OpenNebula may use a host.
type hostKeeper struct {
	*run
	hypervisors *hypervisors

	swept       bool                // a pass has searched for hosts that an earlier state of the volume lists as lost
	agents      map[int]*agentStart // by host
	loginChecks map[int]*loginCheck // by host
	cordons     cordons
}

func newHostKeeper(shared *run, queried *hypervisors) *hostKeeper {
	return &hostKeeper{
		run: shared, hypervisors: queried, agents: map[int]*agentStart{}, loginChecks: map[int]*loginCheck{},
		cordons: cordons{done: map[core.NodeName]bool{}},
	}
}

// disable disables every host that is off before any VM moves, because OpenNebula would place VMs there.
func (k *hostKeeper) disable(ctx context.Context, losses []*loss) error {
	for _, l := range losses {
		h := l.host
		if !l.Open || h == nil || !h.IsOff() {
			continue
		}
		isOfflineForAgent := l.isOfflineForAgent()
		l.Return = ""
		if h.State == oned.HostOffline && !isOfflineForAgent {
			continue
		}
		if err := k.disableHost(ctx, h, "disabled a lost host in OpenNebula"); err != nil {
			return err
		}
	}
	return nil
}

// disableHost disables a host unless it is disabled. The mark comes first, because keepone enables only what it has disabled.
func (k *hostKeeper) disableHost(ctx context.Context, h *decide.Host, message string) error {
	if h.State == oned.HostDisabled {
		return nil
	}
	if err := k.Cloud.MarkLost(ctx, h.ID, true); err != nil {
		return err
	}
	if err := k.Cloud.SetHost(ctx, h.ID, oned.DisableHost); err != nil {
		return err
	}
	h.State = oned.HostDisabled
	h.Lost = true
	k.Log.Info(message, "service", string(k.Service), "host", h.Name)
	return nil
}

// sweep enables hosts that are marked as lost without an open loss: those that were only silent, and those with a mark from an
// earlier state of the volume.
func (k *hostKeeper) sweep(ctx context.Context, state *core.State, s *decide.Inventory, losses []*loss) error {
	if err := k.finishAgentRestarts(ctx, state, s, losses); err != nil {
		return err
	}
	isDone := true
	for _, h := range s.Hosts {
		hasOpenLoss := slices.ContainsFunc(losses, func(l *loss) bool { return l.isProven() && l.host == h })
		if !h.Lost || hasOpenLoss || h.Machine.Name == "" {
			continue
		}
		if h.Machine.State != hoststate.Up {
			isDone = false
			continue
		}
		var err error
		switch {
		case !isForKeeponeToEnable(state, h):
			err = k.leaveAsItIs(ctx, h)
		case mayLackAgent(s, h):
			err = k.enableWithNewAgent(ctx, state, h)
		default:
			err = k.enable(ctx, h)
		}
		if err != nil {
			return err
		}
	}
	k.swept = isDone
	return nil
}

// mayLackAgent reports whether a host has booted since OpenNebula last had data from its monitoring agent.
func mayLackAgent(s *decide.Inventory, h *decide.Host) bool {
	return h.Machine.Down != 0 && !h.Heard.After(s.Wall(h.Machine.Down))
}

// isForKeeponeToEnable reports whether only the loss keeps a host disabled. `keepone undrain` enables a drained node.
func isForKeeponeToEnable(state *core.State, h *decide.Host) bool {
	return h.State == oned.HostDisabled && h.Lost && !state.Nodes[h.Machine.Name].Standby
}

// leaveAsItIs removes keepone's mark from a host without enabling it. A drained node gets the mark of the drain.
func (k *hostKeeper) leaveAsItIs(ctx context.Context, h *decide.Host) error {
	if !h.Lost {
		return nil
	}
	if h.State == oned.HostDisabled {
		if err := k.Cloud.MarkDrained(ctx, h.ID, true); err != nil {
			return err
		}
	}
	return k.Cloud.MarkLost(ctx, h.ID, false)
}

// enable enables a host, and removes keepone's mark.
func (k *hostKeeper) enable(ctx context.Context, h *decide.Host) error {
	if err := k.Cloud.SetHost(ctx, h.ID, oned.EnableHost); err != nil {
		return err
	}
	k.Log.Info("enabled a host in OpenNebula that is back", "service", string(k.Service), "host", h.Name)
	if !h.Lost {
		return nil
	}
	return k.Cloud.MarkLost(ctx, h.ID, false)
}

const (
	// offlinePause races the stop of the agent, which OpenNebula runs for a host that is set offline, and which would
	// also stop the new agent.
	offlinePause = time.Second
	// agentTime is more than a monitoring agent needs for its first report.
	agentTime = time.Minute
	// maxAgentPause is the longest time between two attempts to start the agent. Each failure runs the host hook.
	maxAgentPause = 10 * time.Minute
)

// agentStart is the newest attempt to start the monitoring agent of a host.
type agentStart struct {
	down  core.Time // the boot that it belongs to
	first time.Time // attempt since that boot
	next  time.Time // when to try again
	// offlineAt is when this attempt has set the host offline; zero before that, and once it is enabled again.
	offlineAt time.Time
}

// returnHost makes the next step with a host that has booted. It sets Return to ReturnDone after the last one.
//
// OpenNebula's monitoring agent stops with its host, and OpenNebula may not start it again for many minutes. Without
// the agent the host shows as "on", and OpenNebula notices nothing that happens to its VMs. Setting the host offline and
// then enabling it starts the agent, and the host is "on" only after the agent's first report.
func (k *hostKeeper) returnHost(ctx context.Context, state *core.State, s *decide.Inventory, l *loss) pace {
	var err error
	step := l.Return
	switch step {
	case opennebula.ReturnDone:
	case opennebula.ReturnAgentDue:
		err = k.startAgent(ctx, state, s, l)
	case opennebula.ReturnEnabled:
		k.awaitAgent(s, l)
	default:
		err = k.checkHost(ctx, state, s, l)
	}
	if err != nil {
		l.Obstacle = "OpenNebula does not enable it: " + core.Truncate(err.Error(), decide.MaxReason)
	}
	switch {
	case l.Return == opennebula.ReturnDone:
		return paceNone
	case l.Return != step, l.Return == opennebula.ReturnAgentDue && err == nil:
		return paceBusy
	}
	return paceWatch
}

// isKeptOutOfUse reports whether an operator or a drain wants the host disabled or offline.
func isKeptOutOfUse(state *core.State, h *decide.Host) bool {
	return h.State == oned.HostOffline || (h.State == oned.HostDisabled && !isForKeeponeToEnable(state, h))
}

// checkHost waits until the host is fit for use. The next step is stored before it is made, so that a host that is
// offline after an interruption is not taken for one that an operator has set offline.
func (k *hostKeeper) checkHost(ctx context.Context, state *core.State, s *decide.Inventory, l *loss) error {
	h := l.host
	l.Obstacle, l.Advice = whyUnfit(s, h)
	if l.Obstacle != "" {
		return nil
	}
	if isKeptOutOfUse(state, h) {
		return k.finishReturn(ctx, l)
	}
	if h.State == oned.HostDisabled && !k.hasAllLogins(s, l) {
		return nil
	}
	if h.Heard.After(s.Wall(l.Down)) && !h.State.Failed() && h.State != oned.HostInit { // its agent runs already
		return k.returnWithoutAgentStart(ctx, l)
	}
	// OpenNebula starts the agent over SSH, and a failure sets the host to "err". The test of the login may be wrong, so
	// it only delays this.
	if k.hypervisors.hasLoggedIn(s, h) || s.At.Sub(l.Down) >= bootTime {
		l.Return = opennebula.ReturnAgentDue
	}
	return nil
}

// returnWithoutAgentStart handles a host that OpenNebula has monitored since its boot.
func (k *hostKeeper) returnWithoutAgentStart(ctx context.Context, l *loss) error {
	if l.host.State == oned.HostMonitored {
		return k.finishReturn(ctx, l)
	}
	if err := k.enable(ctx, l.host); err != nil {
		return err
	}
	l.Return = opennebula.ReturnEnabled
	return nil
}

// finishReturn leaves a host in the state that it has.
func (k *hostKeeper) finishReturn(ctx context.Context, l *loss) error {
	if err := k.leaveAsItIs(ctx, l.host); err != nil {
		return err
	}
	l.Return = opennebula.ReturnDone
	return nil
}

// startAgent sets the host offline, and enables it in a later pass.
func (k *hostKeeper) startAgent(ctx context.Context, state *core.State, s *decide.Inventory, l *loss) error {
	h, attempt := l.host, k.agentStartOf(s, l)
	reportMissingAgent(s, l, attempt)
	switch {
	case h.State == oned.HostDisabled && isKeptOutOfUse(state, h):
		return k.finishReturn(ctx, l)
	case attempt.offlineAt.IsZero():
		if err := k.markAgentRestart(ctx, h, true); err != nil {
			return err
		}
		if err := k.Cloud.SetHost(ctx, h.ID, oned.OfflineHost); err != nil {
			return err
		}
		attempt.offlineAt = clock.Now(ctx)
		return nil
	case s.Now.Sub(attempt.offlineAt) < offlinePause:
		return nil
	}
	if err := k.enable(ctx, h); err != nil {
		return err
	}
	pause := min(max(s.Now.Sub(attempt.first), agentTime), maxAgentPause)
	attempt.next = s.Now.Add(pause)
	attempt.offlineAt = time.Time{}
	l.Return = opennebula.ReturnEnabled
	return k.markAgentRestart(ctx, h, false)
}

// awaitAgent waits for the host's first report, and restarts the agent if none arrives.
func (k *hostKeeper) awaitAgent(s *decide.Inventory, l *loss) {
	if l.host.State == oned.HostDisabled && l.host.Lost { // a rollback has undone the last step, and perhaps interrupted it
		l.Return = ""
		return
	}
	switch l.host.State {
	case oned.HostMonitored, oned.HostDisabled, oned.HostOffline: // the last two are somebody else's decision
		l.Return = opennebula.ReturnDone
		return
	}
	attempt := k.agentStartOf(s, l)
	reportMissingAgent(s, l, attempt)
	if s.Now.After(attempt.next) {
		l.Return = opennebula.ReturnAgentDue
	}
}

// agentStartOf returns the attempt for the host's current boot. A new Restarter counts from its first pass.
func (k *hostKeeper) agentStartOf(s *decide.Inventory, l *loss) *agentStart {
	attempt := k.agents[l.host.ID]
	if attempt == nil || attempt.down != l.Down {
		attempt = &agentStart{down: l.Down, first: s.Now, next: s.Now.Add(agentTime)}
		k.agents[l.host.ID] = attempt
	}
	return attempt
}

// isAboutToReturn reports whether a host is out of use only for the few seconds in which its agent starts.
func (k *hostKeeper) isAboutToReturn(s *decide.Inventory, l *loss) bool {
	isStartingAgent := l.Return == opennebula.ReturnAgentDue || l.Return == opennebula.ReturnEnabled
	if !l.isProven() || !l.host.IsUp() {
		return false
	}
	return isStartingAgent && s.Now.Sub(k.agentStartOf(s, l).first) < agentTime
}

func reportMissingAgent(s *decide.Inventory, l *loss, attempt *agentStart) {
	if s.Now.Sub(attempt.first) < agentTime {
		return
	}
	l.Obstacle = fmt.Sprintf("%s is back, but OpenNebula does not monitor it, so it gets no VMs", l.host.Name)
	l.Advice = fmt.Sprintf("`onehost show %d` and /var/log/one/monitor.log in the front-end show why", l.host.ID)
}

// whyUnfit returns why a host that is back can't be used yet, and what to do.
func whyUnfit(s *decide.Inventory, h *decide.Host) (obstacle, advice string) {
	if h.Domains == nil {
		return fmt.Sprintf("libvirt on %s does not respond: %s", h.Name, h.Failure), "Start it there: `systemctl start libvirtd`"
	}
	for _, vm := range s.VMs {
		isListedElsewhere := vm.HostID != h.ID && vmstate.OfListed(vm).Phase != vmstate.Migrating
		if h.Lost && h.Domains.Has(vm.ID) && isListedElsewhere {
			return fmt.Sprintf("VM %s runs on %s, but OpenNebula lists it on %s", core.Truncate(vm.Name, decide.MaxReason), h.Name, cmp.Or(vm.Host, "no host")),
				fmt.Sprintf("Two copies destroy its disks. On %s run `virsh destroy one-%d`", h.Name, vm.ID)
		}
	}
	return "", ""
}
