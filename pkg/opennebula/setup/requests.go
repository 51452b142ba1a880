package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
)

// The work of a holder that sets up the OpenNebula in its container, or checks that.
const (
	workFrontEndSetup = "opennebula-setup"
	workFrontEndCheck = "opennebula-check"
)

// frontEndTimeout limits a setup: some dozens of commands in the container, and calls to oned that may take seconds.
const frontEndTimeout = 2 * time.Minute

// setUpFrontEnd makes the holder install or remove what OpenNebula's host hook needs.
func (s *Server) setUpFrontEnd(ctx context.Context, c requests.Caller, ask opennebula.SetupRequest, send func(any) error) (opennebula.SetupDone, error) {
	holder, err := s.FrontEndHolder(ask.Service)
	if err != nil {
		return opennebula.SetupDone{}, err
	}
	return requests.Ask[opennebula.SetupDone](ctx, s.Server, c, holder, workFrontEndSetup, ask, requests.NewProgress(ctx, send).Say)
}

// checkFrontEnd makes the holder check the setup.
func (s *Server) checkFrontEnd(ctx context.Context, c requests.Caller, ask opennebula.CheckRequest, send func(any) error) (opennebula.SetupDone, error) {
	holder, err := s.FrontEndHolder(ask.Service)
	if err != nil {
		return opennebula.SetupDone{}, err
	}
	return requests.Ask[opennebula.SetupDone](ctx, s.Server, c, holder, workFrontEndCheck, ask, requests.NewProgress(ctx, send).Say)
}

func (s *Server) setUpFrontEndHere(ctx context.Context, by string, ask opennebula.SetupRequest, _ func(string)) (opennebula.SetupDone, error) {
	if !s.awaitTurn(ctx) {
		return opennebula.SetupDone{}, rpc.Refuse("%s is already setting up a front-end: repeat the command when that has finished", s.Node)
	}
	defer s.settingUp.Unlock()
	ctx, cancel := clock.WithTimeout(ctx, frontEndTimeout)
	defer cancel()
	change := s.setUpOnRequest
	switch {
	case ask.Remove:
		change = s.removeSetup
	case ask.OnlyProgram:
		change = s.renewProgram
	}
	done, err := change(ctx, ask)
	s.Log.Info("set up OpenNebula", "service", string(ask.Service), "remove", ask.Remove, "by", by, "did", done.Did, "err", err)
	return done, withAdvice(ask.Service, err, done.Did)
}

// awaitTurn locks settingUp, and reports whether it has. It waits for keepone's own setup, of which the operator does not
// know, but not for that of another operator.
func (s *Server) awaitTurn(ctx context.Context) bool {
	const poll = 100 * time.Millisecond
	for { // keepone's own setup has a timeout
		wasAutomatic := s.isAutomatic.Load()
		if s.settingUp.TryLock() {
			return true
		}
		if !wasAutomatic && !s.isAutomatic.Load() {
			return false
		}
		if clock.Pause(ctx, poll) != nil {
			return false
		}
	}
}

// setUpOnRequest runs an operator's setup, after which keepone keeps it current.
func (s *Server) setUpOnRequest(ctx context.Context, ask opennebula.SetupRequest) (opennebula.SetupDone, error) {
	f, err := s.openFrontEnd(ask.Service)
	if err != nil {
		return opennebula.SetupDone{}, err
	}
	done, err := s.install(ctx, f, ask.Pause)
	if err != nil {
		return done, err
	}
	if err := s.changeAutoSetup(ctx, ask.Service, "", func(row *opennebula.AutoSetup) { *row = opennebula.AutoSetup{Digest: unreadCloud} }); err != nil {
		return done, err
	}
	return s.checkAll(ctx, f, done)
}

// renewProgram replaces keepone's program in a front-end on this node, and checks the rest of the setup.
func (s *Server) renewProgram(ctx context.Context, ask opennebula.SetupRequest) (opennebula.SetupDone, error) {
	done := opennebula.SetupDone{Node: s.Node}
	f, err := s.openFrontEnd(ask.Service)
	if err != nil {
		return done, err
	}
	have, err := f.readFiles(ctx)
	if err != nil {
		return done, err
	}
	if done.Did, err = carryOut(nil, func() (string, error) { return f.putProgram(ctx, have) }); err != nil {
		return done, err
	}
	return s.checkAll(ctx, f, done)
}

