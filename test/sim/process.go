package sim

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"runtime/debug"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
)

// process runs code that waits, such as the loops of a daemon. It is a coroutine: events happen
// only while it waits, so nothing happens at the same time.
type process struct {
	w      *World
	n      *node
	g      *program
	resume func() (struct{}, bool)
	end    func()
	yield  func(struct{}) bool
	awaits func() bool // ends the wait early; nil: only time ends it
	wakes  uint64      // number of the wait: an event of an earlier wait wakes nothing
	gone   bool        // it was killed, or has returned
}

// killed is the panic that unwinds a process when its node or program ends.
type killed struct{}

// program is an operating system process. Its end ends all its processes.
type program struct {
	n         *node
	processes []*process
	hung      bool
	stuck     []*process // to be woken when it no longer hangs
}

// spawn runs body in a daemon until it returns or the daemon ends.
func (n *node) spawn(d *daemon, body func(*process)) *process { return d.run(body) }

// run runs body in the program until it returns or the program ends.
func (g *program) run(body func(*process)) *process {
	p := &process{w: g.n.w, n: g.n, g: g}
	p.resume, p.end = iter.Pull(func(yield func(struct{}) bool) {
		p.yield = yield
		defer func() {
			p.gone = true
			if r := recover(); r != nil {
				if _, ok := r.(killed); !ok {
					panic(fmt.Sprintf("%v\n%s", r, debug.Stack())) // iter.Pull would hide where it happened
				}
			}
		}()
		body(p)
		g.stir() // another process may wait for what this one did last
	})
	g.processes = append(slices.DeleteFunc(g.processes, func(o *process) bool { return o.gone }), p)
	p.wakeIn(0)
	return p
}

// wakeIn wakes the process after d, unless something else wakes it before.
func (p *process) wakeIn(d time.Duration) {
	p.wakes++
	mine := p.wakes
	p.w.on(p.n, d, func() {
		switch {
		case p.gone || p.wakes != mine:
		case p.g.hung:
			p.g.stuck = append(p.g.stuck, p)
		default:
			p.w.runs = p
			p.resume()
			p.w.runs = nil
		}
	})
}

// kill ends the process where it waits.
func (p *process) kill() {
	if !p.gone {
		p.gone = true
		p.end()
	}
}

func (p *process) park() {
	if !p.yield(struct{}{}) {
		panic(killed{})
	}
	p.awaits = nil
}

// sleep waits for d. On a slow node it takes longer, but only while the node is slow.
func (p *process) sleep(d time.Duration) {
	for ; p.n.slow > 1 && d > time.Second; d -= time.Second {
		p.wakeIn(p.n.takes(time.Second))
		p.park()
	}
	p.wakeIn(p.n.takes(d))
	p.park()
}

// await waits until cond is true, and returns whether that happened within d.
func (p *process) await(d time.Duration, cond func() bool) bool {
	until := p.w.now + d
	for !cond() {
		if p.w.now >= until {
			return false
		}
		p.awaits = cond
		p.wakeIn(until - p.w.now)
		p.park()
	}
	return true
}

// stir wakes the processes whose condition has become true.
func (g *program) stir() {
	for _, p := range g.processes {
		if !p.gone && p.awaits != nil && p.awaits() {
			p.awaits = nil
			p.wakeIn(0)
		}
	}
}

// span is the state of a context in virtual time. It ends at its limit, or when it is cancelled.
type span struct {
	context.Context
	w      *World
	parent *span         // its end ends this one
	until  time.Duration // 0: no limit
	err    error
}

// within begins a span that ends after d. 0: no limit.
func (p *process) within(d time.Duration) *span {
	s := &span{Context: context.Background(), w: p.w}
	if d > 0 {
		s.until = p.w.now + d
	}
	return s
}

// Err returns why the span has ended.
func (s *span) Err() error {
	if s.err == nil && s.parent != nil {
		s.err = s.parent.Err()
	}
	if s.err == nil && s.until > 0 && s.w.now >= s.until {
		s.err = context.DeadlineExceeded
	}
	return s.err
}

// ends returns the earlier of t and the limits of the span and its parents.
func (s *span) ends(t time.Duration) time.Duration {
	for ; s != nil; s = s.parent {
		if s.until > 0 {
			t = min(t, s.until)
		}
	}
	return t
}

// Deadline returns a virtual time, like hand.Now.
func (s *span) Deadline() (time.Time, bool) {
	until := s.ends(forever * 1000)
	return time.Unix(0, 0).Add(until), until < forever*1000
}

// ctx returns the context of a span for the process.
func (p *process) ctx(s *span) context.Context {
	return clock.With(context.WithValue(s, ours{}, hand{p, s}), hand{p, s})
}

// ours is the key of a context's process and span.
type ours struct{}

// processOf returns the process that runs. It may have got the context from another one.
func processOf(ctx context.Context) *process { return ctx.Value(ours{}).(hand).runs() }

func spanOf(ctx context.Context) *span { return ctx.Value(ours{}).(hand).s }

// goOn ends the hang of a program.
func (g *program) goOn() {
	g.hung = false
	for _, p := range g.stuck {
		if !p.gone {
			p.wakeIn(0)
		}
	}
	g.stuck = nil
}

// end kills the program.
func (g *program) end() {
	for _, p := range g.processes {
		p.kill()
	}
	g.processes, g.stuck = nil, nil
}

// hand is the clock of real code that runs in a process. It implements clock.Clock.
type hand struct {
	p *process // that made the context
	s *span
}

func (h hand) runs() *process { return cmp.Or(h.p.w.runs, h.p) }

func (h hand) Now() time.Time { return time.Unix(0, 0).Add(h.p.w.now) }

// Within implements clock.Clock.
func (h hand) Within(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	p := h.runs()
	s := p.within(0)
	s.Context = ctx // for its values
	if s.parent = h.s; d != clock.Ever {
		s.until = p.w.now + p.n.takes(d)
	}
	return p.ctx(s), func() {
		if s.err == nil {
			s.err = context.Canceled
			p.g.stir()
		}
	}
}

// Detach is for clock.WithoutCancel.
func (h hand) Detach(ctx context.Context) context.Context {
	p := h.runs()
	s := p.within(0)
	s.Context = context.WithoutCancel(ctx) // for its values
	return p.ctx(s)
}

// Await implements clock.Clock.
func (h hand) Await(_ context.Context, d time.Duration, until func() bool) error {
	p := h.runs()
	p.g.stir() // another process may wait for what this one did
	end := p.w.now + p.n.takes(min(d, forever))
	over := func() bool { return until != nil && until() || h.s.Err() != nil }
	for p.w.now < end && !p.await(h.s.ends(end)-p.w.now, over) {
	}
	if until != nil && until() {
		return nil
	}
	return h.s.Err()
}

// Pause waits for d.
func (h hand) Pause(ctx context.Context, d time.Duration) error { return h.Await(ctx, d, nil) }

// Go implements clock.Clock.
func (h hand) Go(ctx context.Context, f func(context.Context)) (join func()) {
	ended := false
	h.runs().g.run(func(p *process) {
		defer func() { ended = true; p.g.stir() }()
		s := p.within(0)
		s.Context, s.parent = ctx, h.s
		f(p.ctx(s))
	})
	return func() { h.runs().await(forever, func() bool { return ended }) }
}
