package siteconfig

import (
	"context"
	"errors"
	"io"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// guard passes calls to oned and to the container until one gets no response, and fails all later ones. A check then can't
// mistake a file that it failed to read for a missing one, and correct a setting on that basis.
type guard struct {
	api  API
	exec oned.Exec
	err  error // the first failure
}

// guarded returns a copy of the site whose calls go through a new guard.
func (s *Site) guarded() (*Site, *guard) {
	g := &guard{api: s.API, exec: s.Files.Exec}
	site := *s
	site.API, site.Files.Exec = g, g.run
	return &site, g
}

func call[T any](ctx context.Context, g *guard, method func(context.Context) (T, error)) (result T, err error) {
	if g.err == nil {
		result, g.err = method(ctx)
	}
	return result, g.err
}

func (g *guard) run(ctx context.Context, as oned.User, argv []string, in io.Reader) (code int, output string, err error) {
	if g.err == nil {
		code, output, g.err = g.exec(ctx, as, argv, in)
	}
	return code, output, g.err
}

// Version implements API.
func (g *guard) Version(ctx context.Context) (string, error) { return call(ctx, g, g.api.Version) }

// Hosts implements API.
func (g *guard) Hosts(ctx context.Context) ([]oned.Host, error) { return call(ctx, g, g.api.Hosts) }

// Networks implements API.
func (g *guard) Networks(ctx context.Context) ([]oned.Network, error) {
	return call(ctx, g, g.api.Networks)
}

// CephDatastores implements API.
func (g *guard) CephDatastores(ctx context.Context) ([]oned.CephDatastore, error) {
	return call(ctx, g, g.api.CephDatastores)
}

// SetBridgeList implements API.
func (g *guard) SetBridgeList(ctx context.Context, datastore int, hosts []string) error {
	if g.err == nil {
		g.err = g.api.SetBridgeList(ctx, datastore, hosts)
	}
	return g.err
}

// Endpoints implements API. Not every user may read the configuration, which is not a failure.
func (g *guard) Endpoints(ctx context.Context) (oned.Endpoints, error) {
	if g.err != nil {
		return oned.Endpoints{}, g.err
	}
	running, err := g.api.Endpoints(ctx)
	if !errors.Is(err, oned.ErrNotPermitted) {
		g.err = err
	}
	return running, err
}
