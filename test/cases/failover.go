package cases

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// takeover is one failover as its user and its operator saw it.
type takeover struct {
	From, To *lab.Node
	Began    time.Time // when the fault was injected
	Answered time.Time // first answer of the front-end from its new node
	Event    event     // the history's event for the whole failover
	Verdict  lab.Verdict
	Client   *lab.Client // stopped; can still verify the records
}

func (t takeover) took() time.Duration { return t.Answered.Sub(t.Began) }

// failOver injects a fault into the holder while a client writes, and waits until the front-end
// answers from another node.
func (c *cluster) failOver(ctx context.Context, bound time.Duration, bad func(context.Context, *lab.Node) error) (takeover, error) {
	holder, _, err := c.holder(ctx, c.anyUp())
	if err != nil {
		return takeover{}, err
	}
	t, err := outage(ctx, c.Lab, c.address, bound, holder, bad)
	if err != nil {
		return t, err
	}
	if t.To, err = c.awaitHolder(ctx, bound, holder); err != nil {
		return t, err
	}
	t.Event, err = c.lastEvent(ctx, t.To, "failover")
	return t, err
}

// outage injects a fault into a node while a client writes, waits until the front-end answers
// again, and verifies the acknowledged records. It works with any cluster manager.
func outage(ctx context.Context, l *lab.Lab, address string, bound time.Duration, holder *lab.Node, bad func(context.Context, *lab.Node) error) (takeover, error) {
	t := takeover{From: holder}
	client := l.Client(ctx, address)
	defer client.Stop()
	_, err := client.AwaitAck(ctx, time.Now(), 5*time.Second)
	if err != nil {
		return t, err
	}
	time.Sleep(500 * time.Millisecond) // time for some records
	t.Began = time.Now()
	if t.Answered, err = doAndAwait(ctx, address, bound, holder, bad); err != nil {
		return t, err
	}
	if _, err := client.AwaitAck(ctx, t.Answered, 10*time.Second); err != nil {
		return t, err
	}
	client.Stop()
	t.Client = client
	t.Verdict, err = client.Verify(ctx)
	return t, err
}

// doAndAwait injects the fault and waits for the answer from another node at the same time. On a
// busy machine a failover may be over before all of a node's processes have ended.
func doAndAwait(ctx context.Context, address string, bound time.Duration, holder *lab.Node, bad func(context.Context, *lab.Node) error) (time.Time, error) {
	began := time.Now()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	done := make(chan error, 1)
	go func() {
		err := bad(ctx, holder)
		if err != nil {
			cancel(err)
		}
		done <- err
	}()
	answered, err := awaitAnswerElsewhere(ctx, address, bound, began)
	return answered, errors.Join(<-done, err)
}

// awaitAnswerElsewhere waits until the front-end has stopped answering, and then for its next
// answer, so that it is not the old holder's last one.
func awaitAnswerElsewhere(ctx context.Context, address string, bound time.Duration, after time.Time) (time.Time, error) {
	gone := func() error {
		short, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		defer cancel()
		if _, err := lab.AskVersion(short, address, session); err == nil {
			return fmt.Errorf("the front-end still answers")
		}
		return nil
	}
	if err := await(ctx, bound, "front-end gone", gone); err != nil {
		return time.Time{}, err
	}
	return lab.AwaitAnswer(ctx, address, session, bound-time.Since(after))
}

// nothingLost returns an error if an acknowledged record is missing.
func nothingLost(v lab.Verdict) error {
	if len(v.Missing) > 0 {
		return fmt.Errorf("%w: acknowledged records are missing: %s: %v", lab.ErrBroken, v, v.Missing[:min(len(v.Missing), 5)])
	}
	return nil
}
