// Package server serves the cluster's status to browsers, and lets operators start planned actions. It is the
// program keepone-web, a client of keeponed: no request to it can delay keeponed's decisions. keeponed
// decides what the owner of a token may do.
package server

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/web/page"
)

// Limits for a port that any host on the network may connect to.
const (
	maxConnections     = 128
	maxConnectionsFrom = 32 // per address: people behind a router share one
	maxRequests        = 64 // at the same time, without open pages
	maxRequestsFrom    = 16 // per address, so that its slow requests leave slots for the others
	maxStreamsPerConn  = 32 // of HTTP/2
	maxHeader          = 16 << 10
	readTimeout        = 10 * time.Second
	writeTimeout       = 30 * time.Second // includes the wait for keeponed
	idleTimeout        = 2 * time.Minute
	closeTimeout       = time.Second
)

// contentPolicy lets pages load only this server's resources, and prevents a script in a name or reason from
// running. Pages may check whether other nodes are alive.
const contentPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self' https:; form-action 'self'; " +
	"frame-ancestors 'none'; base-uri 'none'"

// Options of a Server.
type Options struct {
	Node   core.NodeName
	Daemon Daemon
	Views  []status.Feature // of all features
	Log    *slog.Logger
	// Certificate returns the newest certificate.
	Certificate func() *tls.Certificate
	// OpenNebulaURL is the address of OpenNebula's own web interface, or empty for the default.
	OpenNebulaURL string
}

// Server serves the web page.
type Server struct {
	node         core.NodeName
	daemon       Daemon
	log          *slog.Logger
	http         *http.Server
	ctx          context.Context //nolint:containedctx // cancelled when the server stops: open pages and actions need it
	stop         context.CancelFunc
	slots        slots
	failedLogins failedLogins
	watcher      *watcher
	streams      streams
	actions      actions
}

// New returns a Server that does not serve yet.
func New(o Options) *Server {
	s := &Server{node: o.Node, daemon: o.Daemon, log: o.Log, slots: slots{most: maxRequests, mostFrom: maxRequestsFrom}}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.actions.newest, s.actions.forms = map[string]*notice{}, map[formKey]*submission{}
	s.watcher = newWatcher(s.ctx, o)
	s.streams = streams{
		server: s, slots: slots{most: maxStreams, mostFrom: maxStreamsFrom}, added: make(chan struct{}, 1), open: map[string]map[*stream]bool{},
	}
	s.http = &http.Server{
		Handler: s.handler(), ReadTimeout: readTimeout, WriteTimeout: writeTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeader,
		HTTP2:     &http.HTTP2Config{MaxConcurrentStreams: maxStreamsPerConn},
		TLSConfig: &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return o.Certificate(), nil }},
		ErrorLog:  slog.NewLogLogger(o.Log.Handler(), slog.LevelDebug), // any host can cause these lines
	}
	return s
}

// handler returns all routes.
func (s *Server) handler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /assets/", page.Assets())
	mux.HandleFunc("GET /{$}", s.document)
	mux.HandleFunc("GET /alive", alive)
	mux.HandleFunc("GET /login", s.showLogin)
	mux.HandleFunc("POST /login", s.logIn)
	mux.HandleFunc("POST /logout", s.logOut)
	mux.HandleFunc("GET /do/{kind}", s.confirm)
	mux.HandleFunc("POST /do/{kind}", s.do)
	limited := http.NewServeMux()
	limited.HandleFunc("GET /live", s.live) // has its own limits
	limited.Handle("/", s.limit(mux))
	return withHeaders(http.NewCrossOriginProtection().Handler(limited))
}

// limit returns a handler that refuses a request while too many others are in progress.
func (s *Server) limit(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		from := addressOf(r)
		if !s.slots.take(from) {
			tooManyRequests(w)
			return
		}
		defer s.slots.free(from)
		r.Body = http.MaxBytesReader(w, r.Body, maxForm)
		next.ServeHTTP(w, r)
	})
}

func tooManyRequests(w http.ResponseWriter) {
	w.Header().Set("Retry-After", "2")
	http.Error(w, "Too many requests at the same time. Try again in a moment.", http.StatusServiceUnavailable)
}

func withHeaders(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", contentPolicy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cache-Control", "no-store") // assets replace it
		next.ServeHTTP(w, r)
	})
}

// alive responds to the page of another node that has lost its connection.
func alive(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Cross-Origin-Resource-Policy", "cross-origin")
	w.WriteHeader(http.StatusNoContent)
}

// document serves the whole page.
func (s *Server) document(w http.ResponseWriter, r *http.Request) {
	who, err := s.visitorOf(r)
	if err == nil && who.Pass == "" { // up to version 0.5.0, the cookie was the token itself
		who, err = s.beginSession(w, r, who.token)
	}
	if err != nil {
		s.refuseVisitor(w, r, err)
		return
	}
	seen, err := s.watcher.poll(r.Context(), who.token)
	if err != nil {
		s.refuseVisitor(w, r, err)
		return
	}
	v := s.viewFor(who, seen)
	v.Query = page.ParseQuery(r.URL.Query())
	s.write(w, http.StatusOK, func(w io.Writer) error { return page.Document(w, v) })
}

// viewFor returns what a visitor sees.
func (s *Server) viewFor(who visitor, seen clusterView) page.View {
	v, n := seen.view, s.actions.of(who.token, seen)
	v.User, v.Now = page.User{Name: who.Name, Role: who.Role, Pass: who.Pass, NeedsToken: who.NeedsToken}, time.Now()
	v.Notice, v.Refused = n.text, n.refused
	return v
}

// write sends a page, or an error if it can't be rendered.
func (s *Server) write(w http.ResponseWriter, status int, render func(io.Writer) error) {
	var complete bytes.Buffer
	if err := render(&complete); err != nil {
		s.log.Warn("can't show a page", "err", err)
		http.Error(w, "This page can't be shown. `keepone status` on a node has the same information.", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = complete.WriteTo(w) // an error means that the browser has disconnected
}

// Serve serves the connections of a listener until ctx is cancelled. Requests that have already reached keeponed
// continue there.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	defer context.AfterFunc(ctx, func() {
		s.stop()
		closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
		defer cancel()
		if s.http.Shutdown(closing) != nil {
			_ = s.http.Close()
		}
	})()
	err := s.http.ServeTLS(rpc.LimitConnections(l, maxConnections, maxConnectionsFrom), "", "")
	s.stop()
	s.streams.wait.Wait()
	s.actions.wait.Wait()
	s.watcher.background.Wait()
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("serve the web page: %w", err)
}
