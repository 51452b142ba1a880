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
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file takes a lost host out of use in OpenNebula, and returns it.

// disable disables every host that is off before any VM moves, because OpenNebula would place VMs there.
func (r *Restarter) disable(ctx context.Context, losses []*loss) error {
	for _, l := range losses {
		h := l.host
		if !l.Open || h == nil || !h.isOff() {
			continue
		}
		isOfflineForAgent := l.isOfflineForAgent()
		l.Return = ""
		if h.State == oned.HostOffline && !isOfflineForAgent {
			continue
		}
		if err := r.disableHost(ctx, h, "disabled a lost host in OpenNebula"); err != nil {
			return err
		}
	}
	return nil
}

// disableHost disables a host unless it is disabled. The mark comes first, because keepone enables only what it has disabled.
func (r *Restarter) disableHost(ctx context.Context, h *host, message string) error {
	if h.State == oned.HostDisabled {
		return nil
	}
	if err := r.Cloud.MarkLost(ctx, h.ID, true); err != nil {
		return err
	}
	if err := r.Cloud.SetHost(ctx, h.ID, oned.DisableHost); err != nil {
		return err
	}
	h.State = oned.HostDisabled
	h.Lost = true
	r.Log.Info(message, "service", string(r.Service), "host", h.Name)
	return nil
}

// sweep enables hosts that are marked as lost without an open loss: those that were only silent, and those with a mark from an
// earlier state of the volume.
func (r *Restarter) sweep(ctx context.Context, state *core.State, s *inventory, losses []*loss) error {
	if err := r.finishAgentRestarts(ctx, state, s, losses); err != nil {
		return err
	}
	isDone := true
	for _, h := range s.hosts {
		hasOpenLoss := slices.ContainsFunc(losses, func(l *loss) bool { return l.isProven() && l.host == h })
		if !h.Lost || hasOpenLoss || h.machine.Name == "" {
			continue
		}
		if h.machine.State != hoststate.Up {
			isDone = false
			continue
		}
		var err error
		switch {
		case !isForKeeponeToEnable(state, h):
			err = r.leaveAsItIs(ctx, h)
		case s.mayLackAgent(h):
			err = r.enableWithNewAgent(ctx, state, h)
		default:
			err = r.enable(ctx, h)
		}
		if err != nil {
			return err
		}
	}
	r.swept = isDone
	return nil
}

// mayLackAgent reports whether a host has booted since OpenNebula last had data from its monitoring agent.
func (s *inventory) mayLackAgent(h *host) bool {
	return h.machine.Down != 0 && !h.Heard.After(s.wall(h.machine.Down))
}

// isForKeeponeToEnable reports whether only the loss keeps a host disabled. `keepone undrain` enables a drained node.
func isForKeeponeToEnable(state *core.State, h *host) bool {
	return h.State == oned.HostDisabled && h.Lost && !state.Nodes[h.machine.Name].Standby
}

// leaveAsItIs removes keepone's mark from a host without enabling it. A drained node gets the mark of the drain.
func (r *Restarter) leaveAsItIs(ctx context.Context, h *host) error {
	if !h.Lost {
		return nil
	}
	if h.State == oned.HostDisabled {
		if err := r.Cloud.MarkDrained(ctx, h.ID, true); err != nil {
			return err
		}
	}
	return r.Cloud.MarkLost(ctx, h.ID, false)
}

