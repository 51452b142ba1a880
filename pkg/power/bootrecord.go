package power

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

const (
	recordVersion = 2
	// idleInterval is the time between two polls of a node in a cluster that has no UPS and no shutdown.
	idleInterval = 5 * time.Second
	// followInterval is the time between two polls while the nodes power off.
	followInterval = step.PollInterval / 4
)

// bootRecord is the part of State that a node needs to start the cluster. Each node keeps it on its disk at all times,
// because after a boot the node has no State until there is a quorum (I9).
type bootRecord struct {
	Version int
	Boot    core.BootID     // the boot that wrote the record
	Nodes   []core.NodeSpec // the nodes that may be powered on
	Fenced  []core.NodeName `json:",omitempty"` // those of Nodes that are powered on only if the quorum needs them
	Power   *core.PowerSpec `json:",omitempty"`

	OnBattery bool                          `json:",omitempty"`
	Asleep    map[core.NodeName]core.BootID `json:",omitempty"` // boots that have shut down to save the battery
	Shutdown  *shutdownRecord               `json:",omitempty"`
}

// shutdownRecord is the part of a plan.Shutdown that a node needs.
type shutdownRecord struct {
	ByOperator   bool                          `json:",omitempty"`
	Force        bool                          `json:",omitempty"`
	SwitchingOff bool                          `json:",omitempty"` // the step is off
	Off          map[core.NodeName]core.BootID `json:",omitempty"`
	Last         []core.NodeName               `json:",omitempty"`
}

// standing determines whether a start powers a node on.
type standing int

const (
	inUse   standing = iota
	fenced           // it has failed before
	retired          // an operator has shut it down after a drain or in maintenance mode, and may be working on it
)

func standingOf(state *core.State, row plan.Power, name core.NodeName) standing {
	node := state.Nodes[name]
	if node.State != core.NodeDown && node.State != core.NodeFenced {
		return inUse
	}
	roll := plan.CurrentRoll(state)
	isRolled := roll.Active() && roll.Node == name
	isSwitchedOff := row.Order != nil && row.Order.Off[name] != ""
	switch {
	case isSwitchedOff || isRolled || isAsleep(row, name):
		return inUse
	case node.Standby || (state.Maintenance.On && !ownsMaintenance(state)):
		return retired
	case node.State == core.NodeFenced:
		return fenced
	}
	return inUse
}

// recordOf returns the boot record for a State.
func recordOf(state *core.State, boot core.BootID) bootRecord {
	row := plan.CurrentPower(state)
	record := bootRecord{Version: recordVersion, Boot: boot, Power: state.Spec.Power, OnBattery: len(row.UPSes) > 0}
	for _, node := range state.Spec.Nodes {
		standing := standingOf(state, row, node.Name)
		if standing != retired {
			record.Nodes = append(record.Nodes, node)
		}
		if standing == fenced {
			record.Fenced = append(record.Fenced, node.Name)
		}
	}
	for _, a := range row.Asleep {
		if hasShutDown(a) && state.Nodes[a.Node].BootID == a.Boot {
			record.Asleep = with(record.Asleep, a.Node, a.Boot)
		}
	}
	if o := row.Order; o != nil {
		record.Shutdown = &shutdownRecord{ByOperator: o.By != "", Force: o.Force, SwitchingOff: o.Step == plan.StepOff, Last: o.Last}
		for name, off := range o.Off {
			if record.Shutdown.SwitchingOff || state.Nodes[name].BootID == off { // otherwise it is back
				record.Shutdown.Off = with(record.Shutdown.Off, name, off)
			}
		}
	}
	return record
}

// parseRecord parses a boot record of any version. Empty input yields an empty record.
func parseRecord(text []byte) (bootRecord, error) {
	var record bootRecord
	if len(text) == 0 {
		return record, nil
	}
	if err := json.Unmarshal(text, &record); err != nil {
		return bootRecord{}, fmt.Errorf("read boot record: %w", err)
	}
	switch record.Version {
	case 1:
		return fromVersion1(record), nil
	case recordVersion:
		return record, nil
	}
	return bootRecord{}, fmt.Errorf("read boot record: the record is version %d, but this keepone only supports up to %d", record.Version, recordVersion)
}

// fromVersion1 converts a record of the first version. A node wrote that version only before it powered off. It lists
// the nodes that powered off too, and contains Power only if the reason was a low battery.
func fromVersion1(record bootRecord) bootRecord {
	record.Version = recordVersion
	record.Shutdown = &shutdownRecord{ByOperator: record.Power == nil}
	for _, node := range record.Nodes {
		record.Shutdown.Off = with(record.Shutdown.Off, node.Name, core.BootID("unknown"))
	}
	return record
}

// switchesOff reports whether a node has to power off in the given boot.
func (r bootRecord) switchesOff(node core.NodeName, boot core.BootID) bool {
	return r.Shutdown != nil && r.Shutdown.SwitchingOff && r.Shutdown.Off[node] == boot
}

// shutDownBoot returns the boot of a node that is known to have shut down.
func (r bootRecord) shutDownBoot(node core.NodeName) (core.BootID, bool) {
	if boot, sleeps := r.Asleep[node]; sleeps || r.Shutdown == nil {
		return boot, sleeps
	}
	boot, isOff := r.Shutdown.Off[node]
	return boot, isOff
}

// others returns the nodes that this node can power on.
func (r bootRecord) others(self core.NodeName) []core.NodeName {
	var names []core.NodeName
	for _, node := range r.Nodes {
		if node.Name != self && node.CanBeSwitchedOn() {
			names = append(names, node.Name)
		}
	}
	return names
}

// staysUncut returns the other nodes that can only be started by cycling their outlets, and that are not known to have
// shut down. They may be running with a majority that this node can't reach.
func (r bootRecord) staysUncut(self core.NodeName) []string {
	var names []string
	for _, node := range r.Nodes {
		_, hasShutDown := r.shutDownBoot(node.Name)
		needsCut := node.HasOnlyOutlets() && node.WakeOnLAN == ""
		if node.Name != self && needsCut && !hasShutDown {
			names = append(names, string(node.Name))
		}
	}
	return names
}

// inUse returns the nodes whose batteries a start waits for.
func (r bootRecord) inUse() []core.NodeName {
	var names []core.NodeName
	for _, node := range r.Nodes {
		if !slices.Contains(r.Fenced, node.Name) {
			names = append(names, node.Name)
		}
	}
	return names
}

func (r bootRecord) pollInterval() time.Duration {
	if r.Power == nil && r.Shutdown == nil {
		return idleInterval
	}
	return step.PollInterval
}

func (s *Controller) currentRecord() bootRecord {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.record
}

func (s *Controller) setRecord(record bootRecord) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.record = record
}
