package notify_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/notify"
)

// cluster is a replicated State without Raft: each command is applied at once.
type cluster struct {
	t       *testing.T
	mu      sync.Mutex
	state   core.State
	changed chan struct{}
	leader  string
	commits int
	began   time.Time
}

func newCluster(t *testing.T, targets ...string) *cluster {
	t.Helper()
	c := &cluster{t: t, changed: make(chan struct{}), leader: "n1", began: time.Now()}
	spec := core.Spec{Cluster: "garage", Timing: core.Timing{Lease: 3 * time.Second}, Nodes: []core.NodeSpec{{Name: "n1"}, {Name: "n2"}}}
	for _, name := range targets {
		spec.Notify = append(spec.Notify, core.NotifySpec{Name: name, Severity: core.SeverityInfo})
	}
	c.must(core.Init{Cluster: "garage-1", Spec: spec, Level: core.Level})
	return c
}

func (c *cluster) must(command core.Command) {
	c.t.Helper()
	if _, err := c.Propose(c.t.Context(), command); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) Propose(_ context.Context, command core.Command) (core.Outcome, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	next, err := core.Apply(c.state, core.Entry{At: c.now(), Wall: time.Now(), Command: command})
	if err != nil {
		return core.Refused, err
	}
	c.state, c.commits = next, c.commits+1
	close(c.changed)
	c.changed = make(chan struct{})
	return core.Done, nil
}

func (c *cluster) Watch() (core.State, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state, c.changed
}

func (c *cluster) now() core.Time { return core.Time(time.Since(c.began) + time.Second) }

func (c *cluster) delivery(target string) notify.Delivery {
	state, _ := c.Watch()
	return notify.Deliveries(&state)[target]
}

// member is the cluster as one node sees it.
type member struct {
	*cluster
	name string
}

func (m member) Now() core.Time { return m.now() }

func (m member) Leads() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.leader == m.name
}

// inbox is what the targets have got.
type inbox struct {
	mu       sync.Mutex
	attempts int
	got      map[string][]received
	answer   func(ctx context.Context, target string) error // nil: accepts everything
}

type received struct {
	notify.Message
	at time.Time
}

func (i *inbox) send(ctx context.Context, target core.NotifySpec, m notify.Message) error {
	i.mu.Lock()
	i.attempts++
	answer := i.answer
	i.mu.Unlock()
	var err error
	if answer != nil {
		err = answer(ctx, target.Name)
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if err == nil || errors.Is(err, errAnswerLost) {
		if i.got == nil {
			i.got = map[string][]received{}
		}
		i.got[target.Name] = append(i.got[target.Name], received{m, time.Now()})
	}
	return err
}

// pause lets time pass, and then everything that is due.
func pause(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// errAnswerLost: the target has accepted the message, and the sender does not know.
var errAnswerLost = errors.New("the answer is lost")

// start runs the notifier of a node. stop kills it, as a power cut does.
func (c *cluster) start(name string, i *inbox) (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		notify.New(notify.Config{
			Cluster: member{c, name}, View: func(core.State) core.View { return core.View{} }, Send: i.send,
			Healthy: func(context.Context) bool { return true }, Call: func(context.Context, string) error { return nil },
			Log: slog.New(slog.DiscardHandler),
		}).Run(ctx)
	})
	return func() { cancel(); running.Wait() }
}

func (c *cluster) event(text string) {
	c.must(core.AddEvent{EventKind: core.EventVolume, Reason: text})
}

func (i *inbox) calls() int {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.attempts
}

func (i *inbox) all(target string) []received {
	i.mu.Lock()
	defer i.mu.Unlock()
	return slices.Clone(i.got[target])
}

func (c *cluster) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.commits
}

func (i *inbox) has(target, text string) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, m := range i.got[target] {
		if strings.Contains(m.Text, text) {
			return true
		}
	}
	return false
}

// TestLeaderLostWhileSending: the next leader sends a message again if the first one was lost
// before the delivery was committed, whether or not the target has got it.
func TestLeaderLostWhileSending(t *testing.T) {
	for name, accepted := range map[string]error{"before the target accepts": context.Canceled, "after it has accepted": errAnswerLost} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, i := newCluster(t, "phone"), &inbox{}
				i.answer = func(ctx context.Context, _ string) error { <-ctx.Done(); return accepted }
				first := c.start("n1", i)
				second := c.start("n2", i)
				defer func() { second() }()
				c.event("backup of one is done")
				pause(20 * time.Second)
				if i.calls() != 1 {
					t.Fatalf("%d attempts", i.calls())
				}
				first()
				c.mu.Lock()
				c.leader = "n2"
				c.mu.Unlock()
				i.mu.Lock()
				i.answer = nil
				i.mu.Unlock()
				pause(20 * time.Second)
				if i.calls() != 2 || !i.has("phone", "backup of one is done") {
					t.Errorf("%d attempts, got %+v", i.calls(), i.all("phone"))
				}
				if state, _ := c.Watch(); c.delivery("phone").Event != state.NextID {
					t.Errorf("the delivery is not committed: %+v", c.delivery("phone"))
				}
			})
		})
	}
}

