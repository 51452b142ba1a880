package harness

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

// Observation is the service before something is done to it, and a client that writes meanwhile.
type Observation struct {
	Before  Stand  // without Pacemaker only its node and epoch
	life    string // of the container's init, without Pacemaker
	Client  *lab.Client
	Written func() error
	Began   time.Time
}

// UsualGap is the longest wait of a client in a healthy cluster, on a machine that is busy with
// other cases: a call times out after 0.3 s and is repeated.
const UsualGap = time.Second

// Observe begins an observation.
func (c *Cluster) Observe(ctx context.Context) (o *Observation, err error) {
	o = &Observation{}
	if o.Before.Node, o.Before.Epoch, err = c.Holder(ctx, c.AnyUp()); err != nil {
		return nil, err
	}
	if o.life, err = InitLife(o.Before.Node); err != nil {
		return nil, err
	}
	o.Client, o.Written, err = c.Writing(ctx)
	o.Began = time.Now()
	return o, err
}

// Stayed ends an observation after a while. The same container must run with the same grant, no gap may
// be longer than the given one, and nothing may be lost.
func (c *Cluster) Stayed(ctx context.Context, o *Observation, watch, gap time.Duration) error {
	if err := errors.Join(Pass(ctx, watch), o.Written(), c.StaysAt(ctx, o.Before.Node, o.Before.Epoch)); err != nil {
		return err
	}
	after, err := InitLife(o.Before.Node)
	if err == nil && after != o.life {
		err = fmt.Errorf("the container was restarted: its init was %s, and is %s", o.life, after)
	}
	longest := o.Client.LongestSilence(o.Began)
	c.Logf("longest gap %s, or %s without late answers", longest, o.Client.GapAround(o.Began).Length())
	if longest > gap {
		err = errors.Join(err, fmt.Errorf("the front-end was away for %s, expected %s at most", longest, gap))
	}
	return err
}

// Undisturbed does something to the holder and expects that its client notices nothing for a while.
func (c *Cluster) Undisturbed(ctx context.Context, watch time.Duration, do func(context.Context, *lab.Node) error) error {
	return c.unmoved(ctx, watch, UsualGap, do)
}

// unmoved is undisturbed with another longest gap.
func (c *Cluster) unmoved(ctx context.Context, watch, gap time.Duration, do func(context.Context, *lab.Node) error) error {
	o, err := c.Observe(ctx)
	if err != nil {
		return err
	}
	defer o.Client.Stop()
	if err := do(ctx, o.Before.Node); err != nil {
		return err
	}
	return c.Stayed(ctx, o, watch, gap)
}

// InitLife identifies the container's init: its process ID alone may be reused.
func InitLife(n *lab.Node) (string, error) {
	pid, err := ContainerInit(n)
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

// Writing has a client append records until end is called, which checks that no acknowledged record
// is lost.
func (c *Cluster) Writing(ctx context.Context) (client *lab.Client, end func() error, err error) {
	client = c.Client(ctx, c.Address)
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
		return errors.Join(err, NothingLost(v))
	}, nil
}

// StaysAt returns an error if the service moved or has a new grant.
func (c *Cluster) StaysAt(ctx context.Context, holder *lab.Node, epoch uint64) error {
	now, after, err := c.Holder(ctx, c.AnyUp())
	if err == nil && (now != holder || after != epoch) {
		err = fmt.Errorf("the service went from %s epoch %d to %s epoch %d", holder.Name, epoch, now.Name, after)
	}
	return err
}
