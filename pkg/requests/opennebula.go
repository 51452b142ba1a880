package requests

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/opennebula"
	"github.com/keepone-ha/keepone/pkg/frontend"
	"github.com/keepone-ha/keepone/pkg/op"
)

// The work of a holder that sets up the OpenNebula in its container, or checks that.
const (
	workFrontEndSetup = "opennebula-setup"
	workFrontEndCheck = "opennebula-check"
)

// workDrivers is the work of a holder that looks for drivers of OpenNebula that can't start.
const workDrivers = "opennebula-drivers"

// frontEndLimit bounds a setup: some ten commands in the container, and calls of oned that may take
// seconds.
const frontEndLimit = 2 * time.Minute

// FrontEnds reaches the OpenNebula front-ends that this node runs.
type FrontEnds struct {
	// Client returns a client that logs in as the user of the probe, over the container's network.
	Client func(core.ServiceSpec, core.ProbeSpec) (*opennebula.Client, error)
	// Run runs a command in the container of a service.
	Run func(ctx context.Context, service core.ServiceName, as opennebula.User, argv []string, in io.Reader) (code int, output string, err error)
	// Program returns the keepone-host of this node, which runs in the container.
	Program func() ([]byte, error)
}

// frontEnd returns a client for the OpenNebula that runs in a service on this node.
func (s *Server) frontEnd(service core.ServiceName) (*opennebula.Client, error) {
	state := s.Cluster.State()
	spec := state.Spec.Service(service)
	if spec == nil {
		return nil, noService(service)
	}
	login, err := frontEndLogin(*spec)
	if err != nil {
		return nil, err
	}
	return s.FrontEnds.Client(*spec, login)
}

// frontEndLogin returns the probe with which keepone logs in to OpenNebula. It refuses a service
// without one.
func frontEndLogin(spec core.ServiceSpec) (core.ProbeSpec, error) {
	at := slices.IndexFunc(spec.Probes, func(p core.ProbeSpec) bool { return p.Kind == "opennebula" && p.User != "" && p.Password != "" })
	if at < 0 {
		return core.ProbeSpec{}, api.Refuse("keepone can't log in to OpenNebula, because service %q has no probe of kind opennebula with a password. "+
			"Add these lines to the service in the cluster document, then run `keepone config apply FILE`:\n\n"+
			"[[service.probe]]\nkind = \"opennebula\"\nuser = \"oneadmin\"\npassword = \"…\"    # from /var/lib/one/.one/one_auth in the container", spec.Name)
	}
	return spec.Probes[at], nil
}

// frontEndHolder returns the node that runs the OpenNebula front-end in a service.
func (s *Server) frontEndHolder(service core.ServiceName) (core.NodeName, error) {
	holder, err := s.holderOf(service)
	if err != nil {
		return "", err
	}
	state := s.Cluster.State()
	if _, err := frontEndLogin(*state.Spec.Service(service)); err != nil {
		return "", err
	}
	if holder == "" {
		return "", api.Refuse("service %q runs on no node: `keepone service start %[1]s` first", service)
	}
	return holder, nil
}

// setUpFrontEnd has the holder install or remove what OpenNebula's host hook needs.
func (s *Server) setUpFrontEnd(ctx context.Context, c Caller, ask op.OpenNebulaSetup, send func(any) error) (op.OpenNebulaDone, error) {
	holder, err := s.frontEndHolder(ask.Service)
	if err != nil {
		return op.OpenNebulaDone{}, err
	}
	return askHolder[op.OpenNebulaDone](ctx, s, c, holder, workFrontEndSetup, ask, NewProgress(ctx, send).Say)
}

// checkFrontEnd has the holder compare the setup.
func (s *Server) checkFrontEnd(ctx context.Context, c Caller, ask op.OpenNebulaCheck, send func(any) error) (op.OpenNebulaDone, error) {
	holder, err := s.frontEndHolder(ask.Service)
	if err != nil {
		return op.OpenNebulaDone{}, err
	}
	return askHolder[op.OpenNebulaDone](ctx, s, c, holder, workFrontEndCheck, ask, NewProgress(ctx, send).Say)
}

