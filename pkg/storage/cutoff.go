package storage

import (
	"net/netip"

	"github.com/keepone-ha/keepone/pkg/core"
)

// CutOff orders the storage proof (I6): write the epoch into the image; blocklist the committed
// addresses and the owners from the old holder's addresses, and break their locks, until none is
// left; wait until the OSDs know the blocklist; check again.
type CutOff struct {
	Volume    core.VolumeSpec
	Epoch     core.Epoch // written into the image: the lowest epoch for the next grant
	Addresses []string
	From      []netip.Addr
}

// CutOffDid is the result of CutOff.
type CutOffDid struct {
	Blocklisted []string // addresses that are on the blocklist now
	Broken      []string // owners whose lock was broken
	OSDMapEpoch uint64   // the osdmap epoch that includes the blocklist
	Watchers    []string // remaining watchers of the old holder; the proof needs none
	// Of a LUN: the keys that were removed, and the one that has the reservation now.
	Preempted []string `json:",omitempty"`
	Reserved  string   `json:",omitempty"`
}
