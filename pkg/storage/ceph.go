package storage

import (
	"net/netip"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Health queries whether Ceph has all its monitors, OSDs and copies, and which OSDs are on the given nodes.
type Health struct {
	Nodes []core.NodeSpec // without their BMCs
}

// NoOut sets or removes the flag with which an OSD keeps its data while it is down.
type NoOut struct {
	OSDs []string
	Set  bool
}

// Costs queries what Ceph would lose with a machine's monitors and OSDs.
type Costs struct {
	At []netip.Addr // the machine's addresses
	// Names are the machine's host names if its addresses are not known. Ceph knows the hosts of its
	// daemons.
	Names []string `json:",omitempty"`
	// IncludeDown also counts OSDs that are down already, if Ceph lacks data meanwhile. They may be about to return.
	IncludeDown bool `json:",omitempty"`
	// Only limits the question about the OSDs to some data. nil means that every pool counts.
	Only *Data `json:",omitempty"`
}

// Data names what keepone and its front-ends keep in Ceph.
type Data struct {
	Pools   []string          // of the datastores
	Volumes []core.VolumeSpec // only Ceph knows the pools of their data and their parents
}

// Cost is the result of Costs.
type Cost struct {
	Reason string // empty if Ceph would keep working
}

// OSDs queries which OSDs at a machine's addresses Ceph considers up.
type OSDs struct {
	At []netip.Addr // the machine's addresses
	// MarkDown marks them down and dead, so that Ceph does not wait for them. It must be proven that
	// the machine is off.
	MarkDown bool
	// Clients are added to the blocklist together with MarkDown, if an OSD was up.
	Clients []string `json:",omitempty"`
	// MarkSilentDown marks them down, but not dead, unless one of them responds. The result has only those that were marked.
	MarkSilentDown bool `json:",omitempty"`
	// Silent are endpoints that have just failed to respond. MarkSilentDown does not check them again.
	Silent []netip.AddrPort `json:",omitempty"`
}

// Up is the result of OSDs.
type Up struct {
	OSDs      []string         // those that were up
	Endpoints []netip.AddrPort `json:",omitempty"` // at which they listen
}

// Survey queries where Ceph's daemons and the volumes' data are, and the key's permissions.
type Survey struct {
	Volumes []core.VolumeSpec
	// SkipTrials leaves out the commands that test the key, because each one appears in Ceph's audit log.
	SkipTrials bool `json:",omitempty"`
}
