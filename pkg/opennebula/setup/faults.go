package setup

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/status"
)

// This file adds the start and the end of a fault inside a front-end to the history, from which notifications are sent.

// faults contains a row for each kind of fault that a front-end has had, so that the next holder reports no fault twice, and
// can report the recovery.
var faults = table.Table[storedFault]{Name: "opennebula-faults"}

// storedFault is the last event about one kind of fault.
type storedFault struct {
	Text   string `json:",omitempty"` // empty: the fault is over
	Events int    `json:",omitempty"` // number of reports since the last quiet faultWindow
}

// faultKind is a kind of fault, with the events that begin and end it.
type faultKind struct {
	alert        *status.Kind
	name         string
	begins, ends core.EventKind
	over         string // the reason of the recovery event
}

var (
	driverFault     = faultKind{opennebula.KindDriver, "drivers", core.EventDriverFailed, core.EventDriverWorks, "all drivers of OpenNebula run again"}
	monitoringFault = faultKind{opennebula.KindMonitoring, "monitoring", core.EventUnmonitored, core.EventMonitored, "OpenNebula monitors each host that is in use again"}
)

const (
	// faultGap is the time after the first report before the next one. It doubles with each report, so that a fault that
	// comes and goes does not fill the history. The end of a fault is never delayed.
	faultGap    = time.Minute
	maxFaultGap = 4 * time.Hour
	faultWindow = 24 * time.Hour
)

// recordFault adds an event if a fault has appeared, changed or cleared. An empty text means that there is no fault. The
// caller repeats the call after each reading, so a failure is only logged.
func (s *Server) recordFault(ctx context.Context, service core.ServiceName, kind faultKind, text string, steps ...string) {
	key := string(service) + "/" + kind.name
	text = core.Truncate(text, core.MaxText)
	err := s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		row, _ := faults.Get(state, key)
		next, due := nextFault(row, text, s.Cluster.Now())
		if !due {
			return nil, nil
		}
		put, err := faults.Put(state, key, next)
		put.Service = service
		put.EventKind, put.Reason = kind.begins, text
		put.Facts = kind.alert.Raised(core.SeverityWarning, steps...)
		if text == "" {
			put.EventKind, put.Reason = kind.ends, kind.over
			put.Facts = kind.alert.Over(core.SeverityWarning)
		}
		return put, err
	})
	if err != nil && ctx.Err() == nil {
		s.Log.Warn("a fault of OpenNebula was not added to the history", "service", string(service), "fault", kind.name, "err", err)
	}
}

// nextFault returns the row for a reading, and whether it is due to be stored.
func nextFault(last table.Row[storedFault], text string, now core.Time) (next storedFault, due bool) {
	if text == "" {
		return storedFault{Events: last.Value.Events}, last.Value.Text != ""
	}
	reports, quiet := last.Value.Events, now.Sub(last.At)
	if quiet > faultWindow {
		reports = 0
	}
	return storedFault{Text: text, Events: reports + 1}, text != last.Value.Text && quiet >= gapAfter(reports)
}

// gapAfter returns the time that must pass after so many reports.
func gapAfter(reports int) time.Duration {
	if reports <= 0 {
		return 0
	}
	const enough = 10 // doublings, which exceed maxFaultGap
	return min(faultGap<<min(reports-1, enough), maxFaultGap)
}
