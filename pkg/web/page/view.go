package page

import (
	"cmp"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/notify"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/report"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/web"
)

// View is what the page shows.
type View struct {
	Node    string // the node that serves the page
	Status  status.Status
	History report.History  // oldest first
	WhatIf  []report.WhatIf // one for each node, if a leader responds
	// Drills contains the services for which a failover drill would not be refused.
	Drills  map[string]bool
	Pages   map[core.NodeName]string // address of each node's page
	User    User
	Now     time.Time
	Notice  string // result of the last action
	Refused bool   // Notice is a refusal

	Incidents notify.IncidentList
	Roll      *plan.RollDetails // nil unless a roll is in progress
	PowerSpec *PowerSpec        // nil if no UPS is configured
	FrontEnds map[string]bool   // the services that run OpenNebula
	// OpenNebulaURL is the address of OpenNebula's own web interface. Empty: FireEdge at the address of each front-end.
	OpenNebulaURL string

	Cloud       Cloud
	Ceph        *CephHealth // nil if the cluster does not use Ceph
	CephDaemons map[string]CephDaemons
	Volumes     []Volume
	Query       Query

	state *core.State // for the selected VM; may be nil
	at    core.Time
	vms   *vmIndex // see index
}

// Cloud is what is known about the VMs of all front-ends.
type Cloud struct {
	Readings []Reading
	// Problem is why the newest request has failed as a whole, or empty.
	Problem string
	// IsExpected is true if keepone can log in to a front-end. A snapshot has no passwords, so a setup or a reading tells that.
	IsExpected bool
}

// Reading is the newest successful reading of one front-end.
type Reading struct {
	Service string
	Report  opennebula.ProtectionReport
	At      time.Time // zero if there has been none
	// Problem is why the report may be out of date, or empty.
	Problem string
}

// CephHealth is the newest response of Ceph.
type CephHealth struct {
	At      time.Time // zero until the first request has finished
	Status  string    // such as "HEALTH_OK"
	Checks  []string
	Problem string // why there is no response
}

// CephDaemons counts Ceph's daemons on one machine.
type CephDaemons struct{ Monitors, OSDs int }

// Volume contains the snapshots and backups of one service, each the oldest first.
type Volume struct {
	Service string
	At      time.Time // when they were listed

	HasSnapshots     bool // its kind of storage supports them
	Snapshots        []volume.Snapshot
	SnapshotsProblem string

	HasDestination bool // the cluster document names one
	Backups        []volume.Backup
	BackupsProblem string
}

// PowerSpec is the part of the cluster document about UPSes, without their logins.
type PowerSpec struct {
	Marks []plan.Mark
	Feeds map[string][]string // the nodes of each UPS. An empty list means all
}

// NewView returns the parts of a view that follow from keeponed's snapshot.
func NewView(node core.NodeName, snapshot api.Snapshot, features []status.Feature) View {
	state := &snapshot.State
	v := View{
		Node:      string(node),
		Status:    status.NewStatus(snapshot, features),
		History:   report.NewHistory(state.History, "", 0),
		Pages:     web.Pages(state),
		FrontEnds: map[string]bool{},
		state:     state,
		at:        snapshot.Facts.Now,
	}
	v.Incidents = notify.NewIncidentList(snapshot, v.Status, "", 0)
	if roll := plan.CurrentRoll(state); roll.Active() {
		v.Roll = plan.NewRollReport(roll).Roll
	}
	for _, service := range state.Spec.Services {
		v.FrontEnds[string(service.Name)] = service.IsFrontEnd()
	}
	if spec := state.Spec.Power; spec != nil {
		v.PowerSpec = &PowerSpec{Marks: plan.Marks(spec), Feeds: map[string][]string{}}
		for _, ups := range spec.UPSes {
			var nodes []string
			for _, name := range ups.Nodes {
				nodes = append(nodes, string(name))
			}
			v.PowerSpec.Feeds[plan.UPSName(ups)] = nodes
		}
	}
	v.SetCloud(Cloud{}, snapshot)
	return v
}

// SetCephLayout records which machines run Ceph's daemons.
func (v *View) SetCephLayout(layout ceph.Layout, spec core.Spec) {
	v.CephDaemons = map[string]CephDaemons{}
	for _, machine := range spec.Machines() {
		monitors, osds := layout.CountOn(machine)
		v.CephDaemons[string(machine.Name)] = CephDaemons{monitors, osds}
	}
}

// SetCloud records the readings of the front-ends, each VM with its present state. It marks the readings that the snapshot has
// made obsolete.
func (v *View) SetCloud(cloud Cloud, snapshot api.Snapshot) {
	state := &snapshot.State
	v.Cloud = Cloud{Problem: cloud.Problem}
	for _, name := range state.ServiceNames() {
		_, isSetUp := opennebula.Setups.Get(state, string(name))
		v.Cloud.IsExpected = v.Cloud.IsExpected || isSetUp
	}
	for _, reading := range cloud.Readings {
		name := core.ServiceName(reading.Service)
		if state.Services[name].Epoch == 0 { // it was removed, or has never run
			continue
		}
		v.Cloud.IsExpected = true
		reading.Report.Summary.Service = reading.Service
		reading.Problem = cmp.Or(reading.Problem, cloud.Problem)
		if why := reading.Report.Reading().WhyOutdated(snapshot); why != "" && !reading.At.IsZero() {
			reading.Problem = why
		}
		reading.Report = opennebula.UpdateVMs([]opennebula.ProtectionReport{reading.Report}, snapshot, &v.Status)[0]
		v.Cloud.Readings = append(v.Cloud.Readings, reading)
	}
}
