// Package requests carries out the requests of operators. A source, such as the local socket, passes a request and
// its caller to the Server. The Server checks the request, commits it, follows it in State until it has a result,
// and reports progress meanwhile.
//
// request.go is the path of every request for a service or a node. holder.go runs work on another node. Features
// add their own methods and work with Handle and HandleWork.
package requests

import (
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/cluster/wire/format1"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// FollowEvery is how often a waiting request checks State even if it has not changed.
const FollowEvery = time.Second

// Cluster is the replicated State, and the way to change it.
type Cluster interface {
	State() core.State
	Watch() (core.State, <-chan struct{}) // the channel is closed when there is a newer State
	Leader() core.NodeName                // empty: none is known
	Now() core.Time
	Propose(context.Context, core.Command) (core.Outcome, error)
}

// Keys seals the secrets of a cluster document and creates join tokens.
type Keys interface {
	Seal(text string) (string, error)
	Unseal(sealed string) (string, error)
	NewToken() pki.Token
}

// Server carries out requests on one node.
type Server struct {
	Node    core.NodeName
	Cluster Cluster
	Keys    Keys
	Log     *slog.Logger

	Views []status.Feature // of all features
	Port  uint16           // of the members' node protocol, for invitations

	// Started is when this daemon started. Current is closed once State contains everything that was committed
	// before that. A nil channel means that State is already current.
	Started time.Time
	Current <-chan struct{}
	// Facts returns what the leader sees now, or what this node sees if no leader responds.
	Facts func(context.Context) api.Facts
	// AddLocal adds to the facts what only this node can tell.
	AddLocal func(context.Context, *api.Facts, core.Spec)
	// Token returns the token that identifies a request in State. It must differ each time.
	Token func() string
	// Go runs f in the background, until f returns or the daemon exits.
	Go func(f func(daemon context.Context))
	// Call sends a request to a node by the node protocol.
	Call func(ctx context.Context, node core.NodeName, method string, req, resp any) error

	// Manager carries out requests while a cluster manager other than keepone runs the services.
	Manager func(context.Context, Request) (api.Answer, error)
	// Remarks are called before each request. Each returns nil, or a function that is called after the
	// request with its error, and returns a sentence for the answer or "".
	Remarks []func(context.Context, Caller, api.Request) func(error) string
	// Quiesce waits briefly for the work inside a service, before a switchover or a drain moves it. It may be nil.
	Quiesce func(ctx context.Context, service core.ServiceName, say func(string)) Quiesced
	// RemovalChecks may refuse to remove a member, unless the request is forced.
	RemovalChecks []func(context.Context, Caller, core.NodeName) error
	// DocumentChecks may refuse a new cluster document. Its new secrets are not sealed yet.
	DocumentChecks []func(context.Context, core.Spec) error
	// HideInRows remove secrets from the rows of a copy of State, before a caller gets it.
	HideInRows []func(*core.State)

	added map[string]method // by features
	works map[string]holderWork
	jobs  jobs // work that this node does for others
}

// Caller is the person or program that makes a request.
type Caller struct {
	Name   string // for the history
	Access rpc.Access
}

// Handler handles one method. It may send any number of progress lines before it returns the response. ctx is
// cancelled when the caller hangs up or the daemon exits.
type Handler func(ctx context.Context, c Caller, body json.RawMessage, send func(any) error) (any, error)

// method is one kind of request.
type method struct {
	needs  rpc.Access
	handle Handler
}

func (s *Server) methods() map[string]method {
	all := map[string]method{
		api.MethodSnapshot:    {rpc.AccessRead, s.snapshot},
		api.MethodRequest:     {rpc.AccessChange, Typed(s.Do)},
		api.MethodConfig:      {rpc.AccessRead, s.document},
		api.MethodConfigCheck: {rpc.AccessRead, Typed(s.checkDocument)},
		api.MethodConfigApply: {rpc.AccessChange, Typed(s.applyDocument)},
		api.MethodToken:       {rpc.AccessChange, Typed(s.token)},
		api.MethodMute:        {rpc.AccessChange, Typed(s.Mute)},
		api.MethodLeave:       {rpc.AccessChange, Typed(s.leave)},
		api.MethodShutdown:    {rpc.AccessChange, Typed(s.announceShutdown)},
	}
	maps.Copy(all, s.added)
	return all
}

// Handle registers a method for callers with at least the given access. It must be called before the first request.
// It panics if the name is already registered.
func Handle[In, Out any](s *Server, name string, needs rpc.Access, h func(context.Context, Caller, In, func(any) error) (Out, error)) {
	if _, taken := s.methods()[name]; taken {
		panic("two handlers for the request " + name)
	}
	if s.added == nil {
		s.added = map[string]method{}
	}
	s.added[name] = method{needs, Typed(h)}
}

// Typed returns a Handler that decodes the request and calls h.
func Typed[In, Out any](h func(context.Context, Caller, In, func(any) error) (Out, error)) Handler {
	return func(ctx context.Context, c Caller, body json.RawMessage, send func(any) error) (any, error) {
		var in In
		if err := format1.Unmarshal(body, &in); err != nil {
			return nil, rpc.Refuse("read request: %v", err)
		}
		return h(ctx, c, in, send)
	}
}

// Serve returns the response to one request from any source. It refuses a caller without the access that the method
// needs. After the daemon has started, it first waits for the newest State.
func (s *Server) Serve(ctx context.Context, c Caller, name string, body json.RawMessage, send func(any) error) (any, error) {
	m, known := s.methods()[name]
	switch {
	case !known:
		return nil, rpc.Refuse("unknown request %q: the client and keeponed have different versions", name)
	case c.Access < m.needs:
		return nil, rpc.Refuse("%s changes the cluster, and %s has read-only permission: run the command as root", name, c.Name)
	}
	if name != api.MethodSnapshot { // a snapshot has a shorter wait, because it shows how old State is
		s.AwaitCurrent(ctx)
	}
	return m.handle(ctx, c, body, send)
}

// ServeLocal adds all methods to the daemon's socket.
func (s *Server) ServeLocal(local *rpc.Local) {
	for name, m := range s.methods() {
		local.Handle(name, m.needs, func(ctx context.Context, c rpc.Caller, body json.RawMessage, send func(any) error) (any, error) {
			return s.Serve(ctx, Caller{Name: c.Name(), Access: c.Access}, name, body, send)
		})
	}
}
