package metrics

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/status"
)

const (
	scrapeTimeout = 5 * time.Second // Prometheus waits for 10 s by default
	closeTimeout  = 2 * time.Second // for scrapes in progress when the daemon stops
	maxScrapes    = 4               // at the same time
	maxHeader     = 16 << 10

	// Prometheus needs one or two connections. A single address must not be able to use up all of them.
	maxConnections     = 64
	maxConnectionsFrom = 8
)

// Options of a Server.
type Options struct {
	Address  string              // ADDRESS:PORT to listen on
	DataDir  string              // where the counters are saved
	Status   func() api.Snapshot // is called for each scrape, and returns well within 5 s
	Features []status.Feature
	Log      *slog.Logger
}

// Server serves GET /metrics.
type Server struct {
	address  string
	http     *http.Server
	counters *counters
	log      *slog.Logger
}

// New returns a Server that does not listen yet.
func New(o Options) (*Server, error) {
	counters := loadCounters(o.DataDir, o.Log)
	metrics, err := handler(o.Status, o.Features, counters)
	if err != nil {
		return nil, fmt.Errorf("serve metrics: %w", err)
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", metrics)
	return &Server{
		address: o.Address, counters: counters, log: o.Log,
		http: &http.Server{
			Handler: mux, ReadTimeout: scrapeTimeout, WriteTimeout: 2 * scrapeTimeout, IdleTimeout: 2 * time.Minute, // two scrapes
			MaxHeaderBytes: maxHeader,
		},
	}, nil
}

// handler returns a handler for a registry that contains only keepone's metrics.
func handler(status func() api.Snapshot, features []status.Feature, counters *counters) (http.Handler, error) {
	registry := prometheus.NewRegistry()
	if err := registry.Register(&collector{status: status, features: features, counters: counters}); err != nil {
		return nil, err
	}
	return promhttp.HandlerFor(registry, promhttp.HandlerOpts{MaxRequestsInFlight: maxScrapes, Timeout: scrapeTimeout}), nil
}

// Run serves until ctx is cancelled, and then waits briefly for scrapes in progress.
func (s *Server) Run(ctx context.Context) {
	joinCounters := clock.Go(ctx, s.counters.run)
	joinServer := clock.Go(ctx, s.serve)
	<-ctx.Done()
	closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	if s.http.Shutdown(closing) != nil {
		_ = s.http.Close()
	}
	joinServer()
	joinCounters()
}

// serve listens until the server is shut down. While the address is unavailable it retries with a back-off, because
// the daemon can work without metrics.
func (s *Server) serve(ctx context.Context) {
	const first, longest = time.Second, time.Minute
	for pause := first; ; pause = min(2*pause, longest) {
		err := s.listenAndServe(ctx)
		if errors.Is(err, http.ErrServerClosed) {
			return
		}
		s.log.Warn("can't serve metrics", "err", err, "retry", pause)
		if clock.Pause(ctx, pause) != nil {
			return
		}
	}
}

func (s *Server) listenAndServe(ctx context.Context) error {
	address, err := netip.ParseAddrPort(s.address)
	if err != nil {
		return err
	}
	listener, err := rpc.Listen(ctx, address) // also works while the link is still down
	if err != nil {
		return err
	}
	return s.http.Serve(rpc.LimitConnections(listener, maxConnections, maxConnectionsFrom))
}
