package hostfence

import (
	"context"
	"errors"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
)

// Before a silent machine is powered off for its VMs, the front-end tries to log in there. If that works, the machine
// and its VMs run, and only keepone is stopped on it.

const (
	// loginTimeout is the timeout of that login.
	loginTimeout = 3 * time.Second
	// offLoginTimeout replaces it if the machine's device reports off. The VMs of a machine that is off wait for it.
	offLoginTimeout = time.Second
	// earlyLoginValid is how long after its start a login counts for a request to fence the machine.
	earlyLoginValid = restart.LoginAhead + 2*time.Second
	// oversleptAfter is the delay of a timer that shows a pause of this node.
	oversleptAfter = time.Second
)

// loginAttempt is a login that runs beside the other checks of a machine.
type loginAttempt struct {
	asked   time.Time // only of an early one
	started chan struct{}
	began   time.Time // set before started is closed
	done    chan struct{}
	// Both are set before done is closed.
	succeeded bool
	notTried  error // why the front-end could not run ssh
}

// beginLogin starts a query of a machine's libvirt from the front-end, in the background.
func (s *Server) beginLogin(service core.ServiceName, machine core.NodeName) *loginAttempt {
	return s.beginLoginWith(service, machine, func(ctx context.Context, hostName string) error {
		_, err := s.Domains(ctx, service, "", hostName)
		return err
	})
}

// beginLoginWith is beginLogin for any command.
func (s *Server) beginLoginWith(service core.ServiceName, machine core.NodeName, login func(ctx context.Context, hostName string) error) *loginAttempt {
	attempt := &loginAttempt{started: make(chan struct{}), done: make(chan struct{})}
	s.Go(func(ctx context.Context) {
		defer close(attempt.done)
		hostName := s.nameInOpenNebula(ctx, service, machine)
		attempt.began = clock.Now(ctx)
		close(attempt.started)
		ctx, cancel := clock.WithTimeout(ctx, loginTimeout)
		defer cancel()
		err := login(ctx, hostName)
		attempt.succeeded = err == nil || errors.Is(err, libvirt.ErrNone)
		if _, is := errors.AsType[access.LoginNotTried](err); is && ctx.Err() == nil {
			attempt.notTried = err
		}
	})
	return attempt
}

// PrepareFence begins the login for a request that the Restarter is about to make. The VMs of a machine that hangs
// then do not wait for the login's timeout.
func (s *Server) PrepareFence(ctx context.Context, service core.ServiceName, machine core.NodeName) {
	fences, now := &s.hostFences, clock.Now(ctx)
	fences.mu.Lock()
	defer fences.mu.Unlock()
	if last := fences.earlyLogins[machine]; last != nil && now.Sub(last.asked) < earlyLoginValid {
		return
	}
	if fences.earlyLogins == nil {
		fences.earlyLogins = map[core.NodeName]*loginAttempt{}
	}
	attempt := s.beginLogin(service, machine)
	attempt.asked = now
	fences.earlyLogins[machine] = attempt
}

// loginFor returns the early login to a machine if it is recent, and otherwise begins one.
func (s *Server) loginFor(ctx context.Context, service core.ServiceName, machine core.NodeName) *loginAttempt {
	s.hostFences.mu.Lock()
	early := s.hostFences.earlyLogins[machine]
	s.hostFences.mu.Unlock()
	if early != nil && clock.Since(ctx, early.asked) < earlyLoginValid {
		return early
	}
	return s.beginLogin(service, machine)
}

// checkLoginFails returns an error with the advice if the login succeeds. It also returns an error if the front-end has lost
// its network, because a failed login proves nothing then. The login is repeated once if the network has come back, or if
// this node was paused when the timeout expired.
func (s *Server) checkLoginFails(ctx context.Context, service core.ServiceName, machine core.NodeName, login *loginAttempt, advice string) error {
	waitBegan := clock.Now(ctx)
	if err := login.checkFails(ctx, machine, advice); err != nil {
		return err
	}
	waitEnded := clock.Now(ctx)
	if err := s.checkNetwork(ctx, service, machine); err != nil {
		return err
	}
	networkWasLost := clock.Since(ctx, waitEnded) >= hostFenceAgain
	if networkWasLost || login.wasOverslept(waitBegan, waitEnded) {
		return s.beginLogin(service, machine).checkFails(ctx, machine, advice)
	}
	return nil
}

// checkFails waits for the login, and returns an error unless it was tried and has failed.
func (a *loginAttempt) checkFails(ctx context.Context, machine core.NodeName, advice string) error {
	if a.succeedsWithin(ctx, loginTimeout) {
		return rpc.Refuse("%s is not fenced, because it runs: the front-end can log in there. %s", machine, advice)
	}
	if err := a.whyNotTried(); err != nil { // this node may have been paused, so that every machine seems silent
		return rpc.Refuse("%s is not fenced, because the front-end can't try to log in there: %v", machine, err)
	}
	return nil
}

// wasOverslept reports whether a wait for the login returned so long after the timeout that this node must have been
// paused. The login had less than its time then.
func (a *loginAttempt) wasOverslept(waitBegan, waitEnded time.Time) bool {
	select {
	case <-a.started:
	default:
		return false
	}
	due := a.began.Add(loginTimeout)
	if due.Before(waitBegan) {
		due = waitBegan
	}
	return waitEnded.Sub(due) >= oversleptAfter
}

// succeedsWithin reports whether the login has succeeded, or does so before it is as old as timeout.
func (a *loginAttempt) succeedsWithin(ctx context.Context, timeout time.Duration) bool {
	if _, err := clock.Wait(ctx, clock.Ever, a.started); err != nil {
		return false
	}
	_, _ = clock.Wait(ctx, max(0, timeout-clock.Since(ctx, a.began)), a.done)
	select {
	case <-a.done:
		return a.succeeded
	default:
		return false
	}
}

// whyNotTried returns an error if the login has finished without a result about its machine.
func (a *loginAttempt) whyNotTried() error {
	select {
	case <-a.done:
		return a.notTried
	default:
		return nil
	}
}

// nameInOpenNebula returns the name by which OpenNebula logs in to a machine. It may have a domain there.
func (s *Server) nameInOpenNebula(ctx context.Context, service core.ServiceName, machine core.NodeName) string {
	state := s.Cluster.State()
	if spec := state.Spec.Machine(machine); spec != nil && spec.HostName != "" {
		return spec.HostName
	}
	ctx, cancel := clock.WithTimeout(ctx, loginTimeout)
	defer cancel()
	client, err := s.Client(service)
	if err != nil {
		return string(machine)
	}
	if found, known, _ := s.HostOf(ctx, client, service, machine); known {
		return found.Name
	}
	return string(machine)
}
