package sim

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/poweron"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
	"github.com/keepone-ha/keepone/pkg/status/doctor"
)

// A daemon uses the fence devices through the product's own reader, checks and levels. bmc.go and outlets.go are the
// devices.

// The values of Shape.Devices.
const (
	onlyBMC       = ""
	bmcAndOutlets = "bmc+outlets"
	onlyOutlets   = "outlets"
)

const (
	// The first check of the devices follows within firstDeviceCheck, and the others about every deviceCheckEvery. The
	// product's own loop can't be used, because its pauses are not drawn from the seed.
	firstDeviceCheck = 2 * time.Second
	deviceCheckEvery = 30 * time.Second
	// deviceLimit is the `limit` of an outlet.
	deviceLimit = 10 * time.Second
	// readingLasts is how long keepone may act on a reading of off before it reads the device again.
	readingLasts = 15 * time.Second
)

// fenceDevices are the parts of a daemon that use fence devices.
type fenceDevices struct {
	reader   *fence.Reader
	checks   *doctor.BMCs
	power    *poweron.Switch
	checkNow chan struct{} // 1: an operator runs `keepone fence check`
}

// deviceSpec returns the fence devices of a machine in the cluster document.
func deviceSpec(shape Shape, id int, address string) *core.BMCSpec {
	spec := &core.BMCSpec{}
	if shape.Devices != onlyOutlets {
		spec.Address, spec.GUID = address, guidOf(id)
	}
	if shape.Devices != onlyBMC {
		outlet := core.FenceDevice{Agent: "fence_apc_snmp", Level: 1, Limit: deviceLimit, Tested: true}
		spec.Devices = []core.FenceDevice{outlet, outlet}
	}
	return spec
}

// connectDevices connects them as keeponed does.
func (d *daemon) connectDevices() {
	log := slog.New(traceHandler{d.n})
	reader := fence.NewReader(func(name core.NodeName, spec core.BMCSpec) (fence.Handle, error) {
		return d.n.openDevices(d.n.w.names[name], spec), nil
	})
	machines := doctor.NewMachines(d.n.name, d.observer.LastHeard, d.askMachine, log)
	reader.Know(machines)
	d.devices = fenceDevices{
		reader:   reader,
		checks:   doctor.NewBMCs(d.n.name, reader, machines, agentParts{d}.Watch, func() { nudge(d.reportNow); d.stir() }),
		power:    poweron.New(func() core.State { return *d.state() }, reader, log),
		checkNow: make(chan struct{}, 1),
	}
	d.devices.power.WakeWith(d.n.sendWake)
	reader.Update(d.state().Spec.Machines())
	d.run(func(p *process) { d.devices.power.Run(p.ctx(p.within(0))) })
	d.run(d.checkDevices)
}

func (d *daemon) checkDevices(p *process) {
	ctx := p.ctx(p.within(0))
	pause := p.w.between(0, firstDeviceCheck)
	for {
		_, _ = clock.Wait(ctx, pause, d.devices.checkNow) // ctx never ends
		d.devices.checks.CheckNow(ctx)
		pause = p.w.between(deviceCheckEvery/2, deviceCheckEvery*3/2)
	}
}

// askMachine returns the system UUID of a member. It implements doctor.Call.
func (d *daemon) askMachine(_ context.Context, name core.NodeName, _ string, _, out any) error {
	m := d.n.w.names[name]
	if m.daemon == nil || (m != d.n && !d.n.w.net.connected(d.n, m)) {
		return errors.New("no response")
	}
	out.(*doctor.Machine).UUID = guidOf(m.id)
	return nil
}

// openDevices is fence.Open.
func (n *node) openDevices(target *node, spec core.BMCSpec) fence.Handle {
	bmc := bmcHandle{target}
	if len(spec.Devices) == 0 {
		return bmc
	}
	var levels []fence.Level
	if spec.Address != "" {
		levels = append(levels, fence.Level{Devices: []fence.Device{bmc}, Identity: bmc.Identity})
	}
	levels = append(levels, fence.Level{Devices: []fence.Device{outlet{target, 0}, outlet{target, 1}}, Outlets: true})
	return fence.OpenLevels(spec.GUID, n.read, levels...)
}

// readOff notes that a device has reported a machine as off.
func (n *node) readOff() {
	n.readOffAt = n.w.now
	if n.power {
		n.belied, n.beliedAt = true, n.w.now
		n.hasMisled = true
	}
}

// seemsOff reports whether the machine is on, and a reading of off is recent enough for keepone to act on it.
func (n *node) seemsOff() bool { return n.belied && n.w.now-n.beliedAt <= readingLasts }

// deviceProblem reports whether the last check of some daemon has found the machine's devices unusable.
func (w *World) deviceProblem(n *node) bool {
	spec := []core.NodeSpec{{Name: n.name, BMC: &core.BMCSpec{}}}
	for _, m := range w.nodes {
		if m.daemon != nil && m.daemon.devices.checks.Problems(spec)[n.name] != "" {
			return true
		}
	}
	return false
}

