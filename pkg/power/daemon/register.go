// Package daemon connects rolls and the power plan to keeponed.
package daemon

import (
	"slices"

	"github.com/keepone-ha/keepone/pkg/admin/plugin"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
	"github.com/keepone-ha/keepone/pkg/power"
	"github.com/keepone-ha/keepone/pkg/power/upscheck"
	"github.com/keepone-ha/keepone/pkg/roll"
)

// Register adds both features to a daemon.
func Register(d *plugin.Daemon) {
	runner := roll.NewRunner(d.File.RunDir, d.File.DataDir)
	here := machine{Runner: runner, data: d.File.DataDir}
	shared := &step.Daemon{Server: d.Requests, Boot: d.BootID, Leads: d.Leads, View: d.View, AskCeph: d.AskCeph}
	rolls := roll.NewController(shared, here)
	outages := power.NewController(shared, power.Parts{
		Machine:              here,
		UPSes:                upsd{d.Keys.Unseal},
		Hypervisor:           libvirt.Here,
		PowerOn:              d.Power.On,
		PowerOnAfterShutdown: d.Power.OnAfterShutdown,
		IsRejectedBy:         d.Peers.IsRejectedBy,
		Pacemaker:            func() plugin.ManagerReading { return d.Manager.Reading }, // another feature sets it
		RunsCommand:          runner.IsRunning,
	})
	rolls.Handle()
	outages.Handle()
	d.Own = append(d.Own, outages.AddOwn)
	d.Loops = append(d.Loops, outages.Wake)
	d.WhenCurrent(slices.Concat(rolls.Loops(), outages.Loops())...)
	d.PlannedWork = append(d.PlannedWork, plan.IsActive)
	d.OnBattery = plan.UPSesOnBattery
	upscheck.Register(d)
}
