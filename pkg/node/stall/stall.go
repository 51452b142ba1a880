// Package stall decides when a volume that does not respond is a failure of its service.
//
// A service whose volume stalls is usually healthy, and continues when the storage returns. A stop would break its
// running operations, and the next start would wait for the same storage. Stopping helps only if the cause is on the
// holder. The agent and Pacemaker's monitor both follow this rule.
package stall

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

const (
	// AloneTimeout is how long the holder alone may lack the storage. The nodes check their storage at different times,
	// so the holder may be the first to notice a stall of Ceph, or the last to notice its end.
	AloneTimeout = 20 * time.Second
	// UnexplainedTimeout is how long a volume may stall although the holder's check of the storage passes. Usually a
	// placement group is slow to peer. But the volume's own client may hang too, and a restart replaces that.
	UnexplainedTimeout = 5 * time.Minute
)

// scope says which nodes a stall affects.
type scope int

const (
	none scope = iota
	// everywhere means that no node could run the service.
	everywhere
	// holderAlone means that the holder can't use the storage, and that another node could run the service.
	holderAlone
	// unexplained means that the holder's check of the storage passes, or that no leader responds.
	unexplained
)

// Stall is one stall of a service's volume on its holder. The zero value is a stall that has just begun.
type Stall struct {
	scope scope
	since time.Time // the scope has not changed since then
}

// IsFailure records that the volume still does not respond. It reports whether the service should be stopped for that.
// view is the leader's, or empty if no leader responds.
func (s *Stall) IsFailure(state core.State, view core.View, service core.ServiceName, now time.Time) bool {
	if current := scopeOf(state, view, service); current != s.scope {
		s.scope = current
		s.since = now
	}
	switch s.scope {
	case holderAlone:
		return now.Sub(s.since) >= AloneTimeout
	case unexplained:
		return now.Sub(s.since) >= UnexplainedTimeout
	case everywhere, none:
	}
	return false // I10: no node would be better. The storage's own timeout turns the stall into an error
}

func scopeOf(state core.State, view core.View, service core.ServiceName) scope {
	grant := state.Services[service].Grant
	if grant == nil {
		return unexplained
	}
	report := view.Nodes[grant.Node].Report
	if report == nil || report.Ready[service].Reason == "" {
		return unexplained
	}
	if others, _ := core.Candidates(state, view, state.Now, service, grant.Node); len(others) > 0 {
		return holderAlone
	}
	return everywhere
}
