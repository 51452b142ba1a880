package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// callBound is how long a client waits for an answer. It is much longer than a commit and
	// shorter than any failover.
	callBound = 300 * time.Millisecond
	// lateAnswerBound is how long the connection of such a call stays open. It covers the queue of a slow front-end.
	lateAnswerBound = 5 * time.Second
	// appendPace is the shortest time between two records.
	appendPace = 10 * time.Millisecond

	// An emulated machine on a busy computer needs a second for a commit. With the limits above a
	// client would open a hundred connections in this time, and never get an answer.
	machineCallBound  = 3 * time.Second
	machineAppendPace = 200 * time.Millisecond
)

// Client is a user of the service on the lab's network, outside of all nodes. It appends numbered
// records until Stop. Each acknowledged record must be there later (I8).
type Client struct {
	dial  func(context.Context, time.Duration) records
	bound time.Duration // of a call
	pace  time.Duration // between two records
	stop  context.CancelFunc
	done  chan struct{}

	numbers *atomic.Uint64 // shared by all clients of the lab, so that each number is used once

	mu     sync.Mutex
	acked  []ack
	late   []time.Time // of the answers that came after the client had gone on to its next record
	cutOff time.Time   // see CutOff
}

// ack is one acknowledged record.
type ack struct {
	number uint64
	at     time.Time
}

// Client starts to append records to the front-end at an address.
func (l *Lab) Client(ctx context.Context, address string) *Client {
	c := &Client{dial: l.recordsAt(address), bound: callBound, pace: appendPace, numbers: &l.records}
	if l.usesDocuments() {
		c.pace = documentPace
	}
	if l.opts.Machines {
		c.bound, c.pace = machineCallBound, machineAppendPace
	}
	return startClient(ctx, c)
}

func startClient(ctx context.Context, c *Client) *Client {
	ctx, c.stop = context.WithCancel(ctx)
	c.done = make(chan struct{})
	go func() {
		defer close(c.done)
		c.run(ctx)
	}()
	return c
}

// PatientClient is like Client, but appends only four records a second, and waits longer for each. It suits a long case on a
// busy machine.
func (l *Lab) PatientClient(ctx context.Context, address string) *Client {
	return startClient(ctx, &Client{dial: l.recordsAt(address), bound: 2 * time.Second, pace: 250 * time.Millisecond, numbers: &l.records})
}

// Stop ends the appending.
func (c *Client) Stop() {
	c.stop()
	<-c.done
}

func (c *Client) run(ctx context.Context) {
	tick := time.NewTicker(c.pace)
	defer tick.Stop()
	var conn records
	defer func() {
		if conn != nil {
			conn.close()
		}
	}()
	var abandoned sync.WaitGroup
	defer abandoned.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if conn == nil {
			conn = c.dial(ctx, c.bound)
		}
		if conn == nil {
			continue
		}
		number := c.numbers.Add(1) // a number without an answer is not used again
		if err := conn.append(number); err != nil {
			if old, isOpen := conn.(*recordConn); isOpen && errors.Is(err, os.ErrDeadlineExceeded) {
				abandoned.Go(func() { c.awaitLateAnswer(ctx, old) })
			} else {
				conn.close()
			}
			conn = nil
			continue
		}
		c.mu.Lock()
		c.acked = append(c.acked, ack{number, time.Now()})
		c.mu.Unlock()
	}
}

// awaitLateAnswer notes when the front-end finishes a call that the client has given up, and closes the connection.
func (c *Client) awaitLateAnswer(ctx context.Context, r *recordConn) {
	defer r.close()
	stop := context.AfterFunc(ctx, r.close)
	defer stop()
	_ = r.conn.SetDeadline(time.Now().Add(lateAnswerBound))
	if line, _ := r.in.ReadString('\n'); strings.HasPrefix(line, "ok ") {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.late = append(c.late, time.Now())
	}
}