// TestTargetReturns: a target that refuses or hangs for an hour gets everything afterwards.
// Meanwhile it is called seldom, hardly anything is committed, and other targets are not affected.
func TestTargetReturns(t *testing.T) {
	for name, fail := range map[string]func(context.Context) error{
		"refuses": func(context.Context) error { return errors.New("connection refused") },
		"hangs":   func(ctx context.Context) error { <-ctx.Done(); return errors.New("no answer") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, i := newCluster(t, "phone", "mail"), &inbox{}
				i.answer = func(ctx context.Context, target string) error {
					if target == "phone" && time.Since(c.began) < time.Hour {
						return fail(ctx)
					}
					return nil
				}
				defer c.start("n1", i)()
				before := c.count()
				for n := range 5 {
					c.event(fmt.Sprintf("job %d is done", n))
					time.Sleep(10 * time.Minute)
				}
				pause(5 * time.Minute)
				if d := c.delivery("phone"); d.Failure == "" || d.Failing.IsZero() || len(i.all("phone")) > 0 || len(i.all("mail")) != 5 {
					t.Errorf("while it fails: %+v, mail has %d messages", d, len(i.all("mail")))
				}
				if calls := i.calls() - len(i.all("mail")); calls < 5 || calls > 20 {
					t.Errorf("it was called %d times", calls)
				}
				if commits := c.count() - before - 5; commits > 6 {
					t.Errorf("%d commits", commits)
				}
				pause(30 * time.Minute)
				for n := range 5 {
					if text := fmt.Sprintf("job %d is done", n); !i.has("phone", text) {
						t.Errorf("lost: %s", text)
					}
				}
				if d := c.delivery("phone"); d.Failure != "" || len(i.all("phone")) != 1 {
					t.Errorf("afterwards: %+v, %d messages", d, len(i.all("phone")))
				}
			})
		})
	}
}

// TestThousandEvents: after 1,000 events in a minute each target has been told of all of them, in
// no more messages than the limit. A critical event is not delayed by the others.
func TestThousandEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, i := newCluster(t, "phone", "mail"), &inbox{}
		defer c.start("n1", i)()
		for n := range 1000 {
			c.event(fmt.Sprintf("job %d is done", n))
			time.Sleep(time.Minute / 1000)
		}
		c.must(core.AddEvent{EventKind: core.EventProblem, Service: "one", Reason: "no node could take it now: the pool is full"})
		pause(time.Hour)
		for _, target := range []string{"phone", "mail"} {
			messages := i.all(target)
			events := 0
			for _, m := range messages {
				events += m.Events
				if len(m.Text) > notify.MaxText || strings.ContainsAny(m.Title, "\r\n") {
					t.Errorf("%d bytes: %q", len(m.Text), m.Title)
				}
			}
			if events != 1001 || len(messages) > notify.MessagesPerHour {
				t.Errorf("%s: %d events in %d messages", target, events, len(messages))
			}
			if !i.has(target, "the pool is full") || messages[len(messages)-1].at.Sub(c.began) > 3*time.Minute {
				t.Errorf("%s: the last of %d messages came after %s", target, len(messages), messages[len(messages)-1].at.Sub(c.began))
			}
		}
	})
}

// TestQuiet: a cluster without events commits nothing, and events that no target wants cost few
// commits.
func TestQuiet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, i := newCluster(t, "phone"), &inbox{}
		c.state.Spec.Notify[0].Severity = core.SeverityCritical
		defer c.start("n1", i)()
		time.Sleep(24 * time.Hour)
		synctest.Wait()
		before := c.count()
		for n := range 1000 {
			c.event(fmt.Sprint(n))
			time.Sleep(10 * time.Second)
		}
		synctest.Wait()
		if commits := c.count() - before - 1000; commits > 8 || commits < 1 || i.calls() > 0 {
			t.Errorf("%d commits, %d messages", commits, i.calls())
		}
		if d := c.delivery("phone"); d.Missed > 0 {
			t.Errorf("%+v", d)
		}
	})
}

// TestManyTargetsHang: targets that hang do not delay one that works, wherever it is in the
// document. The first attempt may have to wait, because none is known to hang by then.
func TestManyTargetsHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		targets := []string{"h1", "h2", "h3", "h4", "h5", "h6", "h7", "h8", "h9", "phone"}
		c, i := newCluster(t, targets...), &inbox{}
		i.answer = func(ctx context.Context, target string) error {
			if target != "phone" {
				<-ctx.Done()
				return errors.New("no answer")
			}
			return nil
		}
		defer c.start("n1", i)()
		c.event("the first one")
		pause(5 * time.Minute)
		for n := range 10 {
			text := fmt.Sprintf("job %d is done", n)
			c.event(text)
			pause(10 * time.Second)
			if !i.has("phone", text) {
				t.Errorf("not within 10 s: %s", text)
			}
			pause(7 * time.Minute)
		}
	})
}
