package web

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"sync"

	"github.com/keepone-ha/keepone/pkg/admin/plugin"
	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/web/launch"
)

// The methods for the web page.
const (
	MethodAddToken    = "web-token-add"    // AddToken → TokenMade
	MethodListTokens  = "web-token-list"   // → Tokens
	MethodRevokeToken = "web-token-revoke" // RevokeToken → nothing
	MethodCA          = "web-ca"           // → CA

	// Method is the only method on the socket of keepone-web.
	Method = "web" // Request → lines and answer of Request.Method

	// These are only a Request.Method.
	MethodUser       = "web-user"        // → User
	MethodLogIn      = "web-login"       // LogIn → LoggedIn
	MethodLogOut     = "web-logout"      // → nothing
	MethodCephHealth = "web-ceph-health" // → ceph.Health
	// MethodStart needs no token, because a node that has booted without a quorum knows none.
	MethodStart = "web-start" // → *plan.StartNotice
)

// Request is a request that the owner of a token makes on the web page.
type Request struct {
	Token  string // a token, or the session that it was exchanged for
	Method string
	Body   json.RawMessage `json:",omitempty"`
}

// Server carries out this feature's requests on one node.
type Server struct {
	*requests.Server
	CA func() ([]byte, error) // returns the certificate that browsers have to trust, as PEM
	// Ceph returns Ceph's layout.
	Ceph func(context.Context) (api.Ceph, error)
	// CephHealth returns Ceph's health.
	CephHealth func(context.Context) (ceph.Health, error)
	// Own returns what the features report about this node. It does not block.
	Own func() api.Own
	// PowerOn powers a node on through its BMC. It returns true if the BMC has confirmed that.
	PowerOn func(context.Context, core.NodeName) bool

	drilling  sync.Mutex // held during a drill
	logouts   pendingLogouts
	loggedOut chan struct{} // capacity 1: there is a logout to commit
}

// Register adds this feature to a daemon. It serves the page if the node file has an address for it.
func Register(d *plugin.Daemon) {
	s := &Server{
		Server: d.Requests, CA: d.Keys.WebCA, Ceph: d.Survey, loggedOut: make(chan struct{}, 1),
		PowerOn: func(ctx context.Context, node core.NodeName) bool {
			power, err := d.Power.Do(ctx, api.Power{Node: node, On: true}, "a drill of the web page")
			return err == nil && power.On
		},
	}
	s.CephHealth = func(ctx context.Context) (ceph.Health, error) {
		response, err := d.AskCeph(ctx, helper.Request{Health: &storage.Health{}})
		if err != nil || response.Health == nil {
			return ceph.Health{}, cmp.Or(err, errors.New("the response is empty"))
		}
		return *response.Health, nil
	}
	s.Own = func() (own api.Own) {
		for _, add := range d.Own {
			add(&own)
		}
		return own
	}
	s.handle()
	if err := s.logouts.load(filepath.Join(d.File.DataDir, logoutFile)); err != nil {
		s.Log.Warn("logouts from the web page that were made without a quorum may be lost", "err", err)
	}
	d.Peers.Handle(peerLogOut, s.serveLogOut)
	d.WhenCurrent(func(ctx context.Context) { s.announce(ctx, pageAddress(d.File)) }, s.keepTables)
	if d.File.Web.Listen == "" {
		return
	}
	socket := filepath.Join(d.File.RunDir, "web.sock")
	page := launch.New(launch.Options{
		Program: filepath.Join(d.Programs, "keepone-web"), Node: d.File.Name, Web: d.File.Web, Links: d.File.Links, Socket: socket,
		Keys: d.Keys, Log: d.Log, Stderr: d.Stderr,
	})
	d.Checks = append(d.Checks, func(context.Context) []api.Check {
		problem := page.Problem()
		return []api.Check{{Node: d.File.Name, What: "web page", OK: problem == "", Text: cmp.Or(problem, "is served")}}
	})
	d.Loops = append(d.Loops, func(ctx context.Context) { s.servePage(ctx, socket, page) })
}

func (s *Server) handle() {
	requests.Handle(s.Server, MethodAddToken, rpc.AccessChange, s.addWebToken)
	requests.Handle(s.Server, MethodListTokens, rpc.AccessRead, s.listWebTokens)
	requests.Handle(s.Server, MethodRevokeToken, rpc.AccessChange, s.revokeWebToken)
	requests.Handle(s.Server, MethodCA, rpc.AccessRead, s.webCA)
}

// servePage runs keepone-web until ctx is cancelled, and serves it on a socket that accepts only Method. An error
// is only logged, because the daemon can work without the page.
func (s *Server) servePage(ctx context.Context, socket string, page *launch.Launcher) {
	local := rpc.NewLocal(s.Log)
	defer func() { _ = local.Close() }()
	local.Handle(Method, rpc.AccessRead, rpc.Typed(func(ctx context.Context, _ rpc.Caller, ask Request, send func(any) error) (any, error) {
		return s.Web(ctx, ask, send)
	}))
	err := local.Listen(socket)
	if err == nil {
		err = launch.OpenSocket(socket)
	}
	if err != nil {
		s.Log.Error("the web page is not served", "err", err)
		return
	}
	page.Run(ctx)
}
