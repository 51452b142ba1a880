package sim

import (
	"context"
	"errors"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/opennebula/reconcile"
)

// operationsOf implements access.Operations.
type operationsOf struct{ d *daemon }

// InFrontEnd lists no command, because OpenNebula's driver for VMs names its VM only on the host.
func (o operationsOf) InFrontEnd(context.Context, core.ServiceName) (reconcile.DriverWork, error) {
	if !o.d.n.here[0].running {
		return reconcile.DriverWork{}, errors.New("the container does not run")
	}
	return reconcile.DriverWork{}, nil
}

func (o operationsOf) OnHost(ctx context.Context, _ core.ServiceName, host, _ string, vms []libvirt.Subject) (libvirt.Remains, error) {
	c, n := o.d.n.w.cloud, o.d.n.w.names[core.NodeName(host)]
	if !c.reaches(n) {
		_ = hand{processOf(ctx), spanOf(ctx)}.Pause(ctx, noRoute) // it fails either way
		return libvirt.Remains{}, fmt.Errorf("log in to %s: connection timed out", host)
	}
	if _, err := c.askLibvirt(ctx, n); err != nil {
		return libvirt.Remains{}, err
	}
	remains := libvirt.Remains{VMs: map[int]libvirt.VMRemains{}, OtherWork: -1}
	for _, subject := range vms {
		g := c.vms[subject.VM]
		vm := libvirt.VMRemains{Exists: g.runsOn(n), HasDirectory: true}
		for _, d := range c.hosts[n.id].deployments {
			if d.g == g {
				vm.Work, vm.WorkAge = "deploy", -1
			}
		}
		for _, s := range c.hosts[n.id].sessions {
			if s.g == g && s.front == c.front() && s.opens <= c.w.now {
				vm.Work, vm.WorkAge = "virsh", c.w.now-s.opens
			}
		}
		remains.VMs[g.ID] = vm
	}
	return remains, nil
}

// StopMove fails, because the model has no cold migration.
func (operationsOf) StopMove(context.Context, core.ServiceName, reconcile.StalledMove) (bool, error) {
	return false, errors.New("no files are moved")
}
