package app

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/agent"
	"github.com/keepone-ha/keepone/pkg/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/netif"
	"github.com/keepone-ha/keepone/pkg/drive/systemd"
	"github.com/keepone-ha/keepone/pkg/frontend"
	"github.com/keepone-ha/keepone/pkg/rehearsal"
	"github.com/keepone-ha/keepone/pkg/release"
	"github.com/keepone-ha/keepone/pkg/worker"
)

// newRehearsals returns the part that runs clones of services on this node.
func (a *App) newRehearsals() *rehearsal.Runner {
	r := &rehearsal.Runner{Config: rehearsal.Config{
		Node: a.file.Name, Ceph: cephOf(a.file), DataDir: a.file.DataDir, RunDir: a.file.RunDir, CgroupRoot: a.file.CgroupRoot, Log: a.log,
		Start: func(ctx context.Context, order worker.RehearseOrder, say func(string)) (rehearsal.Clone, error) {
			return a.helpers.Rehearse(ctx, order, say)
		},
		Exec: a.execInClone, Boot: a.bootOfClone, Probe: a.probeClone, Drivers: a.driversOfClone,
	}}
	if systemd.Running() && a.file.CgroupRoot == release.DefaultCgroupRoot {
		r.Scope = func(service core.ServiceName) string {
			return filepath.Join(filepath.Dir(a.file.CgroupRoot), "system.slice", "keepone-rehearsal-"+string(service)+".scope")
		}
	}
	return r
}

// cleanRehearsals removes what the rehearsals of an earlier daemon left, and later what could not
// be removed at the end of one.
func (a *App) cleanRehearsals(ctx context.Context) {
	const retryEvery, lookEvery = time.Minute, 10 * time.Minute
	for ctx.Err() == nil {
		a.rehearsals.CleanUp(ctx, func(ctx context.Context) error { return clock.Pause(ctx, retryEvery) })
		_ = clock.Pause(ctx, lookEvery)
	}
}

// execInClone runs a command in a clone's container. The container ends soon after ctx, and the
// command with it.
func (a *App) execInClone(ctx context.Context, clone worker.CloneRun, argv []string, out io.Writer) (int, error) {
	return a.execStreaming(ctx, filepath.Dir(clone.Dir), filepath.Base(clone.Dir), argv, out)
}

// bootOfClone asks the clone's systemd whether it has started its units. Other inits can't be asked.
func (a *App) bootOfClone(ctx context.Context, clone worker.CloneRun) error {
	executable, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", clone.InitPID))
	if err != nil {
		return fmt.Errorf("the clone's init has ended: %w", err)
	}
	if filepath.Base(executable) != "systemd" {
		return nil
	}
	_, out, err := a.execAt(ctx, filepath.Dir(clone.Dir), core.ServiceName(filepath.Base(clone.Dir)), []string{"/bin/systemctl", "is-system-running"})
	if err != nil {
		return rehearsal.ErrBooting
	}
	return parseBoot(out)
}

// driversOfClone returns the drivers of OpenNebula that can't start in a clone.
func (a *App) driversOfClone(ctx context.Context, clone worker.CloneRun) ([]string, error) {
	return frontend.FailedDrivers(ctx, func(ctx context.Context, argv []string) (int, string, error) {
		return a.execAt(ctx, filepath.Dir(clone.Dir), core.ServiceName(filepath.Base(clone.Dir)), argv)
	})
}

// parseBoot reads what `systemctl is-system-running` prints. Before systemd answers, that is an error.
func parseBoot(out string) error {
	switch state, _, _ := strings.Cut(strings.TrimSpace(out), "\n"); state {
	case "running", "degraded": // degraded: a unit has failed, as some do without a network
		return nil
	case "maintenance":
		return errors.New("its systemd is in emergency mode")
	}
	return rehearsal.ErrBooting
}

// probeClone runs the service's probes once in the network of its clone, which has a loopback
// device only.
func (a *App) probeClone(ctx context.Context, service core.ServiceSpec, clone worker.CloneRun) error {
	p := prober{
		id: a.id,
		exec: func(ctx context.Context, _ core.ServiceName, argv []string) (int, string, error) {
			return a.execAt(ctx, filepath.Dir(clone.Dir), core.ServiceName(filepath.Base(clone.Dir)), argv)
		},
		dial: func(ctx context.Context, _ core.ServiceName, network, address string) (net.Conn, error) {
			namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", clone.InitPID))
			if err != nil {
				return nil, fmt.Errorf("the clone's init has ended: %w", err)
			}
			defer func() { _ = namespace.Close() }()
			return netif.DialInside(ctx, namespace, network, address)
		},
	}
	service = service.WithProbes(false)
	service.Network.Addresses = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/8")}
	if err := p.Probe(ctx, service); !agent.Healthy(err) {
		return err
	}
	return nil
}
