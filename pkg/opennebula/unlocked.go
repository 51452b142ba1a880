package opennebula

import (
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
)

// UnlockedVMs contains a row for each front-end in which keepone has unlocked a VM for a command, and has not locked it
// again yet. The next holder of the front-end restores these locks.
var UnlockedVMs = table.Table[map[int]RemovedLock]{Name: "unlocked-vms"}

// RemovedLock is the lock that a VM had.
type RemovedLock struct {
	Level int       // see oned.Lock
	At    core.Time // when keepone was about to remove it
}
