package hostfence

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/lxc/lxcspec"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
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
	dir := shortDir(t)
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

// shortDir returns a directory whose path leaves room for that of a socket.
func shortDir(t *testing.T) string {
	t.Helper()
	dir := accesstest.Must(os.MkdirTemp("", "app"))
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// serveSockets runs the loop of the sockets for two rounds, and calls between before the second one.
func serveSockets(t *testing.T, dir string, phase core.Phase, between func(*hostSockets)) *accesstest.LogBuffer {
	t.Helper()
	state := core.State{
		Spec: core.Spec{Services: []core.ServiceSpec{{Name: "one", Probes: []core.ProbeSpec{{Kind: "opennebula"}}}}},
		Services: map[core.ServiceName]core.Service{
			"one": {Grant: &core.Grant{BootID: "here", Phase: phase}}, "removed": {Grant: &core.Grant{BootID: "here"}},
		},
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	log, changed, rounds := &accesstest.LogBuffer{}, make(chan struct{}), 0
	close(changed)
	h := &hostSockets{runDir: dir, boot: "here", log: slog.New(slog.NewTextHandler(log, nil)), unconnected: &unconnected{}}
	h.handler = func(core.ServiceName) hostsocket.Handler { return hostRequests{} }
	h.watch = func() (core.State, <-chan struct{}) {
		rounds++
		if rounds == 2 {
			between(h)
			cancel()
		}
		return state, changed
	}
	h.run(ctx)
	return log
}

// TestHostSocketSurvivesAChangeOfState: a new socket would interrupt a request for a fence.
func TestHostSocketSurvivesAChangeOfState(t *testing.T) {
	opened := 0
	log := serveSockets(t, shortDir(t), core.PhaseRunning, func(h *hostSockets) {
		h.handler = func(core.ServiceName) hostsocket.Handler {
			opened++
			return hostRequests{}
		}
	})
	if opened > 0 || log.Warnings() > 0 {
		t.Errorf("it was opened %d more times; %d warnings", opened, log.Warnings())
	}
}

func TestFailuresOfTheHostSocketAreLogged(t *testing.T) {
	dir := shortDir(t)
	hosts := release.HostsDir(dir, "one")
	if err := errors.Join(os.MkdirAll(filepath.Dir(hosts), 0o700), os.WriteFile(hosts, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if log := serveSockets(t, dir, core.PhaseRunning, func(*hostSockets) {}); log.Count("can't request host fencing") != 2 {
		t.Error("a socket that can't be opened is not tried again with a warning")
	}
	dir = shortDir(t)
	log := serveSockets(t, dir, core.PhaseRunning, func(*hostSockets) {
		path := hostsocket.Path(release.HostsDir(dir, "one"))
		if err := errors.Join(os.Remove(path), os.MkdirAll(filepath.Join(path, "other"), 0o700)); err != nil {
			t.Error(err)
		}
	})
	if log.Count("close host socket") != 1 {
		t.Error("a socket that can't be removed causes no warning")
	}
}

// TestContainerWithoutTheHostSocket: the status asks for a restart only if the running container certainly lacks it.
func TestContainerWithoutTheHostSocket(t *testing.T) {
	self := accesstest.Must(release.Self())
	if mounts := accesstest.Must(os.ReadFile("/proc/self/mountinfo")); strings.Contains(string(mounts), lxcspec.HostSocketDir) {
		t.Skip("the test runs in the container of a front-end")
	}
	for name, c := range map[string]struct {
		phase    core.Phase
		record   *release.Record
		reported bool
	}{
		"it runs without the mount": {core.PhaseRunning, &release.Record{Service: "one", Init: self}, true},
		"it is still starting":      {core.PhaseStarting, &release.Record{Service: "one", Init: self}, false},
		"its init is unknown":       {core.PhaseRunning, &release.Record{Service: "one"}, false},
		"it has no record":          {core.PhaseRunning, nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			dir := shortDir(t)
			if c.record != nil {
				if err := c.record.Save(dir); err != nil {
					t.Fatal(err)
				}
			}
			serveSockets(t, dir, c.phase, func(h *hostSockets) {
				if got := h.unconnected.list(); (len(got) == 1) != c.reported {
					t.Errorf("reported: %q", got)
				}
			})
		})
	}
}

// TestProcessOfTheContainer: the container's cgroup decides, and a damaged record is an error.
func TestProcessOfTheContainer(t *testing.T) {
	dir, cgroup := t.TempDir(), t.TempDir()
	record := release.Record{Service: "one", Cgroups: release.Cgroups{Container: cgroup}}
	if err := errors.Join(record.Save(dir), os.WriteFile(filepath.Join(cgroup, "cgroup.procs"), []byte("41\n42\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	for pid, want := range map[int]bool{42: true, 43: false} {
		if inside, err := isInContainer(dir, "one", pid); inside != want || err != nil {
			t.Errorf("process %d: %t, %v", pid, inside, err)
		}
	}
	if err := os.WriteFile(filepath.Join(release.Dir(dir, "one"), release.RecordFile), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if inside, err := isInContainer(dir, "one", 42); inside || err == nil {
		t.Errorf("with a damaged record: %t, %v", inside, err)
	}
}
