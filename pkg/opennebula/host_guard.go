package opennebula

import "github.com/keepone-ha/keepone/pkg/core"

// MethodHostGuard returns the configuration for the guard of a host, and records whether the host has one:
// HostGuardRequest → HostGuard.
const MethodHostGuard = "host-guard"

// HostGuardRequest names a host that runs keepone-guard alone.
type HostGuardRequest struct {
	Names  []string // by which the host is known; the first one that is a [[host]] counts
	Action HostGuardAction
}

// HostGuardAction is a step of `keepone host add` or `keepone host remove`.
type HostGuardAction string

// The steps.
const (
	GuardConf   HostGuardAction = "conf"   // only return the configuration
	GuardAdd    HostGuardAction = "add"    // wait for its heartbeats, then rely on them
	GuardRemove HostGuardAction = "remove" // do not expect heartbeats any more
)

// HostGuard is the response.
type HostGuard struct {
	Name core.NodeName
	Conf string // the guard's configuration file, which contains the host's key
}
