package core

import "strings"

// This file contains all that core reads from the reasons of events. Each function tests a fixed marker of
// the stored format. Other packages use pkg/operate/event, which decodes the whole format.

// IsDrill reports whether the event is a request for a drill.
func (e Event) IsDrill() bool {
	return e.Kind == EventRequest && strings.HasSuffix(e.Reason, DrillSuffix)
}

// IsNetworkProblem reports whether an EventProblem or EventResolved is about a node's connection to
// the service's network.
func (e Event) IsNetworkProblem() bool {
	return strings.HasPrefix(e.Reason, networkLost) || e.Reason == networkBack
}

// isAboutStopRequest reports whether the event is a request to stop a service, or the answer to one.
func (e Event) isAboutStopRequest() bool {
	return e.Kind == EventRequest && strings.HasPrefix(e.Reason, string(RequestStop)+" ")
}
