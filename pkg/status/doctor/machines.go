package doctor

import (
	"context"
	"log/slog"
	"maps"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
)

// MethodMachine of the node protocol returns the Machine that a member runs on.
const MethodMachine = "machine"

// machineFile has the system UUID of the firmware (SMBIOS 3.2 §7.2.1). It does not exist in a
// container, or if the firmware has no UUID.
const machineFile = "/sys/class/dmi/id/product_uuid"

const machineTimeout = time.Second

// Machine identifies the hardware of a member.
type Machine struct {
	UUID string    // empty: unknown
	Wall time.Time `json:",omitzero"` // its clock now
}

// LocalMachine returns the Machine of this node.
func LocalMachine() Machine {
	text, _ := os.ReadFile(machineFile)
	return Machine{UUID: strings.TrimSpace(string(text)), Wall: time.Now()}
}

// Call calls a method of another member, or of this node itself.
type Call func(ctx context.Context, member core.NodeName, method string, in, out any) error

// Machines implements fence.Nodes: it tells which machine a BMC should belong to.
type Machines struct {
	self  core.NodeName
	heard func(core.NodeName) boottime.Time
	call  Call
	log   *slog.Logger

	mu    sync.Mutex
	uuids map[core.NodeName]string
}

// NewMachines returns Machines that ask the members by call. heard returns when a node's last
// heartbeat arrived, zero if none did.
func NewMachines(self core.NodeName, heard func(core.NodeName) boottime.Time, call Call, log *slog.Logger) *Machines {
	return &Machines{self: self, heard: heard, call: call, log: log, uuids: map[core.NodeName]string{}}
}

// Heard implements fence.Nodes.
func (m *Machines) Heard(name core.NodeName) boottime.Time { return m.heard(name) }

// Machines implements fence.Nodes.
func (m *Machines) Machines(ctx context.Context, node core.NodeName) map[core.NodeName]string {
	ctx, cancel := clock.WithTimeout(ctx, machineTimeout)
	defer cancel()
	for _, name := range []core.NodeName{m.self, node} {
		var machine Machine
		if err := m.call(ctx, name, MethodMachine, struct{}{}, &machine); err != nil {
			m.log.Debug("query the system UUID", "node", string(name), "err", err)
			continue
		}
		m.mu.Lock()
		m.uuids[name] = machine.UUID
		m.mu.Unlock()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.uuids)
}
