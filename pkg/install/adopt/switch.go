package adopt

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
)

// copyStopped stops the old front-end and copies the rest. After an error the old front-end is
// started again, by this node or by itself.
func (a *Adoption) copyStopped(ctx context.Context, c copier, mount string, plan Plan) (err error) {
	m := a.machine()
	session, err := m.session(ctx)
	if err != nil {
		return err
	}
	var term int64
	if a.Zone != nil {
		// A new leader refuses to list the VMs until it has applied its log, so the term is read first.
		if term, err = a.leaderTerm(ctx, session); err != nil {
			return err
		}
	}
	if a.Before, err = ask(ctx, m.dial, session); err != nil {
		return fmt.Errorf("list the objects of the old front-end: %w", err)
	}
	if err := a.prepare(ctx, filepath.Join(mount, "rootfs")); err != nil {
		return err
	}
	if err := a.Cluster.Resume(ctx, true); err != nil {
		return err
	}
	a.Say("stop the old front-end (%s)", a.Before)
	defer func() {
		if err != nil {
			err = errors.Join(err, a.startOld(context.WithoutCancel(ctx)))
		}
	}()
	if a.Zone != nil {
		err = a.pauseZone(ctx, session, term)
	} else {
		err = m.pause(ctx)
	}
	if err != nil {
		return err
	}
	if err := a.copyRest(ctx, c, mount, plan); err != nil {
		return err
	}
	if err := a.enter(Switching); err != nil {
		return err
	}
	a.Say("all data is in the volume")
	return nil
}

// copyRest is the last copy. It fails if the old front-end is started meanwhile.
func (a *Adoption) copyRest(ctx context.Context, c copier, mount string, plan Plan) error {
	ctx, cancel := context.WithTimeoutCause(ctx, lastCopyTimeout, fmt.Errorf("the last copy took longer than %s", lastCopyTimeout))
	defer cancel()
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	stop := runPeriodically(renewEvery, func() error {
		err := a.runOnAll(ctx, "renew")
		if errors.Is(err, ErrState) {
			abort(err)
			return err
		}
		return nil // the next renewal repeats a lost one, and the old machine decides at the switch
	})
	err := c.pass(ctx, filepath.Join(mount, "rootfs"), true)
	if err == nil {
		err = a.adaptCopy(mount, plan)
	}
	if err == nil {
		err = errors.Join(forgetKey(mount, plan.loginHome, a.ID), addOwnName(mount, plan.ownName), syncAll(a.volume))
	}
	return errors.Join(err, stop())
}

// startOld starts the old front-end after a last copy that was interrupted. It would do that by
// itself too, but later.
func (a *Adoption) startOld(ctx context.Context) error {
	if err := errors.Join(a.runWhereInstalled(ctx, "recover")...); err != nil {
		a.Say("the old front-end restarts automatically within %s: %v", silenceTimeout, err)
		return nil
	}
	a.Say("the old front-end runs")
	return a.Cluster.Resume(ctx, false)
}

// Continue takes the adoption from the switch to its end. Before the switch it only makes sure that
// the old front-end runs.
func (a *Adoption) Continue(ctx context.Context) error {
	var err error
	switch a.Step {
	case Copying:
		return a.startOld(ctx)
	case Undoing:
		return a.Undo(ctx)
	case Restoring:
		return a.restoreZone(ctx)
	case Switching:
		if err := a.move(ctx); err != nil {
			return err
		}
		err = a.start(ctx)
	case Moved, Starting:
		if err := a.checkStillMoved(ctx); err != nil {
			return err
		}
		err = a.start(ctx)
	case Running:
	}
	if a.Step == Running { // keepone keeps it running from now on
		err = errors.Join(err, a.Cluster.Resume(ctx, false))
	}
	return err
}

