package cases

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// observation is the service before something is done to it, and a client that writes meanwhile.
type observation struct {
	before  stand  // without Pacemaker only its node and epoch
	life    string // of the container's init, without Pacemaker
	client  *lab.Client
	written func() error
	began   time.Time
}

// usualGap is the longest wait of a client in a healthy cluster, on a machine that is busy with
// other cases: a call times out after 0.3 s and is repeated.
const usualGap = time.Second

// observe begins an observation.
func (c *cluster) observe(ctx context.Context) (o *observation, err error) {
	o = &observation{}
	if o.before.node, o.before.epoch, err = c.holder(ctx, c.anyUp()); err != nil {
		return nil, err
	}
	if o.life, err = initLife(o.before.node); err != nil {
		return nil, err
	}
	o.client, o.written, err = c.writing(ctx)
	o.began = time.Now()
	return o, err
}

// stayed ends an observation after a while. The same container must run with the same grant, no gap may
// be longer than the given one, and nothing may be lost.
func (c *cluster) stayed(ctx context.Context, o *observation, watch, gap time.Duration) error {
	if err := errors.Join(pass(ctx, watch), o.written(), c.staysAt(ctx, o.before.node, o.before.epoch)); err != nil {
		return err
	}
	after, err := initLife(o.before.node)
	if err == nil && after != o.life {
		err = fmt.Errorf("the container was restarted: its init was %s, and is %s", o.life, after)
	}
	longest := o.client.GapAround(o.began).Length()
	c.Logf("longest gap %s", longest)
	if longest > gap {
		err = errors.Join(err, fmt.Errorf("the front-end was away for %s, expected %s at most", longest, gap))
	}
	return err
}

// undisturbed does something to the holder and expects that its client notices nothing for a while.
func (c *cluster) undisturbed(ctx context.Context, watch time.Duration, do func(context.Context, *lab.Node) error) error {
	return c.unmoved(ctx, watch, usualGap, do)
}

// unmoved is undisturbed with another longest gap.
func (c *cluster) unmoved(ctx context.Context, watch, gap time.Duration, do func(context.Context, *lab.Node) error) error {
	o, err := c.observe(ctx)
	if err != nil {
		return err
	}
	defer o.client.Stop()
	if err := do(ctx, o.before.node); err != nil {
		return err
	}
	return c.stayed(ctx, o, watch, gap)
}

// observe begins an observation under Pacemaker.
func (m *managed) observe(ctx context.Context) (o *observation, err error) {
	o = &observation{}
	if o.before, err = m.stand(ctx); err != nil {
		return nil, err
	}
	o.client, o.written, err = m.writing(ctx)
	o.began = time.Now()
	return o, err
}

// rested ends an observation after a while. Nothing of the service may have changed.
func (m *managed) rested(ctx context.Context, o *observation, watch time.Duration) error {
	if err := errors.Join(pass(ctx, watch), o.written()); err != nil {
		return err
	}
	m.Logf("longest gap %s", o.client.GapAround(o.began).Length())
	after, err := m.stand(ctx, o.before.node)
	if err != nil {
		return err
	}
	return untouched(o.before, after)
}

// movedFrom ends an observation when the service has moved in good order, with all records.
func (m *managed) movedFrom(ctx context.Context, o *observation) (stand, error) {
	if _, err := m.awaitHolder(ctx, managedBound, o.before.node); err != nil {
		return stand{}, err
	}
	if err := errors.Join(m.agree(ctx, managedBound), o.written()); err != nil {
		return stand{}, err
	}
	after, err := m.stand(ctx)
	if err != nil {
		return stand{}, err
	}
	return after, movedOn(o.before, after)
}

// rests does something while a client writes, and expects that nothing of the service changes for a
// while.
func (m *managed) rests(ctx context.Context, watch time.Duration, do func(context.Context, *lab.Node) error) error {
	o, err := m.observe(ctx)
	if err != nil {
		return err
	}
	defer o.client.Stop()
	if err := do(ctx, o.before.node); err != nil {
		return err
	}
	return m.rested(ctx, o, watch)
}

// moves has the service moved in good order while a client writes.
func (m *managed) moves(ctx context.Context, do func(context.Context, *lab.Node) error) (before, after stand, err error) {
	o, err := m.observe(ctx)
	if err != nil {
		return before, after, err
	}
	defer o.client.Stop()
	if err := do(ctx, o.before.node); err != nil {
		return o.before, after, err
	}
	after, err = m.movedFrom(ctx, o)
	return o.before, after, err
}

// initLife identifies the container's init: its process ID alone may be reused.
func initLife(n *lab.Node) (string, error) {
	pid, err := containerInit(n)
	if err != nil {
		return "", err
	}
	path, err := n.LivePath(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return "", err
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("read init: %w", err)
	}
	fields := strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:]))
	return fmt.Sprintf("%d, started at %s", pid, fields[19]), nil // field 22 of the whole
}

// writing has a client append records until end is called, which checks that no acknowledged record
// is lost.
func (c *cluster) writing(ctx context.Context) (client *lab.Client, end func() error, err error) {
	client = c.Client(ctx, c.address)
	if _, err := client.AwaitAck(ctx, time.Now(), 5*time.Second); err != nil {
		client.Stop()
		return nil, nil, err
	}
	return client, func() error {
		_, err := client.AwaitAck(ctx, time.Now(), 15*time.Second)
		client.Stop()
		if err != nil {
			return fmt.Errorf("the front-end accepts no records: %w", err)
		}
		v, err := client.Verify(ctx)
		return errors.Join(err, nothingLost(v))
	}, nil
}

// staysAt returns an error if the service moved or has a new grant.
func (c *cluster) staysAt(ctx context.Context, holder *lab.Node, epoch uint64) error {
	now, after, err := c.holder(ctx, c.anyUp())
	if err == nil && (now != holder || after != epoch) {
		err = fmt.Errorf("the service went from %s epoch %d to %s epoch %d", holder.Name, epoch, now.Name, after)
	}
	return err
}
