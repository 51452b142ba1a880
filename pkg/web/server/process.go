package server

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strconv"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/cluster/wire/format1"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/web"
	"github.com/keepone-ha/keepone/pkg/web/launch"
)

// ErrAlone is returned if the program was not started by keeponed.
var ErrAlone = errors.New("keeponed starts this program if node.toml has `listen` in [web]")

// Process is keepone-web as keeponed starts it.
type Process struct {
	Setup    io.Reader // lines of launch.Setup, until keeponed exits
	Listener *os.File
	Views    []status.Feature // of all features
	Log      *slog.Logger
}

// Run serves the web page until ctx is cancelled or keeponed exits.
func (p Process) Run(ctx context.Context) error {
	pki.Conceal() // the certificate's key and visitors' tokens
	l, err := net.FileListener(p.Listener)
	if err != nil {
		return ErrAlone
	}
	defer func() { _ = l.Close() }()
	lines := json.NewDecoder(bufio.NewReader(p.Setup))
	var certificate atomic.Pointer[tls.Certificate]
	next := func() (setup launch.Setup, err error) {
		if err := lines.Decode(&setup); err != nil {
			return setup, fmt.Errorf("read settings from keeponed: %w", err)
		}
		pair, err := tls.X509KeyPair([]byte(setup.Certificate), []byte(setup.Key))
		if err != nil {
			return setup, fmt.Errorf("read certificate: %w", err)
		}
		certificate.Store(&pair)
		return setup, nil
	}
	setup, err := next()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() { // returns when keeponed or this program exits
		defer cancel()
		for {
			if _, err := next(); err != nil {
				return
			}
			p.Log.Info("the web page has a new certificate")
		}
	}()
	s := New(Options{Node: setup.Node, Daemon: socket(setup.Socket), Views: p.Views, Log: p.Log, Certificate: certificate.Load, OpenNebulaURL: setup.OpenNebulaURL})
	return s.Serve(ctx, l)
}

// Yield lowers this program's priority below that of the node's other programs. An error only means that they get
// less of an advantage.
func Yield() {
	const niceness = 15
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("800"), 0o644) // if memory runs out, the kernel kills this program first
	for range 2 {                                                      // a thread that starts meanwhile may have the old priority
		threads, _ := os.ReadDir("/proc/self/task")
		for _, thread := range threads {
			if id, err := strconv.Atoi(thread.Name()); err == nil {
				_ = unix.Setpriority(unix.PRIO_PROCESS, id, niceness)
			}
		}
	}
}

// Daemon is keeponed on this node.
type Daemon interface {
	// Call makes a request for the owner of a token. Each line before the last one goes to onLine. The
	// last one is decoded into answer.
	Call(ctx context.Context, token, method string, request any, onLine func(json.RawMessage), answer any) error
}

// socket is a Daemon that is reached by the socket at this path.
type socket string

// Call implements Daemon.
func (s socket) Call(ctx context.Context, token, method string, request any, onLine func(json.RawMessage), answer any) error {
	body, err := format1.Marshal(request)
	if err != nil {
		return fmt.Errorf("encode request: %w", err)
	}
	return rpc.CallLocal(ctx, string(s), web.Method, web.Request{Token: token, Method: method, Body: body}, onLine, answer)
}