// enable enables a host, and removes keepone's mark.
func (r *Restarter) enable(ctx context.Context, h *host) error {
	if err := r.Cloud.SetHost(ctx, h.ID, oned.EnableHost); err != nil {
		return err
	}
	r.Log.Info("enabled a host in OpenNebula that is back", "service", string(r.Service), "host", h.Name)
	if !h.Lost {
		return nil
	}
	return r.Cloud.MarkLost(ctx, h.ID, false)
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
func (r *Restarter) returnHost(ctx context.Context, state *core.State, s *inventory, l *loss) pace {
	var err error
	step := l.Return
	switch step {
	case opennebula.ReturnDone:
	case opennebula.ReturnAgentDue:
		err = r.startAgent(ctx, state, s, l)
	case opennebula.ReturnEnabled:
		r.awaitAgent(s, l)
	default:
		err = r.checkHost(ctx, state, s, l)
	}
	if err != nil {
		l.Obstacle = "OpenNebula does not enable it: " + core.Truncate(err.Error(), maxReason)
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
func isKeptOutOfUse(state *core.State, h *host) bool {
	return h.State == oned.HostOffline || (h.State == oned.HostDisabled && !isForKeeponeToEnable(state, h))
}

// checkHost waits until the host is fit for use. The next step is stored before it is made, so that a host that is
// offline after an interruption is not taken for one that an operator has set offline.
func (r *Restarter) checkHost(ctx context.Context, state *core.State, s *inventory, l *loss) error {
	h := l.host
	l.Obstacle, l.Advice = s.whyUnfit(h)
	if l.Obstacle != "" {
		return nil
	}
	if isKeptOutOfUse(state, h) {
		return r.finishReturn(ctx, l)
	}
	if h.State == oned.HostDisabled && !r.hasAllLogins(s, l) {
		return nil
	}
	if h.Heard.After(s.wall(l.Down)) && !h.State.Failed() && h.State != oned.HostInit { // its agent runs already
		return r.returnWithoutAgentStart(ctx, l)
	}
	// OpenNebula starts the agent over SSH, and a failure sets the host to "err". The test of the login may be wrong, so
	// it only delays this.
	if r.hasLoggedIn(s, h) || s.at.Sub(l.Down) >= bootTime {
		l.Return = opennebula.ReturnAgentDue
	}
	return nil
}

// returnWithoutAgentStart handles a host that OpenNebula has monitored since its boot.
func (r *Restarter) returnWithoutAgentStart(ctx context.Context, l *loss) error {
	if l.host.State == oned.HostMonitored {
		return r.finishReturn(ctx, l)
	}
	if err := r.enable(ctx, l.host); err != nil {
		return err
	}
	l.Return = opennebula.ReturnEnabled
	return nil
}

// finishReturn leaves a host in the state that it has.
func (r *Restarter) finishReturn(ctx context.Context, l *loss) error {
	if err := r.leaveAsItIs(ctx, l.host); err != nil {
		return err
	}
	l.Return = opennebula.ReturnDone
	return nil
}

// startAgent sets the host offline, and enables it in a later pass.
func (r *Restarter) startAgent(ctx context.Context, state *core.State, s *inventory, l *loss) error {
	h, attempt := l.host, r.agentStartOf(s, l)
	s.reportMissingAgent(l, attempt)
	switch {
	case h.State == oned.HostDisabled && isKeptOutOfUse(state, h):
		return r.finishReturn(ctx, l)
	case attempt.offlineAt.IsZero():
		if err := r.markAgentRestart(ctx, h, true); err != nil {
			return err
		}
		if err := r.Cloud.SetHost(ctx, h.ID, oned.OfflineHost); err != nil {
			return err
		}
		attempt.offlineAt = clock.Now(ctx)
		return nil
	case s.now.Sub(attempt.offlineAt) < offlinePause:
		return nil
	}
	if err := r.enable(ctx, h); err != nil {
		return err
	}
	pause := min(max(s.now.Sub(attempt.first), agentTime), maxAgentPause)
	attempt.next = s.now.Add(pause)
	attempt.offlineAt = time.Time{}
	l.Return = opennebula.ReturnEnabled
	return r.markAgentRestart(ctx, h, false)
}

// awaitAgent waits for the host's first report, and restarts the agent if none arrives.
func (r *Restarter) awaitAgent(s *inventory, l *loss) {
	if l.host.State == oned.HostDisabled && l.host.Lost { // a rollback has undone the last step, and perhaps interrupted it
		l.Return = ""
		return
	}
	switch l.host.State {
	case oned.HostMonitored, oned.HostDisabled, oned.HostOffline: // the last two are somebody else's decision
		l.Return = opennebula.ReturnDone
		return
	}
	attempt := r.agentStartOf(s, l)
	s.reportMissingAgent(l, attempt)
	if s.now.After(attempt.next) {
		l.Return = opennebula.ReturnAgentDue
	}
}

// agentStartOf returns the attempt for the host's current boot. A new Restarter counts from its first pass.
func (r *Restarter) agentStartOf(s *inventory, l *loss) *agentStart {
	attempt := r.agents[l.host.ID]
	if attempt == nil || attempt.down != l.Down {
		attempt = &agentStart{down: l.Down, first: s.now, next: s.now.Add(agentTime)}
		r.agents[l.host.ID] = attempt
	}
	return attempt
}

// isAboutToReturn reports whether a host is out of use only for the few seconds in which its agent starts.
func (r *Restarter) isAboutToReturn(s *inventory, l *loss) bool {
	isStartingAgent := l.Return == opennebula.ReturnAgentDue || l.Return == opennebula.ReturnEnabled
	if !l.isProven() || !l.host.isUp() {
		return false
	}
	return isStartingAgent && s.now.Sub(r.agentStartOf(s, l).first) < agentTime
}

func (s *inventory) reportMissingAgent(l *loss, attempt *agentStart) {
	if s.now.Sub(attempt.first) < agentTime {
		return
	}
	l.Obstacle = fmt.Sprintf("%s is back, but OpenNebula does not monitor it, so it gets no VMs", l.host.Name)
	l.Advice = fmt.Sprintf("`onehost show %d` and /var/log/one/monitor.log in the front-end show why", l.host.ID)
}

// whyUnfit returns why a host that is back can't be used yet, and what to do.
func (s *inventory) whyUnfit(h *host) (obstacle, advice string) {
	if h.domains == nil {
		return fmt.Sprintf("libvirt on %s does not respond: %s", h.Name, h.failure), "Start it there: `systemctl start libvirtd`"
	}
	for _, vm := range s.VMs {
		isListedElsewhere := vm.HostID != h.ID && vmstate.OfListed(vm).Phase != vmstate.Migrating
		if h.Lost && h.domains.Has(vm.ID) && isListedElsewhere {
			return fmt.Sprintf("VM %s runs on %s, but OpenNebula lists it on %s", core.Truncate(vm.Name, maxReason), h.Name, cmp.Or(vm.Host, "no host")),
				fmt.Sprintf("Two copies destroy its disks. On %s run `virsh destroy one-%d`", h.Name, vm.ID)
		}
	}
	return "", ""
}
