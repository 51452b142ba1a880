package frontend

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/opennebula/hostsocket"
)

// granted is a State whose grants the test changes.
type granted struct {
	mu      sync.Mutex
	state   core.State
	changed chan struct{}
}

func (g *granted) watch() (core.State, <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state, g.changed
}

// give sets the boot that has the grants of both services; "" ends them.
func (g *granted) give(boot core.BootID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.state.Services = map[core.ServiceName]core.Service{}
	for _, name := range []core.ServiceName{"one", "wiki"} {
		service := core.Service{Name: name}
		if boot != "" {
			service.Grant = &core.Grant{BootID: boot, Phase: core.PhaseRunning}
		}
		g.state.Services[name] = service
	}
	close(g.changed)
	g.changed = make(chan struct{})
}

// TestHostSocketFollowsTheGrant: the socket is there while this boot has the grant of a front-end, also after
// a restart of the daemon. The directory stays, because the container has it.
func TestHostSocketFollowsTheGrant(t *testing.T) {
	dir, err := os.MkdirTemp("", "app") // the path of a socket must be short
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	g := &granted{changed: make(chan struct{}), state: core.State{Spec: core.Spec{Services: []core.ServiceSpec{
		{Name: "one", Probes: []core.ProbeSpec{{Kind: "opennebula"}}}, {Name: "wiki", Probes: []core.ProbeSpec{{Kind: "http"}}},
	}}}}
	daemon := func() (stop func()) {
		ctx, cancel := context.WithCancel(t.Context())
		h := hostSockets{
			runDir: dir, boot: "here", watch: g.watch, log: slog.New(slog.DiscardHandler), unconnected: &unconnected{},
			handler: func(core.ServiceName) hostsocket.Handler { return hostRequests{} },
		}
		var running sync.WaitGroup
		running.Go(func() { h.run(ctx) })
		return func() { cancel(); running.Wait() }
	}
	socket := hostsocket.Path(release.HostsDir(dir, "one"))
	await := func(when string, want bool) {
		t.Helper()
		for end := time.Now().Add(10 * time.Second); ; time.Sleep(time.Millisecond) {
			_, err := os.Stat(socket)
			if is := !errors.Is(err, fs.ErrNotExist); is == want {
				return
			}
			if time.Now().After(end) {
				t.Fatalf("%s: the socket is there: %t", when, !want)
			}
		}
	}
	stop := daemon()
	g.give("here")
	await("granted", true)
	g.give("elsewhere")
	await("the service has moved", false)
	g.give("here")
	await("the service is back", true)
	container, err := os.Stat(filepath.Dir(socket))
	if err != nil {
		t.Fatal(err)
	}
	stop()
	await("the daemon has ended", false)
	stop = daemon()
	await("the next daemon", true)
	if now, err := os.Stat(filepath.Dir(socket)); err != nil || !os.SameFile(container, now) {
		t.Errorf("the container has another directory: %v", err)
	}
	g.give("")
	await("stopped", false)
	stop()
	if _, err := os.Stat(release.HostsDir(dir, "wiki")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a service that is no front-end has a socket: %v", err)
	}
}

// TestNoRecordNoRequest: a process can't belong to a container that was never started.
func TestNoRecordNoRequest(t *testing.T) {
	if inside, err := isInContainer(t.TempDir(), "one", os.Getpid()); inside || err != nil {
		t.Errorf("%t, %v", inside, err)
	}
}
