package hostfence

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/lxc/lxcspec"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/hostsocket"
)

// hostSocketAgain is the pause before a socket that could not be opened is tried again.
const hostSocketAgain = 10 * time.Second

// hostSockets serves the host socket of each front-end whose grant this boot has.
type hostSockets struct {
	runDir  string
	boot    core.BootID
	watch   func() (core.State, <-chan struct{})
	handler func(core.ServiceName) hostsocket.Handler
	log     *slog.Logger

	unconnected *unconnected
	open        map[core.ServiceName]*hostsocket.Server
}

func (h *hostSockets) run(ctx context.Context) {
	h.open = map[core.ServiceName]*hostsocket.Server{}
	defer h.closeExcept(func(core.ServiceName) bool { return false })
	for ctx.Err() == nil {
		state, changed := h.watch()
		h.closeExcept(func(name core.ServiceName) bool { return access.HoldsFrontEnd(state, name, h.boot) })
		wait := clock.Ever
		for _, name := range state.ServiceNames() {
			if h.open[name] != nil || !access.HoldsFrontEnd(state, name, h.boot) {
				continue
			}
			if err := h.listen(name); err != nil {
				h.log.Warn("the front-end can't request host fencing", "service", string(name), "err", err)
				wait = hostSocketAgain
			}
		}
		h.unconnected.set(slices.DeleteFunc(slices.Sorted(maps.Keys(h.open)), func(name core.ServiceName) bool {
			return state.Services[name].Grant.Phase != core.PhaseRunning || hasHostSocket(h.runDir, name)
		}))
		_, _ = clock.Wait(ctx, wait, changed)
	}
}

func (h *hostSockets) listen(name core.ServiceName) error {
	server, err := hostsocket.Listen(hostsocket.Options{
		Dir: release.HostsDir(h.runDir, name), Handler: h.handler(name), Log: h.log,
		IsInside: func(pid int) (bool, error) { return isInContainer(h.runDir, name, pid) },
		IsAdmin:  hostsocket.IsAdmin,
	})
	if err == nil {
		h.open[name] = server
	}
	return err
}

// closeExcept closes the sockets of all other services.
func (h *hostSockets) closeExcept(keep func(core.ServiceName) bool) {
	for name, server := range h.open {
		if keep(name) {
			continue
		}
		if err := server.Close(); err != nil {
			h.log.Warn("close host socket", "service", string(name), "err", err)
		}
		delete(h.open, name)
	}
}

// unconnected lists the front-ends on this node whose containers lack the host socket.
type unconnected struct {
	mu  sync.Mutex
	all []core.ServiceName
}

func (u *unconnected) set(all []core.ServiceName) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.all = all
}

func (u *unconnected) list() []core.ServiceName {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.all
}

// hasHostSocket reports whether the directory of the host socket is mounted in the service's container, which an earlier
// version of keepone may have started. It returns true if the mounts can't be read.
func hasHostSocket(runDir string, name core.ServiceName) bool {
	record, err := release.Load(runDir, name)
	if err != nil {
		return true
	}
	mounts, err := os.ReadFile(fmt.Sprintf("/proc/%d/mountinfo", record.Init.PID))
	return err != nil || strings.Contains(string(mounts), " "+lxcspec.HostSocketDir+" ")
}

// isInContainer reports whether a process belongs to the container of the service.
func isInContainer(runDir string, name core.ServiceName, pid int) (bool, error) {
	record, err := release.Load(runDir, name)
	if errors.Is(err, fs.ErrNotExist) { // nothing of it was started yet
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return record.HasProcess(pid)
}

// hostRequests handles the requests from the container of one service.
type hostRequests struct {
	server  *Server
	service core.ServiceName
}

// Fence implements hostsocket.Handler.
func (h hostRequests) Fence(ctx context.Context, host string, say func(string)) hostsocket.Answer {
	answer, err := h.server.FenceHost(ctx, h.service, host, say)
	if err != nil {
		return hostsocket.Answer{Text: err.Error()}
	}
	return hostsocket.Answer{OK: answer.State == core.RequestDone, Text: answer.Text}
}

// State implements hostsocket.Handler.
func (h hostRequests) State(ctx context.Context, host string) hostsocket.Answer {
	is, err := h.server.HostState(ctx, h.service, host)
	switch {
	case err != nil:
		return hostsocket.Answer{Text: err.Error()}
	case is.Fenced:
		return hostsocket.Answer{OK: true, Text: fmt.Sprintf("%s is fenced: %s", is.Name, is.Text)}
	case is.Text != "":
		return hostsocket.Answer{Text: fmt.Sprintf("%s is not fenced: %s", is.Name, is.Text)}
	}
	return hostsocket.Answer{Text: fmt.Sprintf("%s is not fenced", is.Name)}
}

// List implements hostsocket.Handler.
func (h hostRequests) List(ctx context.Context) hostsocket.Answer {
	states, err := h.server.HostStates(ctx)
	if err != nil {
		return hostsocket.Answer{Text: err.Error()}
	}
	answer := hostsocket.Answer{OK: true}
	for _, is := range states {
		answer.Hosts = append(answer.Hosts, hostAnswer(is))
	}
	return answer
}

func hostAnswer(is opennebula.HostState) hostsocket.Host {
	return hostsocket.Host{Name: string(is.Name), HostName: is.HostName, State: is.State, Fenced: is.Fenced, Text: is.Text}
}
