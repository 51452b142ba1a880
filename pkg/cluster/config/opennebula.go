package config

import (
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// The values of [service.opennebula] reconcile. State has nothing for the default.
const (
	reconcileReport = "report"
	reconcileAuto   = core.ReconcileAuto
)

func readReconcile(s section) string {
	if s.oneOf("reconcile", reconcileReport, reconcileReport, reconcileAuto) == reconcileAuto {
		return reconcileAuto
	}
	return ""
}

func formatReconcile(value string) string {
	if value == "" {
		return reconcileReport
	}
	return value
}

// The values of restart_by.
const (
	restartByKeepone = "keepone"
	restartByHook    = "hook"
)

const (
	// minGuestsAfter is more than the default of timing.down, before which no node is fenced.
	minGuestsAfter   = 5 * time.Second
	maxStartsPerHost = 100
)

// readGuests leaves out the defaults, which older versions know too.
func readGuests(s section) (g core.GuestsSpec) {
	g.ByHook = s.oneOf("restart_by", restartByKeepone, restartByKeepone, restartByHook) == restartByHook
	if after := s.duration("guests_after", core.DefaultGuestsAfter); after < minGuestsAfter {
		s.problem("guests_after", fmt.Sprintf("%s is %s: use at least %s, and more than your switches pause",
			s.fullKey("guests_after"), FormatDuration(after), FormatDuration(minGuestsAfter)))
	} else if after != core.DefaultGuestsAfter {
		g.After = after
	}
	if starts := s.number("starts_per_host", core.DefaultStartsPerHost, 1, maxStartsPerHost); starts != core.DefaultStartsPerHost {
		g.StartsPerHost = starts
	}
	g.NoStorageFence = !s.booleanOr("storage_fence", true)
	return g
}

func formatRestartBy(g core.GuestsSpec) string {
	if g.ByHook {
		return restartByHook
	}
	return restartByKeepone
}
