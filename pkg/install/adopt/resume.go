package adopt

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/shell"
)

var (
	// errUndoneByHand is returned after keepone has completed an undo that an operator had run on every old machine.
	errUndoneByHand = errors.New("the old front-end was started again by hand, so keepone has cancelled the adoption and leaves the service stopped")
	// errOldMayRun is returned if an interrupted switch was not continued.
	errOldMayRun = errors.New("keepone does not start the service, because the old front-end may run")
	errNotMoved  = errors.New("the switch was undone there. `keepone adopt --undo` completes that")
)

// checkStillMoved returns nil if every old machine confirms that its front-end is still disabled. The recorded step does not
// show that, because an operator may have run `old.sh undo` while this node was down (I1). If that has happened on all
// machines, it completes the undo, so that the outdated volume can't be started later either.
func (a *Adoption) checkStillMoved(ctx context.Context) error {
	results := a.onEach(func(m Machine) error { return m.checkMoved(ctx) })
	isUndone := !slices.ContainsFunc(results, func(err error) bool { return !errors.Is(err, errNotMoved) })
	if isUndone {
		return a.completeUndo(ctx)
	}
	for i, err := range results {
		if !errors.Is(err, ErrUnreachable) {
			continue
		}
		name := a.Target
		if a.Zone != nil {
			name = a.Zone.Servers[i].Name
		}
		if slices.Contains(a.Checked, name) {
			a.Say("%s is unreachable, and is skipped", name)
			results[i] = nil
			continue
		}
		results[i] = fmt.Errorf("%w. If it is gone permanently, run `keepone adopt --resume --checked %s`", err, shell.QuoteIfNeeded(name))
	}
	if err := errors.Join(results...); err != nil {
		return fmt.Errorf("%w: %w", errOldMayRun, err)
	}
	return nil
}

// completeUndo does keepone's part of an undo by hand. It compares no VMs, because the old front-end runs already.
func (a *Adoption) completeUndo(ctx context.Context) error {
	err := a.enter(Undoing)
	if err == nil {
		err = a.Undo(ctx)
	}
	if err != nil {
		return fmt.Errorf("%w: it was started again by hand. Finish that with `keepone adopt --undo`: %w", errOldMayRun, err)
	}
	return errUndoneByHand
}

// checkMoved returns nil if the machine's front-end is disabled, and errNotMoved if the machine reports that it is not.
func (m Machine) checkMoved(ctx context.Context) error {
	state, err := m.runScript(ctx, "state")
	switch {
	case errors.Is(err, errNotInstalled), state == "running", state == "paused":
		return errNotMoved
	case err != nil, state == "moved", state == "committed":
		return err
	}
	return fmt.Errorf("the old machine reports the unknown state %q", state)
}

// resume is Continue for the unit that runs at boot, and that systemd restarts after each error.
func (a *Adoption) resume(ctx context.Context) error {
	err := a.Continue(ctx)
	if errors.Is(err, errUndoneByHand) {
		a.Say("%v", err)
		return nil
	}
	return err
}