func (s *Server) setUpFrontEndHere(ctx context.Context, by string, ask op.OpenNebulaSetup, _ func(string)) (op.OpenNebulaDone, error) {
	if !s.settingUp.TryLock() {
		return op.OpenNebulaDone{}, api.Refuse("%s is setting up a front-end already: repeat the command when that has ended", s.Node)
	}
	defer s.settingUp.Unlock()
	ctx, cancel := clock.WithTimeout(ctx, frontEndLimit)
	defer cancel()
	f, err := s.openFrontEnd(ask.Service)
	if err != nil {
		return op.OpenNebulaDone{}, err
	}
	done := op.OpenNebulaDone{Node: s.Node}
	if ask.Remove {
		done.Did, err = f.Remove(ctx)
	} else {
		done.Did, err = f.Setup(ctx, ask.Pause)
	}
	s.Log.Info("set up OpenNebula's host hook", "service", string(ask.Service), "remove", ask.Remove, "by", by, "did", done.Did, "err", err)
	if err == nil && !ask.Remove {
		done.Checks, err = f.Check(ctx, s.machines(ctx))
	}
	return done, frontEndError(ask.Service, err, done.Did)
}

func (s *Server) checkFrontEndHere(ctx context.Context, _ string, ask op.OpenNebulaCheck, _ func(string)) (op.OpenNebulaDone, error) {
	ctx, cancel := clock.WithTimeout(ctx, frontEndLimit)
	defer cancel()
	f, err := s.openFrontEnd(ask.Service)
	if err != nil {
		return op.OpenNebulaDone{}, err
	}
	checks, err := f.Check(ctx, s.machines(ctx))
	return op.OpenNebulaDone{Node: s.Node, Checks: checks}, frontEndError(ask.Service, err, nil)
}

// failedDrivers returns the drivers that can't start in a front-end. known is false for another
// service, and if its holder does not say.
func (s *Server) failedDrivers(ctx context.Context, c Caller, service core.ServiceName) (failed []string, known bool) {
	state := s.Cluster.State()
	holder, err := s.holderOf(service)
	if spec := state.Spec.Service(service); err != nil || holder == "" || spec == nil || !spec.IsFrontEnd() {
		return nil, false
	}
	failed, err = askHolder[[]string](ctx, s, c, holder, workDrivers, service, func(string) {})
	return failed, err == nil
}

func (s *Server) driversHere(ctx context.Context, _ string, service core.ServiceName, _ func(string)) ([]string, error) {
	return frontend.FailedDrivers(ctx, func(ctx context.Context, argv []string) (int, string, error) {
		return s.FrontEnds.Run(ctx, service, opennebula.User{}, argv, nil)
	})
}

// frontEndError adds to an error what to do, and what had been done before it.
func frontEndError(service core.ServiceName, err error, did []string) error {
	switch {
	case !errors.Is(err, opennebula.ErrLogin):
	case errors.Is(err, opennebula.ErrNotPermitted):
		err = fmt.Errorf("%w. The user must be in the group oneadmin of OpenNebula: `oneuser addgroup USER oneadmin`", err)
	default:
		err = fmt.Errorf("%w. `keepone secret set --service %s` sets the password", err, service)
	}
	switch {
	case err == nil:
		return nil
	case len(did) > 0:
		return fmt.Errorf("%w. Done before that: %s Repeat the command, which completes what is left", err, strings.Join(did, " "))
	case errors.Is(err, frontend.ErrNoOpenNebula), errors.Is(err, opennebula.ErrLogin):
		return api.Refuse("%v", err)
	}
	return err
}

// openFrontEnd returns the OpenNebula that runs in a service on this node.
func (s *Server) openFrontEnd(service core.ServiceName) (*frontend.FrontEnd, error) {
	if holder, err := s.holderOf(service); err != nil || holder != s.Node {
		return nil, errors.Join(api.Refuse("%s has just moved away from %s: repeat the command", service, s.Node), err)
	}
	client, err := s.frontEnd(service)
	if err != nil {
		return nil, err
	}
	program, err := s.FrontEnds.Program()
	if err != nil {
		return nil, fmt.Errorf("read the program for the container: %w", err)
	}
	return &frontend.FrontEnd{
		Service: service, API: client, Program: program,
		Files: opennebula.Files{Exec: func(ctx context.Context, as opennebula.User, argv []string, in io.Reader) (int, string, error) {
			return s.FrontEnds.Run(ctx, service, as, argv, in)
		}},
	}, nil
}

func (s *Server) machines(ctx context.Context) frontend.Machines {
	state, view := s.Cluster.State(), s.Facts(ctx).View
	return frontend.Machines{Spec: state.Spec, Level: state.Level, BMC: func(name core.NodeName) (string, bool) { return state.BMCProblem(view, name) }}
}
