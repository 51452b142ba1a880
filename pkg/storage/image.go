package storage

import (
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Image is the result of Inspect.
type Image struct {
	Size     uint64
	Features []string
	Epoch    core.Epoch // in the image's metadata; 0: never written
	Owners   []string   // IP:0/NONCE of the owners of the exclusive lock
	Watchers []string   // IP:0/NONCE of watchers other than this connection
	By       string     // IP:0/NONCE of this client: this node as Ceph sees it
	// JobClient is the client of the last job that locked the complete image. Any takeover may cut it off.
	JobClient string `json:",omitempty"`
	// Making is the time at which a volume job began to create the image. It is empty if the image is complete, or
	// was created by hand.
	Making string `json:",omitempty"`
	// Adoption identifies the adoption that fills an incomplete image, once it has a file system.
	Adoption string `json:",omitempty"`
	// Rollback is the stored rollback request, or "" if there is none.
	Rollback string `json:",omitempty"`
	// Snapshots is how many snapshots the image has, with those of other programs.
	Snapshots int `json:",omitempty"`
	// Copy: rbd-mirror writes to the image, or an operator demoted it. Ceph refuses all other
	// writes.
	Copy bool `json:",omitempty"`
	// Problem is why this node can't start from a LUN.
	Problem string `json:",omitempty"`
}

// CopyReason returns the message for an image that is a mirror's read-only copy.
func CopyReason(name string) string {
	return fmt.Sprintf("image %s is a mirror's copy, which is read-only: once no other cluster uses the image, run "+
		"`rbd mirror image promote %[1]s`", name)
}

// AdoptionUndone is Image.Adoption of a volume whose adoption was undone.
const AdoptionUndone = "undone"

// LeftMark returns Image.Adoption of a volume whose container runs without keepone. copyID identifies that container.
func LeftMark(copyID string) string { return "left-" + copyID }

// IsLeft reports whether Image.Adoption is a LeftMark.
func IsLeft(adoption string) bool { return strings.HasPrefix(adoption, LeftMark("")) }

// LeftReason returns why no node starts such a volume, without a subject.
func LeftReason(since string) string {
	return fmt.Sprintf("is retired since %s, because `keepone leave` has moved its container. If that command was interrupted, repeat it", since)
}

// Checked is the result of Check.
type Checked struct {
	// FixesBlocklist is true if the key may replace a blocklist entry that expires too soon with a permanent one.
	FixesBlocklist bool
	// Full lists the image's pools that are full or at their quota.
	Full []string `json:",omitempty"`
	// Paused: an operator ran `ceph osd pause`.
	Paused bool `json:",omitempty"`
	// NoCutOff is why the target of a LUN can give no storage proof.
	NoCutOff string `json:",omitempty"`
	// BalancesReads means that the osdmap has pg-upmap-primary entries, which the kernel's client does not support.
	BalancesReads bool `json:",omitempty"`
}

// Waits returns why Ceph would delay a holder's writes indefinitely, or "" if it would not.
func (c Checked) Waits() string {
	switch {
	case c.Paused:
		return "Ceph is paused and blocks all requests: resume it with `ceph osd unpause`"
	case len(c.Full) > 0:
		return fmt.Sprintf("pool %s is full or at its quota, and Ceph delays all writes: free space or raise the quota; see `ceph df`",
			strings.Join(c.Full, ", "))
	}
	return ""
}
