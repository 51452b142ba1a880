package accesstest

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/netip"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
)

// pipes is a listener for connections within the process, which work in virtual time.
type pipes struct {
	accepted chan net.Conn
	closed   chan struct{}
}

func (p pipes) Accept() (net.Conn, error) {
	select {
	case conn := <-p.accepted:
		return conn, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p pipes) Close() error { close(p.closed); return nil }

func (pipes) Addr() net.Addr { return &net.UnixAddr{} }

func (p pipes) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	ours, theirs := net.Pipe()
	select {
	case p.accepted <- theirs:
		return ours, nil
	case <-p.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// ServeOned returns access to an oned that runs until the test ends.
func ServeOned(t *testing.T, cloud *Oned) access.FrontEnds {
	listener := pipes{make(chan net.Conn), make(chan struct{})}
	server := &http.Server{Handler: cloud, ReadHeaderTimeout: time.Minute}
	served := make(chan struct{})
	go func() { defer close(served); _ = server.Serve(listener) }()
	t.Cleanup(func() {
		_ = server.Close()
		<-served
	})
	run := func(context.Context, core.ServiceName, oned.User, []string, io.Reader) (int, string, error) {
		return 0, "", nil
	}
	return access.FrontEnds{Run: run, Client: func(core.ServiceSpec, core.ProbeSpec) (*oned.Client, error) {
		return oned.New(oned.Options{Host: netip.MustParseAddr("10.0.0.1"), User: "oneadmin", Dial: listener.dial}), nil
	}}
}
