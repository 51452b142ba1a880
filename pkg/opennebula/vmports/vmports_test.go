package vmports

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
)

// surroundings is what a host finds at one moment.
type surroundings struct {
	node         bool
	ceph         contact
	libvirtHangs bool
	netlinkFails bool
}

// host runs VM 1 on Ceph, VM 2 on NFS, and VM 3 on Ceph with a TPM.
type host struct {
	t     *testing.T
	after time.Duration
	stop  func()

	mu sync.Mutex
	surroundings
	held    map[string]bool
	queries int // of libvirt and Ceph
}

var errBroken = errors.New("broken")

func (h *host) now() surroundings {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.surroundings
}

func (h *host) query() surroundings {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.queries++
	return h.surroundings
}

func (h *host) Copies(context.Context) ([]libvirt.Copy, error) {
	if h.query().libvirtHangs {
		time.Sleep(libvirt.Limit)
		return nil, errBroken
	}
	return []libvirt.Copy{{VM: 1, Images: []string{"one/a"}}, {VM: 2}, {VM: 3, Images: []string{"one/b"}, HasTPM: true}}, nil
}

func (*host) CephLogins(context.Context, libvirt.Copy) ([]libvirt.CephLogin, error) {
	return []libvirt.CephLogin{{Pool: "one"}}, nil
}

func (*host) Ports(_ context.Context, c libvirt.Copy) ([]string, error) {
	return []string{fmt.Sprintf("one-%d-0", c.VM)}, nil
}

func (h *host) IsRefusedByCeph(ctx context.Context, _ libvirt.CephLogin) (bool, error) {
	ceph := h.query().ceph
	switch ceph {
	case silent:
		<-ctx.Done()
		return false, libvirt.ErrCephSilent
	case unknown:
		return false, errBroken
	}
	return ceph == refuses, nil
}

func (h *host) Hold(name string) error { return h.change(func() { h.held[name] = true }) }

func (h *host) Release(name string) error { return h.change(func() { delete(h.held, name) }) }

func (h *host) change(do func()) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.netlinkFails {
		return errBroken
	}
	do()
	return nil
}

func (h *host) Held() ([]string, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Sorted(maps.Keys(h.held)), nil
}

// restart replaces the process by one that knows nothing of it.
func (h *host) restart() {
	h.stop()
	after := h.after
	w := &Watcher{
		Hypervisor: h, Ports: h, Log: slog.New(slog.DiscardHandler),
		ReachesNode: func(context.Context) bool { return h.now().node },
		GuestsAfter: func() time.Duration { return after },
	}
	ctx, cancel := context.WithCancel(h.t.Context())
	var running sync.WaitGroup
	running.Go(func() { w.Run(ctx) })
	h.stop = func() {
		cancel()
		running.Wait()
	}
}

// spend lets some time pass, and checks which ports are down afterwards.
func (h *host) spend(d time.Duration, in surroundings, down string) {
	h.t.Helper()
	h.mu.Lock()
	h.surroundings = in
	h.mu.Unlock()
	time.Sleep(d)
	synctest.Wait()
	if held, _ := h.Held(); strings.Join(held, " ") != down {
		h.t.Fatalf("after %s with %+v the ports %v are down, expected %q", d, in, held, down)
	}
}

var (
	connected = surroundings{node: true, ceph: accepts}
	isolated  = surroundings{ceph: silent}
)

func TestPortsFollowTheIsolation(t *testing.T) {
	const down = "one-1-0"
	for name, play := range map[string]func(*host){
		"an ordinary day costs no query": func(h *host) {
			h.spend(time.Hour, connected, "")
			if h.queries > 0 {
				h.t.Errorf("%d queries", h.queries)
			}
		},
		"a switch reboots twice": func(h *host) {
			h.spend(45*time.Second, isolated, "")
			h.spend(10*time.Second, connected, "")
			h.spend(45*time.Second, isolated, "")
		},
		"a node returns during the last probe": func(h *host) {
			h.spend(53*time.Second, isolated, "")
			h.spend(5*time.Second, surroundings{node: true, ceph: silent}, "")
		},
		"only the management network is lost": func(h *host) { h.spend(time.Hour, surroundings{ceph: accepts}, "") },
		"only Ceph is lost":                   func(h *host) { h.spend(time.Hour, surroundings{node: true, ceph: silent}, "") },
		"the probe is broken":                 func(h *host) { h.spend(time.Hour, surroundings{ceph: unknown}, "") },
		"no storage fence is possible": func(h *host) {
			h.after = 0
			h.restart()
			h.spend(time.Hour, isolated, "")
		},
		"the host was not fenced, and is isolated again": func(h *host) {
			h.spend(time.Minute, isolated, down)
			h.spend(10*time.Second, surroundings{ceph: accepts, libvirtHangs: true}, "")
			h.spend(45*time.Second, isolated, "")
			h.spend(15*time.Second, isolated, down)
		},
		"the host was fenced": func(h *host) {
			h.spend(time.Minute, isolated, down)
			h.spend(time.Hour, surroundings{node: true, ceph: refuses}, down)
		},
		"a node is back, and Ceph is not": func(h *host) {
			h.spend(time.Minute, isolated, down)
			h.spend(50*time.Second, surroundings{node: true, ceph: silent}, down)
			h.spend(30*time.Second, surroundings{node: true, ceph: silent}, "")
		},
		"the process restarts without its configuration": func(h *host) {
			h.spend(time.Minute, isolated, down)
			h.after = 0
			h.restart()
			h.spend(time.Hour, isolated, down)
			h.spend(10*time.Second, connected, "")
		},
		"the process restarts, and libvirt hangs": func(h *host) {
			h.spend(time.Minute, isolated, down)
			h.restart()
			h.spend(90*time.Second, surroundings{node: true, ceph: accepts, libvirtHangs: true}, "")
		},
		"a change that fails is repeated": func(h *host) {
			h.spend(time.Minute, surroundings{ceph: silent, netlinkFails: true}, "")
			h.spend(10*time.Second, isolated, down)
			h.spend(time.Minute, surroundings{node: true, ceph: accepts, netlinkFails: true}, down)
			h.spend(10*time.Second, connected, "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := &host{t: t, after: time.Minute, surroundings: connected, held: map[string]bool{}, stop: func() {}}
				h.restart()
				defer func() { h.stop() }()
				play(h)
			})
		})
	}
}
