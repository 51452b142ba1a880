package harness

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// Takeover is one failover as its user and its operator saw it.
type Takeover struct {
	From, To *lab.Node
	Began    time.Time // when the fault was injected
	Answered time.Time // first answer of the front-end from its new node
	Event    Event     // the history's event for the whole failover
	Verdict  lab.Verdict
	Client   *lab.Client // stopped; can still verify the records
}

func (t Takeover) Took() time.Duration { return t.Answered.Sub(t.Began) }

// FailOver injects a fault into the holder while a client writes, and waits until the front-end
// answers from another node.
func (c *Cluster) FailOver(ctx context.Context, bound time.Duration, bad func(context.Context, *lab.Node) error) (Takeover, error) {
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return Takeover{}, err
	}
	t, err := Outage(ctx, c.Lab, c.Address, bound, holder, bad)
	if err != nil {
		return t, err
	}
	if t.To, err = c.AwaitHolder(ctx, bound, holder); err != nil {
		return t, err
	}
	t.Event, err = c.LastEvent(ctx, t.To, "failover")
	return t, err
}

// Outage injects a fault into a node while a client writes, waits until the front-end answers
// again, and verifies the acknowledged records. It works with any cluster manager.
func Outage(ctx context.Context, l *lab.Lab, address string, bound time.Duration, holder *lab.Node, bad func(context.Context, *lab.Node) error) (Takeover, error) {
	t := Takeover{From: holder}
	client := l.Client(ctx, address)
	defer client.Stop()
	_, err := client.AwaitAck(ctx, time.Now(), 5*time.Second)
	if err != nil {
		return t, err
	}
	time.Sleep(500 * time.Millisecond) // time for some records
	t.Began = time.Now()
	if t.Answered, err = DoAndAwait(ctx, address, bound, holder, bad); err != nil {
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

// DoAndAwait injects the fault and waits for the answer from another node at the same time. On a
// busy machine a failover may be over before all of a node's processes have ended.
func DoAndAwait(ctx context.Context, address string, bound time.Duration, holder *lab.Node, bad func(context.Context, *lab.Node) error) (time.Time, error) {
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
		if _, err := lab.AskVersion(short, address, Session); err == nil {
			return fmt.Errorf("the front-end still answers")
		}
		return nil
	}
	if err := Await(ctx, bound, "front-end gone", gone); err != nil {
		return time.Time{}, err
	}
	return lab.AwaitAnswer(ctx, address, Session, bound-time.Since(after))
}

// NothingLost returns an error if an acknowledged record is missing.
func NothingLost(v lab.Verdict) error {
	if len(v.Missing) > 0 {
		return fmt.Errorf("%w: acknowledged records are missing: %s: %v", lab.ErrBroken, v, v.Missing[:min(len(v.Missing), 5)])
	}
	return nil
}

// ExpectTakeover loses the holder and expects the front-end elsewhere, with the given proof,
// nothing lost, and the failover explained in the history.
func (c *Cluster) ExpectTakeover(ctx context.Context, proof string, bad func(context.Context, *lab.Node) error) error {
	t, err := c.FailOver(ctx, TakeoverBound, bad)
	if err != nil {
		return err
	}
	c.Logf("%s → %s in %.2f s, %s, event %+v", t.From.Name, t.To.Name, t.Took().Seconds(), t.Verdict, t.Event)
	return errors.Join(NothingLost(t.Verdict), Explained(t, proof))
}

// Explained returns an error unless the failover's event names both nodes, the proof and the
// phases.
func Explained(t Takeover, proof string) error {
	e := t.Event
	if e.From != t.From.Name || e.To != t.To.Name || e.Proof != proof {
		return fmt.Errorf("event says %s → %s by %q, expected %s → %s by %q", e.From, e.To, e.Proof, t.From.Name, t.To.Name, proof)
	}
	sum := e.Phases["total"]
	if took := t.Took().Seconds(); sum < took/2 || sum > took+1.5 {
		return fmt.Errorf("the event's phases add up to %.2f s, the front-end was away for %.2f s: %v", sum, took, e.Phases)
	}
	return nil
}

// SameRecords returns an error if an earlier record is missing or the service moved.
func (c *Cluster) SameRecords(ctx context.Context, before []uint64, at *lab.Node) error {
	after, err := c.ReadRecords(ctx, c.Address)
	if err != nil {
		return err
	}
	have := map[uint64]bool{}
	for _, r := range after {
		have[r] = true
	}
	for _, r := range before {
		if !have[r] {
			return fmt.Errorf("record %d is gone after the old holder went on", r)
		}
	}
	if len(after) > len(before) {
		return fmt.Errorf("%d records came by themselves after the old holder went on", len(after)-len(before))
	}
	now, _, err := c.Holder(ctx, at) // a node that has just been resumed does not know yet
	if err != nil {
		return err
	}
	if now != at {
		return fmt.Errorf("the service went on to %s", now.Name)
	}
	return nil
}

// Named returns an error unless the failover's event names both nodes and the proof.
func Named(t Takeover, proof string) error {
	e := t.Event
	if e.From != t.From.Name || e.To != t.To.Name || (proof != "" && e.Proof != proof) {
		return fmt.Errorf("event says %s → %s by %q, expected %s → %s by %q", e.From, e.To, e.Proof, t.From.Name, t.To.Name, proof)
	}
	return nil
}
