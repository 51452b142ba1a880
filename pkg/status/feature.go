package status

import (
	"maps"
	"reflect"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Feature is what one feature adds to a status, on the command line, on the web page and in the metrics.
// cmd/features lists them. Each field may be empty.
type Feature struct {
	// Fields and ServiceFields are the JSON members that Describe may set in Status.Extra and Service.Extra.
	Fields, ServiceFields []Member
	WhatIfFields          []Member // the JSON members that `keepone what-if` may set in WhatIf.Extra
	Describe              func(api.Snapshot, *Status)
	// Excludes returns the nodes on which no service would start, each with the reason.
	Excludes func(api.Snapshot) map[core.NodeName]string
	Problems func(api.Snapshot, Status, *Problems)
	// Tolerance adds what else would not survive the loss of a machine, or is not known to.
	Tolerance func(api.Snapshot, Status, *Tolerance)
	// Headline returns what the feature would say first in the Summary.
	Headline func(Status) Headline
	// PrintService writes lines below the table of services, and Print a section after the nodes.
	PrintService func(*terminal.Printer, Service)
	Print        func(*terminal.Printer, Status)
	Metrics      []Metric
}

// Member is an api.Field of any type.
type Member interface {
	Member() (name string, of reflect.Type)
}

// Metric is a gauge for Prometheus. Its name and its labels are a public interface.
type Metric struct {
	Name    string // without "keepone_"
	Help    string
	Labels  []string
	Collect func(api.Snapshot, Status, Gauge)
}

// Gauge records one value of a Metric.
type Gauge func(value float64, labels ...string)

// Number returns the gauge value of a boolean: 1 or 0.
func Number(fact bool) float64 {
	if fact {
		return 1
	}
	return 0
}

// ExcludedNodes returns the nodes on which a feature would start no service, each with the reason.
func ExcludedNodes(snapshot api.Snapshot, features []Feature) map[core.NodeName]string {
	all := map[core.NodeName]string{}
	for _, f := range features {
		if f.Excludes != nil {
			maps.Copy(all, f.Excludes(snapshot))
		}
	}
	return all
}

// The same types without their methods.
type (
	plainStatus  Status
	plainService Service
)

// MarshalJSON implements json.Marshaler.
func (s Status) MarshalJSON() ([]byte, error) { return s.Extra.Encode(plainStatus(s)) }

// MarshalJSON implements json.Marshaler.
func (s Service) MarshalJSON() ([]byte, error) { return s.Extra.Encode(plainService(s)) }
