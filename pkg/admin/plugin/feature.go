// Package plugin is the interface through which a feature plugs into keeponed. A feature has a function
// Register(*Daemon), which cmd/keeponed/app/features.go lists. That function takes what it needs from the Daemon,
// and adds the feature's requests, work for holders, loops and checks. What a feature adds to a status is a
// status.Feature, because the command line and the web page need that too.
package plugin

import (
	"context"
	"io"
	"log/slog"
	"net/netip"

	"github.com/keepone-ha/keepone/pkg/admin/poweron"
	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/agent"
	"github.com/keepone-ha/keepone/pkg/node/container"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/doctor"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// Daemon is keeponed before it listens. A feature may call its functions only from requests and loops.
type Daemon struct {
	Node
	Cluster
	Offers
}

// Node is the machine on which the daemon runs.
type Node struct {
	File     config.NodeFile
	BootID   core.BootID
	Keys     *pki.Identity
	Programs string // directory with keepone's other programs
	Log      *slog.Logger
	Stderr   io.Writer // for other programs

	Helpers    helper.Helpers
	Ceph       storage.Ceph // for helpers; it follows CephUser
	CephUser   *storage.CephUser
	Containers *container.Containers
	Services   Services
}

// Services are the services on this node.
type Services interface {
	// Probe runs each probe of the service once, and returns the first failure.
	Probe(context.Context, core.ServiceSpec) error
	// ProbeClone does the same in the container of a clone.
	ProbeClone(ctx context.Context, service core.ServiceSpec, exec container.Exec, initPID int) error
	// Failed returns why a service has failed, according to its probes and their limits. probed is false if it has
	// not been probed yet.
	Failed(core.ServiceName) (reason string, probed bool)
	// Wake makes the agent check a service immediately.
	Wake(core.ServiceName)
	// GuardAnswers returns an error if keepone-guard does not respond.
	GuardAnswers(context.Context) error
}

// Cluster is the daemon as a member.
type Cluster struct {
	Requests *requests.Server // provides State, and registers a feature's methods and work
	Local    *rpc.Local       // for methods that must not wait until State is current
	Peers    *rpc.Node        // for methods of the node protocol
	Power    *poweron.Switch
	Views    []status.Feature // of all features

	Leads        func() bool                // this node is the leader, and has everything that earlier leaders committed
	View         func(core.State) core.View // what this node sees of the others
	VerifyQuorum func(context.Context) error
	Survey       func(context.Context) (api.Ceph, error) // queries Ceph's layout
	AskCeph      func(context.Context, helper.Request) (helper.Response, error)
	TimeBMCs     func(context.Context) []doctor.BMCTimes
	DecideNow    func() // wakes the leader's loop
	ReportNow    func() // sends this node's report to the leader
}

// Offers is what the features have added.
type Offers struct {
	// Loops run from the start of the daemon until their context is cancelled. See WhenCurrent.
	Loops []func(context.Context)
	// Own adds members to what this node reports about itself. It is called every few seconds, and must not block.
	Own []func(*api.Own)
	// Checks lists functions that return additional lines for `keepone doctor`. Each needs its own timeout.
	Checks []func(context.Context) []api.Check
	// Refresh lists functions that renew the feature's part of the facts for `keepone doctor`. Each needs its own timeout.
	Refresh []func(context.Context, *api.Facts)
	// BeforeStart lists functions that may change the plan of an activation. A failover waits for them.
	BeforeStart []func(*helper.Plan)
	// PlannedWork lists functions that report whether a feature has taken machines out of use on purpose.
	PlannedWork []func(*core.State) bool
	// OnBattery returns the names of the UPSes that run on their batteries.
	OnBattery func(*core.State) []string
	// Inspector is set by the feature that knows the software in the containers.
	Inspector Inspector
	Manager   Manager
	// CephAddresses returns the addresses from which a machine reaches Ceph, as far as they are known.
	CephAddresses func(*core.State, core.NodeName) []netip.Addr
	// DataInCeph returns the data for whose sake a power-off is withheld. nil means that of every pool.
	DataInCeph func(*core.State) *storage.Data
	// ProofsInUse returns the machines that must not be powered on yet, because their VMs still have to start elsewhere.
	ProofsInUse func(*core.State) []core.NodeName
	// Impact returns whether the VMs of a silent machine work, and whether Ceph needs the machine.
	Impact func(context.Context, core.State, core.NodeName) core.Impact
}

// WhenCurrent adds loops that start once State contains everything that was committed before this daemon started,
// and the cluster is not too old for this version.
func (d *Daemon) WhenCurrent(loops ...func(context.Context)) {
	for _, loop := range loops {
		d.Loops = append(d.Loops, func(ctx context.Context) {
			if d.awaitUsableState(ctx) == nil {
				loop(ctx)
			}
		})
	}
}

// awaitUsableState returns an error only if ctx is cancelled.
func (d *Daemon) awaitUsableState(ctx context.Context) error {
	if _, err := clock.Wait(ctx, clock.Ever, d.Requests.Current); err != nil {
		return err
	}
	for {
		state, changed := d.Requests.Cluster.Watch()
		if !state.IsTooOld() {
			return nil
		}
		if _, err := clock.Wait(ctx, clock.Ever, changed); err != nil {
			return err
		}
	}
}

// Inspector finds faults in a service's software that its probes do not show. A new fault fails an upgrade, a
// rehearsal or a restore drill.
type Inspector interface {
	// Faults returns a sentence for each fault in a container on this node.
	Faults(context.Context, container.Exec) ([]string, error)
	// FaultsOf returns the faults that the holder of a service reports. known is false if there is no response.
	FaultsOf(context.Context, requests.Caller, core.ServiceName) (faults []string, known bool)
	// Broken returns why a change has failed if after contains a fault that before does not, and otherwise "".
	Broken(before, after []string) string
}

// Manager is what the daemon needs from another cluster manager. Exactly one feature sets all of its fields. Each
// function must check itself whether that manager currently runs the services.
type Manager struct {
	Claims Claims
	// Adopt is called once State is current, before the agent starts or stops anything.
	Adopt func()
	// Member reports whether the manager sees the node, and Quorate whether it has a quorum; nil: unknown.
	Member  func(core.NodeName) bool
	Quorate func() *bool
	Reading ManagerReading
	// Lead runs in the background during each term in which this node is the leader.
	Lead func(context.Context)
	// Judge returns the leader's response to the report of a member. Report sends the report of this node with
	// send, and reads that response.
	Judge  func(member core.NodeName) any
	Report func(send func(answer any) error) error
	// AddFacts adds the manager's state to the facts of this node. CorrectFacts is called with the leader's.
	AddFacts, CorrectFacts func(*api.Facts, core.Spec)
}

// ManagerReading is the manager's state for planned work. It is current only on the leader.
type ManagerReading interface {
	// KeepsQuorumWithout reports whether the manager is known to have a quorum without some nodes.
	KeepsQuorumWithout([]core.NodeName) bool
	// IsDisabled reports whether an operator has stopped a service in the manager.
	IsDisabled(core.ServiceName) bool
}

// Claims tracks the services that the manager is starting on this node.
type Claims interface {
	agent.Claims
	All() map[core.ServiceName]core.Stage
}
