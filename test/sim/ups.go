package sim

import (
	"context"
	"errors"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/nut"
)

const (
	chargeTakes = 15 * time.Second // from low to enough for a start
	fullCharge  = 100
	// dischargeTakes is the time in which a low battery loses one per cent.
	dischargeTakes = 30 * time.Second
	// upsDelay is ups.delay.shutdown: the UPS cuts its outlets so long after the command.
	upsDelay = 20 * time.Second
)

// upsModel is the UPS that feeds all nodes. A node boots by itself only when this UPS switches its outlets on again.
type upsModel struct {
	truth    nut.Reading
	since    time.Duration // of the present outage
	cutsSoon bool          // it has been told to cut its outlets
	isCut    bool          // its outlets are off until the mains are back

	silent       bool
	stuckAt      *nut.Reading // its driver repeats this
	shutdownFlag bool
}

// hasCharge reports whether the mains are on and the battery is full, whatever the UPS reports.
func (u upsModel) hasCharge() bool { return !u.truth.OnBattery && u.truth.Charge == fullCharge }

func (w *World) readUPS() nut.Reading {
	u := w.plant.ups
	r := u.truth
	if r.Low {
		r.Charge = max(1, r.Charge-int((w.now-u.since)/dischargeTakes))
	}
	if u.stuckAt != nil {
		r = *u.stuckAt
	}
	r.ForcedShutdown = u.shutdownFlag
	return r
}

func withoutMains(r nut.Reading) func(*World, *node, Act) func() {
	return func(w *World, _ *node, a Act) func() {
		u := &w.plant.ups
		u.truth, u.since = r, w.now
		w.plant.chargedBy = w.now + a.For + chargeTakes + 2*time.Second
		return func() {
			u.truth = nut.Reading{Charge: r.Charge}
			w.at(chargeTakes, func() {
				if !u.truth.OnBattery {
					u.truth.Charge = fullCharge
				}
			})
			w.restoreOutlets()
		}
	}
}

// restoreOutlets switches the outlets of the UPS on if it has cut them and has mains. The firmware of one node then boots.
// A node that is fenced by its outlets needs such a firmware in any case.
func (w *World) restoreOutlets() {
	u := &w.plant.ups
	if !u.isCut || u.truth.OnBattery {
		return
	}
	u.isCut = false
	for i, n := range w.nodes {
		isFirst := i == int(uint64(w.shape.Seed)%uint64(len(w.nodes)))
		if (isFirst || w.shape.Devices == onlyOutlets) && !n.pdu.isCut() {
			n.boot()
		}
	}
}

func upsIsSilent(w *World, _ *node, _ Act) func() {
	w.plant.ups.silent = true
	return func() { w.plant.ups.silent = false }
}

func upsIsStuck(w *World, _ *node, _ Act) func() {
	r := w.readUPS()
	w.plant.ups.stuckAt = &r
	return func() { w.plant.ups.stuckAt = nil }
}

// upsHasShutdownFlag is a upsmon that sets FSD and then fails to cut the power.
func upsHasShutdownFlag(w *World, _ *node, _ Act) func() {
	w.plant.ups.shutdownFlag = true
	return func() { w.plant.ups.shutdownFlag = false }
}

// Read implements daemon.UPSes.
func (m machine) Read(context.Context, core.UPSSpec) (nut.Reading, error) {
	if m.n.w.plant.ups.silent {
		return nut.Reading{}, errors.New("upsd does not answer in time")
	}
	return m.n.w.readUPS(), nil
}

// CutAndReturn cuts the power of all nodes after a delay.
func (m machine) CutAndReturn(ctx context.Context, ups core.UPSSpec) error {
	w := m.n.w
	if _, err := m.Read(ctx, ups); err != nil {
		return err
	}
	u := &w.plant.ups
	u.cutsSoon = true
	w.at(upsDelay, func() {
		u.cutsSoon, u.isCut = false, true
		for _, n := range w.nodes {
			n.cut()
		}
		for _, h := range w.hosts {
			if w.shape.HostsOnUPS {
				h.powerOffByDevice()
			}
		}
		w.restoreOutlets()
	})
	return nil
}