// LongestSilence returns the longest time between two answers that ended after a moment. Unlike GapAround it counts late
// answers, because a front-end whose commits each take a little longer than callBound is not away.
func (c *Client) LongestSilence(moment time.Time) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	answers := slices.Clone(c.late)
	for _, a := range c.acked {
		answers = append(answers, a.at)
	}
	slices.SortFunc(answers, time.Time.Compare)
	var longest time.Duration
	for i := 1; i < len(answers); i++ {
		if !answers[i].Before(moment) {
			longest = max(longest, answers[i].Sub(answers[i-1]))
		}
	}
	return longest
}

// Acknowledged returns how many records were acknowledged so far.
func (c *Client) Acknowledged() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.acked)
}

// Records returns the numbers of the records that were acknowledged so far.
func (c *Client) Records() []uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	var numbers []uint64
	for _, a := range c.acked {
		numbers = append(numbers, a.number)
	}
	return numbers
}

// Gap is a time without an acknowledgement.
type Gap struct {
	Last, First time.Time // the last acknowledgement before it and the first one after it; zero if there is none
}

// Length returns the time between the two acknowledgements, and 0 if one is missing.
func (g Gap) Length() time.Duration {
	if g.Last.IsZero() || g.First.IsZero() {
		return 0
	}
	return g.First.Sub(g.Last)
}

// GapAround returns the longest gap that ended after a moment.
func (c *Client) GapAround(moment time.Time) Gap {
	c.mu.Lock()
	defer c.mu.Unlock()
	var longest, last Gap
	for i, a := range c.acked {
		if a.at.Before(moment) {
			last.Last = a.at
			continue
		}
		g := Gap{First: a.at, Last: last.Last}
		if i > 0 {
			g.Last = c.acked[i-1].at
		}
		if g.Length() > longest.Length() {
			longest = g
		}
	}
	if longest.First.IsZero() {
		return last
	}
	return longest
}

// AwaitAck waits for an acknowledgement after a moment and returns its time.
func (c *Client) AwaitAck(ctx context.Context, after time.Time, bound time.Duration) (time.Time, error) {
	var at time.Time
	err := poll(ctx, bound, "an acknowledged record", func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		i := slices.IndexFunc(c.acked, func(a ack) bool { return a.at.After(after) })
		if i >= 0 {
			at = c.acked[i].at
		}
		return i >= 0
	})
	return at, err
}

// Verdict compares the acknowledged records with those that the front-end has.
type Verdict struct {
	Acknowledged, Present int
	Missing               []uint64
	Extra                 []uint64 // never acknowledged; allowed, because the answer may have been lost
}

func (v Verdict) String() string {
	return fmt.Sprintf("acknowledged=%d present=%d missing=%d", v.Acknowledged, v.Present, len(v.Missing))
}

// CutOff says that the storage of a running front-end is cut off from now on. Linux ignores a failed
// journal commit when a file is deleted, so the database may acknowledge one more record than it
// has on disk (docs/dev/safety.md, I8). Verify then allows that the last record before the outage is
// missing, and no other.
func (c *Client) CutOff() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cutOff = time.Now()
}

// excused returns the one record that may be missing, or 0.
func (c *Client) excused() uint64 {
	c.mu.Lock()
	cut := c.cutOff
	c.mu.Unlock()
	if cut.IsZero() {
		return 0
	}
	last := c.GapAround(cut).Last
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, a := range c.acked {
		if a.at.Equal(last) {
			return a.number
		}
	}
	return 0
}

// Verify reads every record back from the front-end.
func (c *Client) Verify(ctx context.Context) (Verdict, error) {
	there, err := readRecords(ctx, c.dial)
	if err != nil {
		return Verdict{}, err
	}
	excused := c.excused()
	set := make(map[uint64]bool, len(there))
	for _, n := range there {
		set[n] = true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	v := Verdict{Acknowledged: len(c.acked)}
	for _, a := range c.acked {
		if !set[a.number] && a.number != excused {
			v.Missing = append(v.Missing, a.number)
			continue
		}
		v.Present++
		delete(set, a.number)
	}
	for n := range set {
		v.Extra = append(v.Extra, n)
	}
	slices.Sort(v.Extra)
	return v, nil
}
