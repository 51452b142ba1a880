package api

import (
	"net/netip"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// Own is what a node reports about itself for a status. No decision depends on it.
type Own struct {
	Links       []netip.Addr                     `json:",omitempty"` // of its node file, in order
	ClockSynced *bool                            `json:",omitempty"` // NTP synchronises its clock; nil: unknown
	Ended       map[core.ServiceName]LeaseEnding `json:",omitempty"` // newest run of each service that was stopped because its lease expired
	Certificate Validity                         `json:",omitzero"`
	// Booting lists the services whose container runs here, and that have not responded since its start.
	Booting []core.ServiceName `json:",omitempty"`
	// BMCFailing contains, for each BMC that the node can't use, how long ago the first test failed.
	BMCFailing map[core.NodeName]time.Duration `json:",omitempty"`
	// BMCLoginRefused lists the machines whose BMC has refused the user or the password.
	BMCLoginRefused []core.NodeName `json:",omitempty"`
	// ChangedCertificates lists the fence devices that do not show their pinned certificate.
	ChangedCertificates []ChangedCertificate `json:",omitempty"`
	// MissingImages lists the services whose RBD image does not exist.
	MissingImages []core.ServiceName `json:",omitempty"`
	// Runs contains the state of each service that this node has run.
	Runs map[core.ServiceName]core.RunState `json:",omitempty"`
	// Paused lists the services that its guard has paused. The collector of a status takes them from its heartbeats.
	Paused []core.ServiceName `json:",omitempty"`
	// ShuttingDown means that the machine is shutting down, and its services are stopping or have stopped.
	ShuttingDown bool `json:",omitempty"`
	// Ceph is reported by each node that runs a service on Ceph.
	Ceph  *CephOutlook `json:",omitempty"`
	Extra Extra        `json:"-"`
}

// CephOutlook is how Ceph would survive the loss of each machine, in its state at some time.
type CephOutlook struct {
	// Recoveries contains the machines that have monitors or OSDs.
	Recoveries map[core.NodeName]ceph.Recovery `json:",omitempty"`
	Problem    string                          `json:",omitempty"` // why the query failed
	At         core.Time                       // when the query began
	Expires    core.Time
}

// IsCurrent reports whether the outlook has neither expired, nor missed the loss or return of a node with Ceph on it.
func (o *CephOutlook) IsCurrent(s *core.State, now core.Time) bool {
	if o == nil || now > o.Expires {
		return false
	}
	for name := range o.Recoveries {
		if s.Nodes[name].Since > o.At {
			return false
		}
	}
	return true
}

// Validity says when certificates expire, by the wall clock. A zero time means unknown.
type Validity struct {
	Node time.Time `json:",omitzero"` // certificate of the node
	CA   time.Time `json:",omitzero"` // certificate of the cluster's CA
}

// LeaseEnding is a run that the node's guard stopped or paused because its lease had expired.
type LeaseEnding struct {
	Epoch core.Epoch
	Ago   time.Duration
	// PausedFor is the length of the pause if the run has continued, and otherwise 0.
	PausedFor time.Duration `json:",omitempty"`
}

// Guarded is the state of one service as the node's guard knows it.
type Guarded struct {
	Epoch   core.Epoch
	Attempt int
	Stopped bool          // no process of it runs
	Paused  bool          `json:",omitempty"`
	Lease   time.Duration // time until the lease expires; negative once it has expired
}
