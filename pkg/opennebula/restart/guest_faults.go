package restart

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// This file reports the faults of guests that need no restart: a watchdog has reset the guest, or it has panicked and its
// template keeps the process alive.

// faultReportGap is the least time between two reports, because every user of OpenNebula can cause such faults. The hosts list
// them for longer than that.
const faultReportGap = 10 * time.Minute

func mayReportFaults(closed []opennebula.Crash, now core.Time) bool {
	return !slices.ContainsFunc(closed, func(c opennebula.Crash) bool { return c.Fault != "" && now.Sub(c.Noticed) < faultReportGap })
}

// closedFaults returns the entries that keep faults from being reported again.
func closedFaults(faults []opennebula.Crash, now core.Time) []opennebula.Crash {
	closed := slices.Clone(faults)
	for i := range closed {
		closed[i].Name = ""
		closed[i].Noticed = now
	}
	return closed
}

// faultReport returns the event about the faults of the front-end's own VMs, which have a name, or nil if there are none.
func faultReport(faults []opennebula.Crash) *core.Event {
	of := func(kind libvirt.GuestFault) []opennebula.Crash {
		return slices.DeleteFunc(slices.Clone(faults), func(c opennebula.Crash) bool { return c.Fault != kind || c.Name == "" })
	}
	var parts []string
	if reset := of(libvirt.GuestWatchdog); len(reset) > 0 {
		parts = append(parts, fmt.Sprintf("a watchdog has reset %s on %s", opennebula.NameCrashes(reset), nameMachines(reset)))
	}
	if panicked := of(libvirt.GuestPanic); len(panicked) > 0 {
		parts = append(parts, fmt.Sprintf("%s panicked on %s", opennebula.NameCrashes(panicked), nameMachines(panicked)))
	}
	if len(parts) == 0 {
		return nil
	}
	return crashEvent(strings.Join(parts, ", and "), faults[0])
}
