// Package cephrotate replaces keepone's Ceph user on all nodes. docs/dev/decisions/0044-ceph-key-rotation.md has the design.
//
// The command (command.go) works with Ceph's admin key, and requests each change of phase from its node's keeponed
// (server.go). Every node follows the committed phase by itself (node.go).
package cephrotate

import (
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Phase is the progress of a rotation. The values are stored.
type Phase string

// The phases. A rotation goes through preparing, switched and retiring, or through preparing and cancelling.
const (
	phaseNone       Phase = ""           // no rotation is in progress
	phasePreparing  Phase = "preparing"  // the new user has a name, and no node uses it
	phaseCancelling Phase = "cancelling" // no node will use the new user, so it may be deleted
	phaseSwitched   Phase = "switched"   // nodes use the new user, and mapped volumes may use the old one
	phaseRetiring   Phase = "retiring"   // a node that still has the old user switches before it maps a volume
)

// Rotation is the state of the newest rotation, with the result of all earlier ones. User names have no "client.".
type Rotation struct {
	Phase Phase  `json:",omitempty"`
	From  string // the old user
	To    string // the new user, whose name also identifies the rotation
	// FromKeyring is the old user's keyring on the node on which the rotation began.
	FromKeyring string

	// A node that has one of the Former users switches to Current. Other users are an operator's choice, and are kept.
	Current string   `json:",omitempty"`
	Former  []string `json:",omitempty"`
}

// maxFormer limits the size of the row. A node that has missed more rotations needs its keyring from an operator.
const maxFormer = 100

// replaces reports whether a node must stop using a user.
func (r Rotation) replaces(user string) bool { return slices.Contains(r.Former, user) }

// switched returns the rotation in the phase in which all nodes use the new user.
func (r Rotation) switched() Rotation {
	r.Phase = phaseSwitched
	r.Current = r.To
	r.Former = append(slices.Clone(r.Former), r.From)
	r.Former = r.Former[max(0, len(r.Former)-maxFormer):]
	return r
}

const rowKey = "newest"

var (
	rotations = table.Table[Rotation]{Name: "ceph-key-rotation"}
	// sealedKeys contains the key of each user that a node may have to switch to.
	sealedKeys = table.Table[string]{Name: "ceph-keys", Secret: true}
)

// load returns the committed rotation. It is the zero value if there has never been one.
func load(state *core.State) Rotation {
	row, _ := rotations.Get(state, rowKey)
	return row.Value
}

// version returns a number that rises with each change of the rotation.
func version(state *core.State) uint64 { return state.Rows(rotations.Name)[rowKey].Version }

const userPrefix = "keepone"

// newUserName returns the name of a new user. The random part keeps clusters apart that share one Ceph.
func newUserName(now time.Time, random string) string {
	return userPrefix + "-" + now.UTC().Format("20060102") + "-" + strings.ToLower(random[:6])
}

// isOwnUser reports whether a user is named after keepone. Any other user, such as admin or libvirt, is never deleted.
func isOwnUser(name string) bool { return strings.HasPrefix(name, userPrefix) }

// cephServices returns the services whose volume is in Ceph.
func cephServices(spec *core.Spec) []core.ServiceSpec {
	isOnLUN := func(svc core.ServiceSpec) bool { return svc.Volume.LUN != "" }
	return slices.DeleteFunc(slices.Clone(spec.Services), isOnLUN)
}
