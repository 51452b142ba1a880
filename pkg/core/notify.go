package core

import "slices"

// NotifySpec is a target of notifications, one [[notify]] of the cluster document.
type NotifySpec struct {
	Name     string
	URL      string // sealed; its scheme selects the service
	Severity Severity
	Services []ServiceName `json:",omitempty"` // empty: events of every service
}

// Wants reports whether the target receives an event of this severity. service may be empty.
func (t NotifySpec) Wants(severity Severity, service ServiceName) bool {
	wantsService := service == "" || len(t.Services) == 0 || slices.Contains(t.Services, service)
	return wantsService && severity.AtLeast(t.Severity)
}

// TableDeliveries has a row for each target of notifications, by its name.
const TableDeliveries TableName = "deliveries"

// HeartbeatTarget is the key in TableDeliveries for the calls of heartbeat_url. No target can have
// this name.
const HeartbeatTarget = "heartbeat_url"

// listedRows returns the tables whose keys the cluster document lists, and for each key whether its
// row has a cursor. Apply creates these rows in the step that changes the document, so that a new
// target receives exactly the events from then on.
func (s *Spec) listedRows() map[TableName]map[string]bool {
	keys := map[string]bool{}
	for _, target := range s.Notify {
		keys[target.Name] = true
	}
	if s.HeartbeatURL != "" {
		keys[HeartbeatTarget] = false
	}
	return map[TableName]map[string]bool{TableDeliveries: keys}
}
