package worker

import (
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/ceph"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Request is one line to `keeponed helper blocklist`, which keeps a control connection to Ceph.
// Exactly one of the pointers is set.
type Request struct {
	ID      uint64
	Limit   time.Duration // timeout of the helper
	Inspect *Inspect      `json:",omitempty"`
	Check   *Check        `json:",omitempty"`
	CutOff  *CutOff       `json:",omitempty"`
	Costs   *Costs        `json:",omitempty"`
	OSDs    *OSDs         `json:",omitempty"`
	Survey  *Survey       `json:",omitempty"`
	Health  *Health       `json:",omitempty"`
	NoOut   *NoOut        `json:",omitempty"`
}

// Response is the answer to the Request with the same ID.
type Response struct {
	ID      uint64
	Failure *Failure     `json:",omitempty"`
	Image   *Image       `json:",omitempty"`
	Checked *Checked     `json:",omitempty"`
	CutOff  *CutOffDid   `json:",omitempty"`
	Cost    *Cost        `json:",omitempty"`
	Up      *Up          `json:",omitempty"`
	Survey  *ceph.Survey `json:",omitempty"`
	Health  *ceph.Health `json:",omitempty"`
}

// Health asks whether Ceph is whole, and which OSDs are on some nodes.
type Health struct {
	Nodes []core.NodeSpec // without their BMCs
}

// NoOut sets or removes the flag with which an OSD keeps its data while it is down.
type NoOut struct {
	OSDs []string
	Set  bool
}

// Inspect opens an image read-only and reports its state.
type Inspect struct {
	Volume core.VolumeSpec
}

// Image is the result of Inspect.
type Image struct {
	Size     uint64
	Features []string
	Epoch    core.Epoch // in the image's metadata; 0: never written
	Owners   []string   // IP:0/NONCE of the owners of the exclusive lock
	Watchers []string   // IP:0/NONCE of watchers other than this connection
	By       string     // IP:0/NONCE of this client: this node as Ceph sees it
	// Making is when a volume job started to create the image; empty: it is complete, or was
	// created by hand.
	Making string `json:",omitempty"`
	// Adoption identifies the adoption that fills an incomplete image, once it has a file system.
	Adoption string `json:",omitempty"`
	// Rollback is the text of an order to roll the image back; empty: there is none.
	Rollback string `json:",omitempty"`
	// Snapshots is how many snapshots the image has, with those of other programs.
	Snapshots int `json:",omitempty"`
	// Copy: rbd-mirror writes to the image, or an operator demoted it. Ceph refuses all other
	// writes.
	Copy bool `json:",omitempty"`
	// Problem is why no node can start from a LUN.
	Problem string `json:",omitempty"`
}

// CopyReason says why an image that is a copy can't be used, and what to do.
func CopyReason(name string) string {
	return fmt.Sprintf("image %s is a mirror's copy, which takes no writes: once no other cluster uses the image, "+
		"`rbd mirror image promote %[1]s`", name)
}

// Check tests what a start needs, on a new connection: rights to the image's pools and to Ceph's
// blocklist, free space, and safe settings.
type Check struct {
	Volume core.VolumeSpec
}

// Checked is the result of Check.
type Checked struct {
	// FixesBlocklist: the key may replace a blocklist entry that ends too soon by a permanent one.
	FixesBlocklist bool
	// Full lists the image's pools that are full or at their quota.
	Full []string `json:",omitempty"`
	// Paused: an operator ran `ceph osd pause`.
	Paused bool `json:",omitempty"`
	// NoCutOff is why the target of a LUN can give no storage proof.
	NoCutOff string `json:",omitempty"`
}

// Waits returns why Ceph would delay a holder's writes without limit; empty: it would not.
func (c Checked) Waits() string {
	switch {
	case c.Paused:
		return "Ceph is paused and lets each request wait: end that with `ceph osd unpause`"
	case len(c.Full) > 0:
		return fmt.Sprintf("pool %s is full or at its quota, and Ceph delays all writes: free space or raise the quota; see `ceph df`",
			strings.Join(c.Full, ", "))
	}
	return ""
}

// Costs asks what Ceph would lose with a machine's monitors and OSDs.
type Costs struct {
	At []netip.Addr // the machine's addresses
	// Names are the machine's host names if its addresses are not known. Ceph knows the hosts of its
	// daemons.
	Names []string `json:",omitempty"`
}

// Cost is the result of Costs.
type Cost struct {
	Reason string // empty: Ceph would keep working
}

// OSDs asks which OSDs at a machine's addresses are up for Ceph.
type OSDs struct {
	At []netip.Addr // the machine's addresses
	// MarkDown marks them down and dead, so that Ceph does not wait for them. It must be proven that
	// the machine is off.
	MarkDown bool
	// MarkSilentDown marks them down, but not dead, unless one of them responds. The result has only those that were marked.
	MarkSilentDown bool `json:",omitempty"`
}

// Up is the result of OSDs.
type Up struct {
	OSDs []string // those that were up
}

// Survey asks where Ceph's daemons and the volumes' data are, and what the key may do.
type Survey struct {
	Volumes []core.VolumeSpec
}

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

// AdoptionUndone is Image.Adoption of a volume whose adoption was undone.
const AdoptionUndone = "undone"
