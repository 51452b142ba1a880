package lab

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keepone-ha/keepone/test/linear"
)

const (
	// userPace is the average time between two calls of a user. It gives a few dozen records a
	// second, which is enough to cover each moment of a failover.
	userPace = 60 * time.Millisecond
	// One in countEvery calls reads the number of records. One in listEvery reads all records.
	countEvery, listEvery = 6, 120
)

// Users are clients on the lab's network that append and read numbered records. Each call is kept
// with its result, so that the history can be checked.
type Users struct {
	dial    func(context.Context) records
	pace    time.Duration
	numbers *atomic.Uint64 // shared by all clients of the lab
	began   time.Time
	stop    context.CancelFunc
	wait    sync.WaitGroup

	mu    sync.Mutex
	ops   []linear.Op
	acked []time.Time
}

// Users starts n users of the front-end at an address.
func (l *Lab) Users(ctx context.Context, address string, n int) *Users {
	ctx, stop := context.WithCancel(ctx)
	u := &Users{pace: userPace, numbers: &l.records, began: time.Now(), stop: stop}
	u.dial = func(ctx context.Context) records { return dialPatiently(ctx, address) }
	if l.usesDocuments() {
		u.pace = 2 * documentPace
		u.dial = func(ctx context.Context) records { return documents{ctx, address} }
	}
	for i := range n {
		u.wait.Go(func() { u.run(ctx, i) })
	}
	return u
}

// Stop ends the calls and waits for the last ones.
func (u *Users) Stop() {
	u.stop()
	u.wait.Wait()
}

// Ops returns all calls that were sent so far.
func (u *Users) Ops() []linear.Op {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Clone(u.ops)
}

func (u *Users) run(ctx context.Context, client int) {
	var conn records
	defer func() {
		if conn != nil {
			conn.close()
		}
	}()
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(u.pace/2 + rand.N(u.pace)):
		}
		if conn == nil {
			conn = u.dial(ctx)
		}
		if conn == nil {
			continue // nothing was sent
		}
		op := linear.Op{Client: client, Kind: linear.Append}
		switch {
		case rand.N(listEvery) == 0:
			op.Kind = linear.List
		case rand.N(countEvery) == 0:
			op.Kind = linear.Count
		}
		u.call(conn, &op)
		if !op.Known {
			conn.close()
			conn = nil
		}
	}
}

// call sends one call and keeps it.
func (u *Users) call(conn records, op *linear.Op) {
	if op.Kind == linear.Append {
		op.Number = u.numbers.Add(1) // a number without an answer is not used again
	}
	op.Call = time.Since(u.began)
	var err error
	switch op.Kind {
	case linear.Append:
		err = conn.append(op.Number)
	case linear.Count:
		op.Seen, err = conn.count()
	case linear.List:
		op.Records, err = conn.list()
		op.Seen = len(op.Records)
	}
	if errors.Is(err, errNotSent) {
		return
	}
	now := time.Now()
	op.Return, op.Known = now.Sub(u.began), err == nil
	u.mu.Lock()
	defer u.mu.Unlock()
	u.ops = append(u.ops, *op)
	if op.Known && op.Kind == linear.Append {
		u.acked = append(u.acked, now)
	}
}

// Acked returns the time of each acknowledgement.
func (u *Users) Acked() []time.Time {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Clone(u.acked)
}

// AckedAfter returns true if a record was acknowledged after a moment.
func (u *Users) AckedAfter(moment time.Time) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.acked) > 0 && u.acked[len(u.acked)-1].After(moment)
}

// LongestGap returns the longest time in which no user got an acknowledgement, among the gaps that
// ended after a moment.
func (u *Users) LongestGap(after time.Time) Gap {
	u.mu.Lock()
	defer u.mu.Unlock()
	var longest Gap
	for i := len(u.acked) - 1; i > 0 && u.acked[i].After(after); i-- {
		if g := (Gap{Last: u.acked[i-1], First: u.acked[i]}); g.Length() > longest.Length() {
			longest = g
		}
	}
	return longest
}
