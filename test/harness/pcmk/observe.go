package pcmk

import (
	"context"
	"errors"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// Observe begins an observation under Pacemaker.
func (m *Managed) Observe(ctx context.Context) (o *harness.Observation, err error) {
	o = &harness.Observation{}
	if o.Before, err = m.Stand(ctx); err != nil {
		return nil, err
	}
	o.Client, o.Written, err = m.Writing(ctx)
	o.Began = time.Now()
	return o, err
}

// Rested ends an observation after a while. Nothing of the service may have changed.
func (m *Managed) Rested(ctx context.Context, o *harness.Observation, watch time.Duration) error {
	if err := errors.Join(harness.Pass(ctx, watch), o.Written()); err != nil {
		return err
	}
	m.Logf("longest gap %s", o.Client.GapAround(o.Began).Length())
	after, err := m.Stand(ctx, o.Before.Node)
	if err != nil {
		return err
	}
	return untouched(o.Before, after)
}

// MovedFrom ends an observation when the service has moved in good order, with all records.
func (m *Managed) MovedFrom(ctx context.Context, o *harness.Observation) (harness.Stand, error) {
	if _, err := m.AwaitHolder(ctx, Bound, o.Before.Node); err != nil {
		return harness.Stand{}, err
	}
	if err := errors.Join(m.Agree(ctx, Bound), o.Written()); err != nil {
		return harness.Stand{}, err
	}
	after, err := m.Stand(ctx)
	if err != nil {
		return harness.Stand{}, err
	}
	return after, MovedOn(o.Before, after)
}

// Rests does something while a client writes, and expects that nothing of the service changes for a
// while.
func (m *Managed) Rests(ctx context.Context, watch time.Duration, do func(context.Context, *lab.Node) error) error {
	o, err := m.Observe(ctx)
	if err != nil {
		return err
	}
	defer o.Client.Stop()
	if err := do(ctx, o.Before.Node); err != nil {
		return err
	}
	return m.Rested(ctx, o, watch)
}

// Moves has the service moved in good order while a client writes.
func (m *Managed) Moves(ctx context.Context, do func(context.Context, *lab.Node) error) (before, after harness.Stand, err error) {
	o, err := m.Observe(ctx)
	if err != nil {
		return before, after, err
	}
	defer o.Client.Stop()
	if err := do(ctx, o.Before.Node); err != nil {
		return o.Before, after, err
	}
	after, err = m.MovedFrom(ctx, o)
	return o.Before, after, err
}
