package repair

import (
	"context"
	"errors"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/sshgate"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
)

// This file opens the SSH gate, which each start of a front-end closes from a rollback, restore or claim until the comparison.

// errOtherGate means that the gate belongs to another rollback than the one that was compared.
var errOtherGate = errors.New("the volume was rolled back or restored once more")

// openGate lets OpenNebula log in to its hosts again, unless the gate belongs to another rollback (I3).
func (s *Server) openGate(ctx context.Context, service core.Service) error {
	if s.Cluster.State().Level < core.LevelSafeDefaults {
		return nil
	}
	ctx, cancel := clock.WithTimeout(ctx, holdTimeout)
	defer cancel()
	code, output, err := s.ExecIn(service.Name)(ctx, sshgate.OpenCommand(sshgate.Mark(service.TurnedBack)))
	switch {
	case err != nil:
	case code == sshgate.ExitOtherMark:
		err = errOtherGate
	case code != 0:
		err = fmt.Errorf("exit code %d: %s", code, core.Truncate(output, access.MaxHostName))
	}
	if err != nil {
		return fmt.Errorf("remove %s in the container of %s: %w", sshgate.File, service.Name, err)
	}
	return nil
}

// gateCheck is what a daemon remembers about the gate of a front-end that needs no comparison.
type gateCheck struct {
	epoch    core.Epoch
	run      int
	turn     core.Time
	isDone   bool
	failures int
	next     core.Time
}

// checkGate handles a gate that is closed although State has no pending comparison, once for each start of a front-end. A
// crash may have undone the removal of its file, or `keepone recover` may have lost the rollback.
func (s *Server) checkGate(ctx context.Context, spec core.ServiceSpec, service core.Service, last gateCheck) gateCheck {
	grant := service.Grant
	runsHere := grant != nil && grant.Node == s.Node && grant.Phase == core.PhaseRunning
	mayHaveGate := spec.IsFrontEnd() || service.TurnedBack.Cause != ""
	if !runsHere || !mayHaveGate || service.TurnedBack.Pending() {
		return gateCheck{}
	}
	if last.epoch != grant.Epoch || last.run != grant.Run || last.turn != service.TurnedBack.At {
		last = gateCheck{epoch: grant.Epoch, run: grant.Run, turn: service.TurnedBack.At}
	}
	if last.isDone || s.Cluster.Now() < last.next {
		return last
	}
	err := s.openGate(ctx, service)
	isCurrent := s.Cluster.State().Services[service.Name].TurnedBack == service.TurnedBack
	if errors.Is(err, errOtherGate) && isCurrent {
		err = s.recordLostRollback(ctx, service.Name, "OpenNebula may not log in to its hosts")
	}
	if err == nil {
		last.isDone = true
		return last
	}
	if last.failures == 0 {
		s.Log.Warn("can't check whether OpenNebula may log in to its hosts", "service", string(service.Name), "retry", reconcileEvery, "err", err)
	}
	last.failures++
	last.next = s.Cluster.Now().Add(reconcileEvery)
	return last
}
