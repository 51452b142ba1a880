package access

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/node/container"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/reconcile"
)

// RunningFrontEnds returns the running OpenNebula front-ends that keepone can log in to, with their holders.
func (d *Daemon) RunningFrontEnds() map[core.ServiceName]core.NodeName {
	all := map[core.ServiceName]core.NodeName{}
	state := d.Cluster.State()
	for _, spec := range state.Spec.Services {
		if g := state.Services[spec.Name].Grant; g != nil && g.Phase == core.PhaseRunning {
			if _, err := LoginProbe(spec); err == nil {
				all[spec.Name] = g.Node
			}
		}
	}
	return all
}

// HostOf returns the host that a front-end has for a node, or false.
func (d *Daemon) HostOf(ctx context.Context, client *oned.Client, service core.ServiceName, node core.NodeName) (oned.Host, bool, error) {
	hosts, err := client.Hosts(ctx)
	if err != nil {
		return oned.Host{}, false, Unanswered(service, err)
	}
	state := d.Cluster.State()
	at := slices.IndexFunc(hosts, func(h oned.Host) bool {
		name, known := opennebula.MachineOf(&state, h.Name)
		return known && name == node
	})
	if at < 0 {
		return oned.Host{}, false, nil
	}
	return hosts[at], true, nil
}

// ExecIn returns a function that runs commands as root in the container of a service.
func (d *Daemon) ExecIn(service core.ServiceName) container.Exec {
	return func(ctx context.Context, argv []string) (int, string, error) {
		return d.FrontEnds.Run(ctx, service, oned.User{}, argv, nil)
	}
}

// Unanswered returns the error for a front-end that does not respond to a read request. If the front-end refuses the login,
// the error includes advice.
func Unanswered(service core.ServiceName, err error) error {
	if errors.Is(err, oned.ErrLogin) {
		return rpc.Refuse("%v", WithLoginAdvice(service, err))
	}
	return fmt.Errorf("OpenNebula has not responded: %w", err)
}

// SettleTime returns how long OpenNebula may need to correct its state. Its default interval is a minute.
func SettleTime(config oned.Configuration) time.Duration {
	if config.MonitoringInterval > 0 {
		return 4 * config.MonitoringInterval
	}
	return reconcile.Settle
}

// RestFactor is the pause after a reading of all VMs, as a multiple of its duration. With thousands of VMs, or while oned is
// busy, a reading takes many seconds.
const RestFactor = 4

// Client returns a client for the OpenNebula that runs in a service on this node.
func (d *Daemon) Client(service core.ServiceName) (*oned.Client, error) {
	state := d.Cluster.State()
	spec := state.Spec.Service(service)
	if spec == nil {
		return nil, requests.NoService(service)
	}
	login, err := LoginProbe(*spec)
	if err != nil {
		return nil, err
	}
	return d.FrontEnds.Client(*spec, login)
}

// LoginProbe returns the probe with which keepone logs in to OpenNebula. It refuses a service
// without one.
func LoginProbe(spec core.ServiceSpec) (core.ProbeSpec, error) {
	at := slices.IndexFunc(spec.Probes, core.ProbeSpec.LogsIn)
	if at < 0 {
		return core.ProbeSpec{}, rpc.Refuse("keepone has not found OpenNebula in service %q. %s", spec.Name, opennebula.NoProbeAdvice)
	}
	return spec.Probes[at], nil
}

// FrontEndHolder returns the node that runs the OpenNebula front-end in a service.
func (d *Daemon) FrontEndHolder(service core.ServiceName) (core.NodeName, error) {
	holder, err := d.HolderOf(service)
	if err != nil {
		return "", err
	}
	state := d.Cluster.State()
	if _, err := LoginProbe(*state.Spec.Service(service)); err != nil {
		return "", err
	}
	if holder == "" {
		return "", rpc.Refuse("service %q is not running: run `keepone service start %[1]s` first", service)
	}
	return holder, nil
}

// HoldsFrontEnd reports whether this boot of the node holds the service's grant, and the service is a front-end.
func HoldsFrontEnd(state core.State, name core.ServiceName, boot core.BootID) bool {
	spec, g := state.Spec.Service(name), state.Services[name].Grant
	isHeld := g != nil && g.BootID == boot
	return isHeld && spec != nil && spec.IsFrontEnd()
}

// WithLoginAdvice adds what to do to the error of a login that OpenNebula has refused. It returns any other error unchanged.
func WithLoginAdvice(service core.ServiceName, err error) error {
	switch {
	case !errors.Is(err, oned.ErrLogin):
		return err
	case errors.Is(err, oned.ErrNotPermitted):
		return fmt.Errorf("%w. The user must be in the group oneadmin of OpenNebula: `oneuser addgroup USER oneadmin`", err)
	}
	return fmt.Errorf("%w. Write oneadmin's current login into that file: `keepone service shell %s`", err, service)
}