// move repeats the handover command until each old machine responds. Only these responses decide whether the switch
// has happened.
func (a *Adoption) move(ctx context.Context) error {
	for end := time.Now().Add(silenceTimeout); ; {
		err := a.runOnAll(ctx, "move")
		givesUp := ctx.Err() != nil || time.Now().After(end)
		switch {
		case err == nil:
			a.Say("the old front-end is off, and will not start again")
			return a.enter(Moved)
		case a.Zone != nil && (errors.Is(err, ErrState) || givesUp):
			return errors.Join(err, a.restoreZone(context.WithoutCancel(ctx)))
		case errors.Is(err, ErrState):
			return errors.Join(err, a.enter(Copying), a.Cluster.Resume(ctx, false))
		case givesUp:
			return fmt.Errorf("the old machine did not confirm that its front-end is disabled, so keepone does not start the new one: %w", err)
		}
		a.Say("retrying the command on the old machine: %v", err)
		select {
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
}

// start starts keepone's front-end, and compares its objects with those of the old one.
func (a *Adoption) start(ctx context.Context) error {
	if a.Step == Moved { // once it has started, keepone refuses changes to its volume
		if err := a.Cluster.Mark(ctx, a.ID, true); err != nil {
			return err
		}
		if err := a.enter(Starting); err != nil {
			return err
		}
	}
	if err := a.Cluster.Start(ctx); err != nil {
		return err
	}
	if err := a.enter(Running); err != nil {
		return err
	}
	session, err := a.machine().session(ctx)
	if err != nil {
		return fmt.Errorf("the front-end runs, but its objects were not compared: %w", err)
	}
	after, err := a.awaitAnswers(ctx, session)
	if err != nil {
		return fmt.Errorf("the front-end runs, but does not respond as the old one did: %w", err)
	}
	if missing := a.Before.Missing(after); len(missing) > 0 {
		return fmt.Errorf("%w: %s", ErrMissing, strings.Join(missing, ", "))
	}
	a.Say("the new front-end has all %s", a.Before)
	if a.Zone != nil {
		return a.forgetServers(ctx, session)
	}
	return nil
}

// ErrMissing is returned if the new front-end lacks objects that the old one had.
var ErrMissing = errors.New("the new front-end lacks objects of the old one")

// awaitAnswers polls the new front-end until it responds.
func (a *Adoption) awaitAnswers(ctx context.Context, session string) (Answers, error) {
	for end := time.Now().Add(silenceTimeout); ; {
		after, err := ask(ctx, direct(a.Address), session)
		if err == nil || time.Now().After(end) {
			return after, err
		}
		if clock.Pause(ctx, time.Second/2) != nil {
			return after, errors.Join(err, ctx.Err())
		}
	}
}

// Undo stops keepone's front-end and starts the old one. Changes since the switch are lost.
func (a *Adoption) Undo(ctx context.Context) error {
	defer a.disconnect()
	if err := a.checkUndo(ctx); err != nil {
		return err
	}
	if a.Step == Starting || a.Step == Running { // keepone's front-end may have started VMs
		if err := a.compareVMs(ctx); err != nil {
			return err
		}
	}
	if a.Step != Copying {
		if err := errors.Join(a.Cluster.Resume(ctx, true), a.enter(Undoing)); err != nil {
			return err
		}
		if err := a.stopNew(ctx); err != nil {
			return err
		}
	}
	if err := a.exceptChecked(a.runWhereInstalled(ctx, "undo")); err != nil {
		return err
	}
	if a.Zone != nil && a.Step == Undoing {
		if err := a.awaitLeader(ctx); err != nil {
			return err
		}
	}
	if err := a.exceptChecked(a.runWhereInstalled(ctx, "remove")); err != nil { // last, because it removes the adoption's key
		return err
	}
	return errors.Join(forget(a.Dir), a.Cluster.Resume(ctx, false))
}

// errCommitted is returned for an undo after a commit that was interrupted.
var errCommitted = errors.New("the adoption was committed there: finish that with `keepone adopt --commit`")

// checkUndo returns an error if the old front-end could not be started. The running one must not be stopped then. A
// zone needs a majority of its servers.
func (a *Adoption) checkUndo(ctx context.Context) error {
	results := a.onEach(func(m Machine) error {
		state, err := m.runScript(ctx, "state")
		switch {
		case state == "committed":
			return errCommitted
		case errors.Is(err, errNotInstalled):
			return nil
		}
		return err
	})
	failures := errors.Join(results...)
	var ready int
	for _, err := range results {
		if err == nil {
			ready++
		}
	}
	if a.Zone != nil && ready >= a.Zone.majority() && !errors.Is(failures, errCommitted) {
		return nil
	}
	return failures
}

// stopNew stops keepone's front-end permanently. Afterwards the old one may start.
func (a *Adoption) stopNew(ctx context.Context) error {
	if err := a.Cluster.Stop(ctx); err != nil {
		return err
	}
	switch err := a.Cluster.Mark(ctx, a.ID, false); {
	case errors.Is(err, ErrStorage): // Ceph may be the reason for the undo
		a.Say("do not start the service %s: its volume could not be marked as old: %v", a.Service, err)
	case err != nil: // I1: it was started again, and holds the volume
		return fmt.Errorf("the old front-end stays off, because the service %s may run: %w", a.Service, err)
	}
	return a.Cluster.Stop(ctx) // I1: it may have been started right before the mark
}

// Commit makes the adoption final, so that it can't be undone. The old front-end stays disabled.
func (a *Adoption) Commit(ctx context.Context) error {
	defer a.disconnect()
	if err := a.exceptChecked(a.runOnEach(ctx, "commit")); err != nil {
		return err
	}
	return forget(a.Dir)
}
