package cases

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	add("volume/rollback", kind{}, volumeRollback)
	add("volume/rollback-xfs", kind{bare: true, edit: func(c *cluster) {
		c.document = strings.Replace(c.document, `fs = "ext4"`, `fs = "xfs"`, 1)
	}}, rollbackXFS)
	addManaged("volume-rollback", managedKind{style: styleOne}, managedRollback)
}

// twoStates has a client before a snapshot and one after it. Both have stopped.
type twoStates struct{ before, after *lab.Client }

// snapshotBetween takes snapshot x between the records of two clients.
func (c *cluster) snapshotBetween(ctx context.Context) (twoStates, error) {
	var s twoStates
	records := func() (*lab.Client, error) {
		client := c.Client(ctx, c.address)
		defer client.Stop()
		return client, await(ctx, saidBound, "records", func() error {
			if client.Acknowledged() < 10 {
				return errors.New("too few")
			}
			return nil
		})
	}
	var err error
	if s.before, err = records(); err != nil {
		return s, err
	}
	if _, err := c.takeSnapshot(ctx, c.anyUp(), "x"); err != nil {
		return s, err
	}
	s.after, err = records()
	return s, err
}

// present checks which records the front-end has. All of the first client must be there, and all or
// none of the second.
func (s twoStates) present(ctx context.Context, after bool) error {
	before, err := s.before.Verify(ctx)
	if err != nil {
		return err
	}
	later, err := s.after.Verify(ctx)
	if err != nil {
		return err
	}
	if after {
		err = nothingLost(later)
	} else if later.Present > 0 {
		err = fmt.Errorf("%d records of after the snapshot are there", later.Present)
	}
	return errors.Join(nothingLost(before), err)
}

// rollBack rolls the volume back, and returns the name of the snapshot with the state before.
func (c *cluster) rollBack(ctx context.Context, n *lab.Node, to string) (string, error) {
	out, err := c.keepone(ctx, n, "volume", "rollback", service, "--to", to, "--yes")
	if err != nil {
		return "", err
	}
	_, saved, found := strings.Cut(out, " is in snapshot ")
	if !found {
		return "", fmt.Errorf("the answer names no saved state: %s", out)
	}
	return strings.TrimSuffix(strings.TrimSpace(saved), "."), nil
}

// volumeRollback rolls the volume back to a snapshot, and back to the state before.
func volumeRollback(ctx context.Context, c *cluster) error {
	states, err := c.snapshotBetween(ctx)
	if err != nil {
		return err
	}
	if err := c.refused(ctx, c.anyUp(), []string{"no snapshot"}, "volume", "rollback", service, "--to", "y", "--yes"); err != nil {
		return err
	}
	holder, epoch, err := c.holder(ctx, c.anyUp())
	if err != nil {
		return err
	}
	began := time.Now()
	saved, err := c.rollBack(ctx, c.anyUp(holder), "x")
	if err != nil {
		return err
	}
	c.Logf("rolled back after %s", time.Since(began))
	after, later, err := c.holder(ctx, c.anyUp())
	if err != nil || later <= epoch { // it returns to its node if that is a candidate again in time
		return errors.Join(err, fmt.Errorf("it went from %s epoch %d to %s epoch %d", holder.Name, epoch, after.Name, later))
	}
	if err := states.present(ctx, false); err != nil {
		return err
	}
	if _, err := c.rollBack(ctx, holder, saved); err != nil {
		return err
	}
	return states.present(ctx, true)
}

// rollbackXFS freezes XFS for a snapshot, and rolls it back and forth.
func rollbackXFS(ctx context.Context, c *cluster) error {
	if err := c.Tarball(c.Node(1).Path(frontendTar), lab.Payload{Credentials: session}); err != nil {
		return err
	}
	if _, err := c.keepone(ctx, c.Node(1), "volume", "create", service, "--size", ackSize, "--from", frontendTar); err != nil {
		return err
	}
	if err := c.awaitRunning(ctx, formLimit); err != nil {
		return err
	}
	states, err := c.snapshotBetween(ctx)
	if err != nil {
		return err
	}
	saved, err := c.rollBack(ctx, c.Node(2), "x")
	if err := errors.Join(err, states.present(ctx, false)); err != nil {
		return err
	}
	_, err = c.rollBack(ctx, c.Node(3), saved)
	return errors.Join(err, states.present(ctx, true))
}

// managedRollback rolls the volume back and forth. Pacemaker stops and starts the service each
// time.
func managedRollback(ctx context.Context, m *managed) error {
	states, err := m.snapshotBetween(ctx)
	if err != nil {
		return err
	}
	saved, err := m.rollBack(ctx, m.Node(1), "x")
	if err := errors.Join(err, m.awaitManaged(ctx, managedBound)); err != nil {
		return err
	}
	if err := states.present(ctx, false); err != nil {
		return err
	}
	if _, err := m.rollBack(ctx, m.Node(2), saved); err != nil {
		return err
	}
	return errors.Join(m.awaitManaged(ctx, managedBound), states.present(ctx, true))
}
