// Package requeststest has clusters for the tests of requests.Server and of the features.
package requeststest

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Fixed is a cluster whose parts a test sets. It takes no command.
type Fixed struct {
	Has     core.State
	Watches func() (core.State, <-chan struct{})
	Leads   func() core.NodeName
}

// State implements requests.Cluster.
func (c Fixed) State() core.State { return c.Has }

// Watch implements requests.Cluster.
func (c Fixed) Watch() (core.State, <-chan struct{}) { return c.Watches() }

// Leader implements requests.Cluster.
func (c Fixed) Leader() core.NodeName { return c.Leads() }

// Now implements requests.Cluster.
func (c Fixed) Now() core.Time { return c.Has.Now }

// Propose implements requests.Cluster. It panics, because the test expects no command.
func (Fixed) Propose(_ context.Context, c core.Command) (core.Outcome, error) {
	panic("unexpected command " + c.Kind())
}

// CallItself returns the node protocol of a cluster in which every node answers with serve.
func CallItself(serve func(context.Context, core.NodeName, json.RawMessage) (any, error)) func(context.Context, core.NodeName, string, any, any) error {
	return func(ctx context.Context, node core.NodeName, _ string, req, resp any) error {
		body, err := json.Marshal(req)
		if err != nil {
			return err
		}
		answer, err := serve(ctx, node, body)
		if err != nil {
			return err
		}
		text, err := json.Marshal(answer)
		if err != nil {
			return err
		}
		return json.Unmarshal(text, resp)
	}
}

// Ignore drops the lines of a request.
func Ignore(any) error { return nil }

// Silently drops the progress of work.
func Silently(string) {}

// OneMember is a cluster that applies each command at once.
type OneMember struct {
	mu  sync.Mutex
	Has core.State
	At  core.Time
}

// State implements requests.Cluster.
func (c *OneMember) State() core.State {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.Has
}

// Change changes State without a command.
func (c *OneMember) Change(f func(*core.State)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f(&c.Has)
}

// Watch implements requests.Cluster.
func (c *OneMember) Watch() (core.State, <-chan struct{}) { return c.State(), nil }

// Leader implements requests.Cluster.
func (*OneMember) Leader() core.NodeName { return "n1" }

// Now implements requests.Cluster.
func (c *OneMember) Now() core.Time { return c.At }

// Propose implements requests.Cluster.
func (c *OneMember) Propose(_ context.Context, command core.Command) (core.Outcome, error) {
	next, err := core.Apply(c.Has, core.Entry{At: c.At, Wall: time.Unix(0, int64(c.At)), Command: command})
	if err != nil {
		return core.Refused, fmt.Errorf("propose: refused: apply %s: %w", command.Kind(), err)
	}
	c.Change(func(s *core.State) { *s = next })
	return core.Done, nil
}

// Answering is a cluster that answers requests without a leader.
type Answering struct {
	*OneMember
	Committed *[]core.AddRequest
}

// Propose implements requests.Cluster.
func (c Answering) Propose(ctx context.Context, command core.Command) (core.Outcome, error) {
	if r, ok := command.(core.AddRequest); ok {
		*c.Committed = append(*c.Committed, r)
		c.Change(func(s *core.State) {
			s.Requests = []core.Request{{ID: 7, Kind: r.RequestKind, Token: r.Token, State: core.RequestDone}}
		})
		return core.Done, nil
	}
	return c.OneMember.Propose(ctx, command)
}