// devicesWork reports whether a machine can be powered off promptly. keepone may distrust a device that was wrong
// until its next check, and leaves out one that has failed for a while.
func (w *World) devicesWork(n *node) bool {
	if n.deviceRepairedAt > 0 && (w.deviceProblem(n) || w.levelsRest(n)) {
		return false
	}
	return n.bmc.well() && n.pdu.well()
}

// levelsRest reports whether a level of a machine's devices may still be left out after a failure.
func (w *World) levelsRest(n *node) bool {
	const rest = 30 * time.Second
	return w.shape.Devices == bmcAndOutlets && w.now-n.deviceRepairedAt < rest
}

// canBePoweredOff is devicesWork for the deadline of VMs. That includes devices that are slow within their timeouts, and outlets
// that stand in for a dead BMC. A device that has seemed to be wrong does not count until the cluster has settled.
func (n *node) canBePoweredOff() bool {
	bmc, pdu := *n.bmc, n.pdu
	bmc.slow, pdu.slow = 0, 0
	switch {
	case n.hasMisled:
		return false
	case n.w.shape.Devices == onlyBMC:
		return bmc.well()
	case n.w.shape.Devices == onlyOutlets:
		return pdu.well()
	}
	return bmc.well() || (bmc.isDead() && pdu.well())
}

// hasReachedPowerOffLimit reports whether the script's limit of power-offs is used up.
func (w *World) hasReachedPowerOffLimit() bool {
	recent := 0
	for _, at := range w.powerOffs {
		if w.now-at <= time.Hour {
			recent++
		}
	}
	return w.shape.PowerOffs > 0 && recent >= w.shape.PowerOffs
}

// isDistrusted reports whether keepone still has a problem with a device that has been repaired, or has seemed to lie.
func (w *World) isDistrusted(n *node) bool {
	return (n.deviceRepairedAt > 0 || n.hasBootedAtOnce) && w.deviceProblem(n)
}

// instantBoot is how long after a reading "off" keepone takes a heartbeat as evidence that the BMC is another machine's.
// No real machine boots that fast, but a script may boot one.
const instantBoot = 1500 * time.Millisecond

// mayStillBeBooting reports whether a machine is off while its outlets are on. keepone does not switch them off while the
// machine may only be slower to boot than the others. Outlets that have reported off and then on look like a power-on too.
// docs/dev/safety.md leaves such a node to the operator unless keepone has powered it on, and gives other machines five minutes.
func (w *World) mayStillBeBooting(n *node) bool {
	if n.power || w.shape.Devices != onlyOutlets || n.pdu.isCut() {
		return false
	}
	state := w.raft.newest()
	_, isOwnPowerOn := state.OwnPowerOn(n.name)
	isLeftToOperator := !n.outside && !isOwnPowerOn && state.Refutation(core.View{}, n.name) == core.RefutedByPower
	return w.afterOutage(n) || isLeftToOperator || state.MayBeBooting(core.View{}, n.name, w.clusterNow())
}

// recheckDevices is an operator who runs `keepone fence check` after the repair of a device.
func (w *World) recheckDevices() {
	for _, n := range w.machines() {
		if !w.deviceProblem(n) {
			continue
		}
		for _, m := range w.nodes {
			if d := m.daemon; d != nil {
				nudge(d.devices.checkNow)
				d.stir()
			}
		}
		return
	}
}

// bmcHandle is the BMC of a machine for whichever process calls it. It implements fence.Handle and fence.Device.
type bmcHandle struct{ n *node }

func (h bmcHandle) line(ctx context.Context) line { return line{processOf(ctx), spanOf(ctx), h.n.bmc} }

func (h bmcHandle) Power(ctx context.Context) (ipmi.Reading, error) { return h.line(ctx).Power(ctx) }
func (h bmcHandle) Off(ctx context.Context) error                   { return h.line(ctx).Off(ctx) }
func (h bmcHandle) On(ctx context.Context) error                    { return h.line(ctx).On(ctx) }
func (h bmcHandle) Identity(ctx context.Context) (string, error)    { return h.line(ctx).Identity(ctx) }
func (bmcHandle) Close() error                                      { return nil }
func (bmcHandle) String() string                                    { return "BMC" }

func (h bmcHandle) Check(ctx context.Context) (ipmi.Report, error) {
	guid, err := h.Identity(ctx)
	if err != nil {
		return ipmi.Report{}, err
	}
	reading, err := h.Power(ctx)
	return ipmi.Report{GUID: guid, Power: reading}, err
}

func (h bmcHandle) IsOn(ctx context.Context) (bool, error) {
	reading, err := h.Power(ctx)
	return reading.State != ipmi.Off, err
}

func (h bmcHandle) Switch(ctx context.Context, on bool) error {
	if on {
		return h.On(ctx)
	}
	return h.Off(ctx)
}