// install adds what is missing in a front-end on this node, and corrects its settings.
func (s *Server) install(ctx context.Context, f *FrontEnd, pause *int) (done opennebula.SetupDone, err error) {
	done.Node = s.Node
	if done.Did, err = f.Setup(ctx, pause); err != nil {
		return done, err
	}
	if done.Did, err = carryOut(done.Did, func() (string, error) { return s.beginRestarts(ctx, f) }); err != nil {
		return done, err
	}
	done.Did, err = s.fixSite(ctx, f.Service, done.Did)
	return done, err
}

// removeSetup reverts the setup of a front-end on this node. It changes State first, which needs no response from OpenNebula.
func (s *Server) removeSetup(ctx context.Context, ask opennebula.SetupRequest) (opennebula.SetupDone, error) {
	done := opennebula.SetupDone{Node: s.Node}
	f, err := s.openFrontEnd(ask.Service)
	if err != nil {
		return done, err
	}
	if err := s.changeAutoSetup(ctx, ask.Service, "", func(row *opennebula.AutoSetup) { *row = opennebula.AutoSetup{Removed: true} }); err != nil {
		return done, err
	}
	if done.Did, err = carryOut(nil, func() (string, error) { return s.endRestarts(ctx, f) }); err != nil {
		return done, err
	}
	did, err := f.Remove(ctx)
	done.Did = append(done.Did, did...)
	return done, err
}

func (s *Server) checkFrontEndHere(ctx context.Context, _ string, ask opennebula.CheckRequest, _ func(string)) (opennebula.SetupDone, error) {
	ctx, cancel := clock.WithTimeout(ctx, frontEndTimeout)
	defer cancel()
	f, err := s.openFrontEnd(ask.Service)
	if err != nil {
		return opennebula.SetupDone{}, err
	}
	done, err := s.checkAll(ctx, f, opennebula.SetupDone{Node: s.Node})
	return done, withAdvice(ask.Service, err, nil)
}

// openFrontEnd returns the OpenNebula that runs in a service on this node.
func (s *Server) openFrontEnd(service core.ServiceName) (*FrontEnd, error) {
	if holder, err := s.HolderOf(service); err != nil || holder != s.Node {
		return nil, errors.Join(rpc.Refuse("%s has just moved away from %s: repeat the command", service, s.Node), err)
	}
	client, err := s.Client(service)
	if err != nil {
		return nil, err
	}
	program, err := s.FrontEnds.Program()
	if err != nil {
		return nil, fmt.Errorf("read the program for the container: %w", err)
	}
	return &FrontEnd{Service: service, API: client, Program: program, Files: s.filesOf(service)}, nil
}

// filesOf returns the files in the container of a service on this node.
func (s *Server) filesOf(service core.ServiceName) oned.Files {
	return oned.Files{Exec: func(ctx context.Context, as oned.User, argv []string, in io.Reader) (int, string, error) {
		return s.FrontEnds.Run(ctx, service, as, argv, in)
	}}
}

func (s *Server) machines(ctx context.Context) Machines {
	state, view := s.Cluster.State(), s.Facts(ctx).View
	return Machines{
		Spec: state.Spec, Foreign: opennebula.ForeignOf(&state),
		BMC: func(name core.NodeName) (string, bool) { return state.BMCProblem(view, name) },
	}
}

// withAdvice adds to an error what to do, and what had been done before it.
func withAdvice(service core.ServiceName, err error, did []string) error {
	err = access.WithLoginAdvice(service, err)
	switch {
	case err == nil:
		return nil
	case len(did) > 0:
		return fmt.Errorf("%w. Done before that: %s Repeat the command, which completes what is left", err, strings.Join(did, " "))
	case errors.Is(err, ErrNoOpenNebula), errors.Is(err, oned.ErrLogin):
		return rpc.Refuse("%v", err)
	}
	return err
}
