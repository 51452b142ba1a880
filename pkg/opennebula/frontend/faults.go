package frontend

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
)

// This file adds the start and the end of a fault inside a front-end to the history, from which notifications are sent.

// faults has a row for each kind of fault that a front-end has had. So its next holder reports no fault twice, and can
// report its end.
var faults = table.Table[storedFault]{Name: "opennebula-faults"}

// storedFault is the last event about one kind of fault.
type storedFault struct {
	Text   string `json:",omitempty"` // empty: the fault is over
	Events int    `json:",omitempty"` // number of reports since the last quiet faultWindow
}

// faultKind is a kind of fault, with the events that begin and end it.
type faultKind struct {
	name         string
	begins, ends core.EventKind
	over         string // the reason of the event that ends it
}

var (
	driverFault     = faultKind{"drivers", core.EventDriverFailed, core.EventDriverWorks, "all drivers of OpenNebula run again"}
	monitoringFault = faultKind{"monitoring", core.EventUnmonitored, core.EventMonitored, "OpenNebula monitors each host that is in use again"}
)

const (
	// faultGap is the time after the first report before the next one. It doubles with each report, so that a fault that
	// comes and goes does not fill the history. The end of a fault is never delayed.
	faultGap    = time.Minute
	maxFaultGap = 4 * time.Hour
	faultWindow = 24 * time.Hour
)

// recordFault adds an event if a fault has begun, changed or ended. An empty text means that there is no fault. The
// caller repeats the call after each reading, so a failure is only logged.
func (s *Server) recordFault(ctx context.Context, service core.ServiceName, kind faultKind, text string) {
	key, text := string(service)+"/"+kind.name, core.Truncate(text, core.MaxText)
	err := s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		row, _ := faults.Get(state, key)
		if !state.HasTables() || row.Value.Text == text {
			return nil, nil
		}
		next, event, reason := storedFault{Events: row.Value.Events}, kind.ends, kind.over
		if text != "" {
			quiet := s.Cluster.Now().Sub(row.At)
			if quiet > faultWindow {
				next.Events = 0
			}
			if quiet < gapAfter(next.Events) {
				return nil, nil
			}
			next.Text, event, reason = text, kind.begins, text
			next.Events++
		}
		put, err := faults.Put(state, key, next)
		put.Service, put.EventKind, put.Reason = service, event, reason
		return put, err
	})
	if err != nil && ctx.Err() == nil {
		s.Log.Warn("a fault of OpenNebula was not added to the history", "service", string(service), "fault", kind.name, "err", err)
	}
}

// gapAfter returns the time that must pass after so many reports.
func gapAfter(reports int) time.Duration {
	if reports <= 0 {
		return 0
	}
	const enough = 10 // doublings, which exceed maxFaultGap
	return min(faultGap<<min(reports-1, enough), maxFaultGap)
}
