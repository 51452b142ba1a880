package protection

import (
	"context"
	"maps"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// This file checks that a host of OpenNebula is the machine that its name suggests. Two machines in different domains can have
// the same short name.

// identityLifetime is how long a host that has passed the check is not checked again.
const identityLifetime = time.Hour

// Heartbeat is a machine with the boot from which its heartbeats come. Boot is empty while there are none.
type Heartbeat struct {
	Machine core.NodeName
	Boot    core.BootID
}

// HeartbeatOf returns the heartbeat of the machine that the cluster document has for a host.
func HeartbeatOf(spec *core.Spec, view core.View, host string) Heartbeat {
	machine, _ := spec.MachineOf(host)
	if node := view.Nodes[machine]; node.Live == core.LiveOnline {
		return Heartbeat{Machine: machine, Boot: node.BootID}
	}
	if guard := view.Hosts[machine]; guard.Live == core.LiveOnline {
		return Heartbeat{Machine: machine, Boot: guard.BootID}
	}
	return Heartbeat{Machine: machine}
}

// identity is the result of the check. The zero value means that there is none.
type identity struct {
	machine   core.NodeName
	isForeign bool
	at        time.Time
}

// identify compares the kernel that the front-end's login reaches with the one that sends the heartbeats.
func (i *Inspector) identify(ctx context.Context, host string, hypervisor Hypervisor) identity {
	if i.Expect == nil {
		return identity{}
	}
	expected, last := i.Expect(host), i.identities[host]
	if expected.Boot == "" {
		return identity{}
	}
	if last.machine == expected.Machine && !last.isForeign && clock.Since(ctx, last.at) < identityLifetime {
		return last
	}
	kernel, err := hypervisor.KernelBoot(ctx)
	if err != nil || i.Expect(host) != expected { // the machine may have rebooted before the login
		return identity{}
	}
	expectedKernel, _, _ := strings.Cut(string(expected.Boot), "/")
	return identity{machine: expected.Machine, isForeign: kernel != expectedKernel, at: clock.Now(ctx)}
}

// storeForeignHosts returns the command that stores the foreign hosts, or nil if they are unchanged. A host that was not
// checked keeps its entry.
func (in Inspected) storeForeignHosts(state *core.State, service core.ServiceName, f Forecast) (core.Command, error) {
	row, _ := opennebula.ForeignHosts.Get(state, string(service))
	next := opennebula.Foreign{}
	for _, h := range f.Hosts {
		switch found := in.identities[h.Name]; {
		case found.isForeign:
			next[h.Name] = found.machine
		case found.machine == "" && row.Value[h.Name] != "":
			next[h.Name] = row.Value[h.Name]
		}
	}
	if maps.Equal(next, row.Value) {
		return nil, nil
	}
	return put(opennebula.ForeignHosts, state, service, next)
}
