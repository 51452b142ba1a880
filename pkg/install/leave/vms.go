package leave

import (
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// This file refuses a departure while keepone has unfinished work on the VMs of a front-end. Nothing would finish it afterwards.

// checkDatabase refuses a database that may be wrong about the VMs. The plain container would start them a second time (I3).
func checkDatabase(s *core.State, service core.ServiceName) error {
	reconcile := fmt.Sprintf("`keepone opennebula reconcile %s` shows what is left to do", service)
	spec := s.Spec.Service(service)
	turn := s.Services[service].TurnedBack
	switch {
	case turn.Pending():
		return fmt.Errorf("since the %s of its volume, the database of %s was not compared with the hosts, so OpenNebula could start a VM twice. %s",
			turn.Cause, service, whileRunning(s, service, reconcile))
	case spec != nil && spec.HasLogin() && !opennebula.UnconfirmedOf(s, service).IsEmpty():
		return fmt.Errorf("since the %s of its volume, %s lists VMs that no host has confirmed, and that may have been deleted. %s",
			turn.Cause, service, whileRunning(s, service, reconcile))
	}
	return nil
}

// checkRestarts refuses while keepone still has to start a VM, or to return a host or a lock to OpenNebula.
func checkRestarts(s *core.State, service core.ServiceName) error {
	status := whileRunning(s, service, "`keepone status` shows what keepone waits for")
	stopped := opennebula.SortedSet(slices.Concat(opennebula.StoppedOf(s, service).All(), plan.CurrentRoll(s).StoppedVMs[service]))
	if len(stopped) > 0 {
		return fmt.Errorf("keepone has shut down %s, and has not started them again. %s", phrase.Count(len(stopped), "VM"), status)
	}
	if locks, _ := opennebula.UnlockedVMs.Get(s, string(service)); len(locks.Value) > 0 {
		return fmt.Errorf("keepone has unlocked %s for a command, and has not locked them again. %s", phrase.Count(len(locks.Value), "VM"), status)
	}
	if _, restarts := opennebula.Restarts(s, service); !restarts {
		return nil // nothing updates the other rows
	}
	if crashed := opennebula.CrashedOf(s, service).DownVMs(); len(crashed) > 0 {
		return fmt.Errorf("keepone is restarting %s after a crash. %s", phrase.Count(len(crashed), "VM"), status)
	}
	for _, machine := range s.Spec.Machines() {
		loss, _ := opennebula.Losses.Get(s, opennebula.LossKey(service, machine.Name))
		if down := loss.Value.DownVMs(); len(down) > 0 {
			return fmt.Errorf("keepone is restarting %s of %s. %s", phrase.Count(len(down), "VM"), machine.Name, status)
		}
		isUndecided := loss.Value.Down == 0 || loss.Value.Obstacle != ""
		if loss.Value.Open && isUndecided {
			return fmt.Errorf("%s was lost, and its VMs may still have to be restarted. %s", machine.Name, status)
		}
	}
	if opennebula.IsRestarting(s, service, s.Now) {
		return fmt.Errorf("a host has just been lost, and keepone is about to restart its VMs. %s", status)
	}
	return nil
}

// whileRunning returns advice, after the command that starts the service if it is not running.
func whileRunning(s *core.State, service core.ServiceName, advice string) string {
	if s.Services[service].Grant != nil {
		return advice
	}
	return fmt.Sprintf("Run `keepone service start %s` first. %s", service, advice)
}
