package probe

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/network/netif"
	"github.com/keepone-ha/keepone/pkg/node/agent"
	"github.com/keepone-ha/keepone/pkg/node/container"
)

// This file runs the probes of the services on this node, and of their clones.

// Prober implements agent.Prober with pkg/node/probe. It builds the probes of a service once for each cluster document.
type Prober struct {
	unseal func(string) (string, error)
	exec   func(ctx context.Context, service core.ServiceName, argv []string) (int, string, error)
	// dial connects to a service. If it is nil, this node's network is used.
	dial func(ctx context.Context, service core.ServiceName, network, address string) (net.Conn, error)
	// dialOned replaces dial for a probe of oned. It may be nil.
	dialOned func(ctx context.Context, service core.ServiceName, network, address string) (net.Conn, error)
	// login returns the login to the OpenNebula in a service. If it is nil, only that of the cluster document is used.
	login func(core.ServiceName) *xmlrpc.Login
	log   *slog.Logger

	// work searches the processes of a container. If it is nil, they are unknown.
	work     func(core.ServiceName) (core.Work, error)
	searches sync.Map // has a key for each service whose processes are being searched

	databases databases

	mu     sync.Mutex
	probes map[string]Probe
}

// NewProber returns the Prober of the services in containers. unseal decrypts the passwords of probes.
func NewProber(containers *container.Containers, unseal func(string) (string, error), log *slog.Logger) *Prober {
	return &Prober{
		unseal: unseal, dial: containers.Dial, dialOned: containers.ProbeOned, login: containers.Login, log: log, work: containers.Work,
		exec: func(ctx context.Context, service core.ServiceName, argv []string) (int, string, error) {
			return containers.In(containers.Dir(service))(ctx, argv)
		},
	}
}

// ProbeClone runs the service's probes once in a clone of it, without those that only warn. The network
// of a clone has a loopback device only.
func (p *Prober) ProbeClone(ctx context.Context, service core.ServiceSpec, exec container.Exec, initPID int) error {
	clone := Prober{
		unseal: p.unseal,
		login:  func(core.ServiceName) *xmlrpc.Login { return xmlrpc.NewLogin(exec) },
		exec: func(ctx context.Context, _ core.ServiceName, argv []string) (int, string, error) {
			return exec(ctx, argv)
		},
		dial: func(ctx context.Context, _ core.ServiceName, network, address string) (net.Conn, error) {
			namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", initPID))
			if err != nil {
				return nil, fmt.Errorf("the clone's init has exited: %w", err)
			}
			defer func() { _ = namespace.Close() }()
			return netif.DialInside(ctx, namespace, network, address)
		},
	}
	clone.dialOned = func(ctx context.Context, name core.ServiceName, network, address string) (net.Conn, error) {
		conf, _, _ := oned.ReadSettings(ctx, oned.RunInFrontEnd(exec)) // without them the probe's own port is used
		usual, err := netip.ParseAddrPort(address)
		if err != nil {
			return nil, err
		}
		onLoopback := netip.AddrPortFrom(usual.Addr(), conf.Listens.Port())
		return clone.dial(ctx, name, network, container.OnedAddresses(usual, onLoopback, nil)[0].String())
	}
	service = service.WithProbes(false)
	service.Network.Addresses = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/8")}
	if err := clone.Probe(ctx, service); !agent.Healthy(err) {
		return err
	}
	return nil
}

// Probe implements agent.Prober. It reports a refused login only if all other probes pass.
func (p *Prober) Probe(ctx context.Context, svc core.ServiceSpec) error {
	var login error
	for _, spec := range svc.Probes {
		probe, err := p.probe(svc, spec)
		if err != nil {
			return err
		}
		switch result := p.explain(ctx, svc.Name, spec, probe.Probe(ctx)); result.Cause {
		case "":
		case core.ProbeLogin:
			login = cmp.Or(login, error(&agent.ProbeError{Probe: spec, Cause: result.Cause, Reason: result.Reason}))
		default:
			return &agent.ProbeError{Probe: spec, Cause: result.Cause, Reason: result.Reason}
		}
	}
	return login
}

// explain returns what a refused login of OpenNebula means. If its database is down, the service has failed.
func (p *Prober) explain(ctx context.Context, service core.ServiceName, spec core.ProbeSpec, r Result) Result {
	isOpenNebula := spec.Kind == KindOpenNebula || spec.Kind == KindRaftStatus
	if p.exec == nil || !isOpenNebula || r.Cause != core.ProbeLogin {
		return r
	}
	switch is := p.databases.check(ctx, p.exec, service); {
	case is.down != "":
		r.Cause, r.Reason = core.ProbeWrongAnswer, "OpenNebula refuses every login, because its database is down: "+is.down
	case is.hint != "":
		r.Reason += ". " + is.hint
	}
	return r
}

func (p *Prober) probe(svc core.ServiceSpec, spec core.ProbeSpec) (Probe, error) {
	var host netip.Addr
	if len(svc.Network.Addresses) > 0 {
		host = svc.Network.Addresses[0].Addr()
	}
	key := fmt.Sprintf("%s %s %+v", svc.Name, host, spec)
	p.mu.Lock()
	defer p.mu.Unlock()
	if known, ok := p.probes[key]; ok {
		return known, nil
	}
	parts := Parts{
		Host:   host,
		Secret: func() (string, error) { return p.unseal(spec.Password) },
		Exec: func(ctx context.Context, argv []string) (int, string, error) {
			return p.exec(ctx, svc.Name, argv)
		},
	}
	if p.login != nil {
		parts.Login = p.login(svc.Name)
	}
	dial := p.dial
	if p.dialOned != nil && (spec.Kind == KindOpenNebula || spec.Kind == KindRaftStatus || spec.AwaitsOpenNebula()) {
		dial = p.dialOned
	}
	if dial != nil {
		parts.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			return dial(ctx, svc.Name, network, address)
		}
	}
	made, err := ForSpec(spec, parts)
	if err != nil {
		return nil, fmt.Errorf("create %s probe of %s: %w", spec.Kind, svc.Name, err)
	}
	if p.probes == nil || len(p.probes) > 64 {
		p.probes = map[string]Probe{}
	}
	p.probes[key] = made
	return made, nil
}

// listBusyUnits makes systemd, if it is the container's init, list the services that it starts or stops
// now.
var listBusyUnits = []string{
	"systemctl", "list-units", "--type=service", "--state=activating,deactivating,reloading", "--plain", "--no-legend", "--no-pager",
}

// PendingUnit implements agent.PendingUnit. It returns the zero Unit if the container's init is not systemd.
func (p *Prober) PendingUnit(ctx context.Context, name core.ServiceName) agent.Unit {
	code, output, err := p.exec(ctx, name, listBusyUnits)
	if err != nil || code != 0 {
		p.log.Debug("can't list the units of the container's init", "service", string(name), "code", code, "err", err)
		return agent.Unit{}
	}
	return firstUnit(output)
}

// maxUnit limits the length of a unit's name in messages.
const maxUnit = 80

// firstUnit returns the first service in the output of systemctl, which lists one unit per line with its states.
func firstUnit(output string) agent.Unit {
	for line := range strings.Lines(output) {
		fields := strings.Fields(line)
		if len(fields) >= 4 && strings.HasSuffix(fields[0], ".service") {
			return agent.Unit{Name: core.Truncate(fields[0], maxUnit), Stopping: fields[2] == "deactivating"}
		}
	}
	return agent.Unit{}
}
