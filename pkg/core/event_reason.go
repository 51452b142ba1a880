package core

import "strings"

// This file contains all that core reads from events. For an event without facts, each function tests a fixed marker in
// the reason. Other packages use pkg/history.

// IsDrill reports whether the event is a request for a drill.
func (e Event) IsDrill() bool {
	if e.Facts != nil {
		return e.Facts.What == WhatRequestMade && strings.HasSuffix(e.Facts.By, DrillSuffix)
	}
	return e.Kind == EventRequest && strings.HasSuffix(e.Reason, DrillSuffix)
}

// IsNetworkProblem reports whether an EventProblem or EventResolved is about a node's connection to
// the service's network.
func (e Event) IsNetworkProblem() bool {
	if e.Facts != nil {
		return e.Facts.What == WhatNetworkLost || e.Facts.What == WhatNetworkRestored
	}
	return strings.HasPrefix(e.Reason, networkLost) || e.Reason == networkBack
}

// isAboutStopRequest reports whether the event is a request to stop a service, or the answer to one.
func (e Event) isAboutStopRequest() bool {
	if e.Facts != nil {
		return e.Kind == EventRequest && e.Facts.RequestKind == RequestStop
	}
	return e.Kind == EventRequest && strings.HasPrefix(e.Reason, string(RequestStop)+" ")
}
