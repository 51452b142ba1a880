// Package decide turns the list of the VMs that should run into commands and reasons. It does no I/O, and reads no clock. The
// restart, its forecast and the check whether a fence would help all call Next, so they can't disagree.
//
//	decide.go        Next, and the list
//	inventory.go     what is known about OpenNebula and its hosts
//	record.go        what is remembered about a VM between passes
//	states.go        the table of the states of a wanted VM
//	steps.go         the steps on a host that is off, and on one that is up
//	retry.go         the steps after a start has failed
//	stopped.go       the steps after a shutdown of the cluster
//	crashed.go       the steps after a crash
//	storagefence.go  for which VMs a host that is cut off from Ceph counts as off
//	writes.go        whether a host that is up may still write for a VM
//	limit.go         limits the restarts of one VM
//	suspects.go      finds and holds the VMs that may have caused a failure
//	requests.go      the steps for `keepone vm start`
//	rank.go          which VM comes first
//	order.go         makes VMs wait for those with a higher priority
//	place.go         chooses the hosts
//	objections.go    why a host can't take a VM
//	report.go        spreads the reports to OpenNebula over several passes
//	hit.go           which VMs the loss of a host has hit
//	assume.go        the same decisions for a loss that has not happened
package decide

import (
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// Cause is why a VM should run. The values are bits, so that a row of a table can apply to several.
type Cause int

// The causes.
const (
	HostLost  Cause = 1 << iota // it has stopped with its host
	ShutDown                    // keepone has shut it down because of an outage
	Crashed                     // its process has died on a host that stayed up
	Requested                   // it is off, and only `keepone vm start` wants it to run

	anyCause = HostLost | ShutDown | Crashed | Requested
)

// Wanted is a VM that should run.
type Wanted struct {
	VM    int
	Cause Cause
	Since core.Time // when it went down. VMs with about the same time belong to one loss
	From  string    // the host on which it went down, or empty if its cause does not say
	// Request is the operator's request to start it, or nil. It may come with any cause.
	Request *opennebula.StartRequest
	// IsKnownOff means that an earlier pass has found that its user does not want it to run.
	IsKnownOff bool
	Crash      opennebula.Crash // with the cause Crashed
}

// Plan contains the decision about each VM.
type Plan map[int]Decision

func (p Plan) Has(matches func(Decision) bool) bool {
	for _, d := range p {
		if matches(d) {
			return true
		}
	}
	return false
}

// Next returns the next command for each wanted VM, or what it waits for, and the start order after these commands. It changes
// none of its arguments. The inventory has the details of each wanted VM, and a VM without a record counts as just found.
func Next(s *Inventory, vms []Wanted, known Records) (Plan, StartOrder) {
	p := make(Plan, len(vms))
	for _, w := range vms {
		p[w.VM] = s.caseOf(w, known.of(w.VM, s.Now)).decide()
	}
	order := s.holdBack(p, vms, known)
	s.Place(p, known, s.StartsPerHost)
	keepStartFailures(p, known)
	s.deferReports(p)
	return p, order
}

// vmCase is a wanted VM with everything that is known about it.
type vmCase struct {
	*Inventory
	Wanted
	details oned.Details
	state   vmstate.State
	record  Record
	own     *Host // on which OpenNebula lists it
}

func (s *Inventory) caseOf(w Wanted, record Record) vmCase {
	d := s.Details[w.VM]
	return vmCase{Inventory: s, Wanted: w, details: d, state: vmstate.Of(d), record: record, own: s.HostFor(w.VM, d.Last().HostID)}
}
