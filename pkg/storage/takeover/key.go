package takeover

import (
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Key is a SCSI persistent reservation key. From the highest bit down it contains the byte 'K', 16 bits for
// cluster and service, 1 bit that is set for a holder, 7 bits for the node, and 32 bits of the epoch. See
// docs/dev/formats.md.
type Key uint64

const (
	holderBit = 1 << 39
	nodeShift = 32
	nodeMask  = 0x7f << nodeShift
	// In the key of a job, the 7 bits for the node are a variant of 3 bits and the node's number.
	nodeNumbers = 16
	variants    = 8
)

// NewKey returns the key of a holder, or that of a fence. owner is core.VolumeSpec.Owner. Two nodes can have the
// same 7 bits. That is harmless here, because each holder has its own epoch, and a fence writes no data.
func NewKey(owner, node string, epoch core.Epoch, holder bool) Key {
	ownerBits := Key(uint16(crc32.ChecksumIEEE([]byte(owner))))
	nodeBits := Key(crc32.ChecksumIEEE([]byte(node)) & 0x7f)
	key := 'K'<<56 | ownerBits<<40 | nodeBits<<nodeShift | Key(uint32(epoch))
	if holder {
		key |= holderBit
	}
	return key
}

// jobKey returns a key for a job that is not among the registered ones. Jobs on a stopped service share an epoch,
// and a job can cut another one off only if their keys differ (I1). The node's number separates two jobs that
// start at once. The variant separates a job from the keys of older versions, which have any 7 bits.
func jobKey(owner string, node int, epoch core.Epoch, registered []Key) Key {
	first := NewKey(owner, "", epoch, false)&^nodeMask | Key(node%nodeNumbers)<<nodeShift
	for variant := range Key(variants) {
		key := first | variant*nodeNumbers<<nodeShift
		if !slices.Contains(registered, key) {
			return key
		}
	}
	return first
}

func (k Key) String() string { return fmt.Sprintf("%#x", uint64(k)) }

// Epoch returns the epoch of one of keepone's keys.
func (k Key) Epoch() core.Epoch { return core.Epoch(uint32(k)) }

// IsHolder reports whether the key is that of a holder, and not that of a fence or a job.
func (k Key) IsHolder() bool { return k&holderBit != 0 }

// Related reports whether both keys are of one service.
func (k Key) Related(other Key) bool { return k>>40 == other>>40 }

// Supersedes reports whether other is an older key of the same service, which k may preempt.
func (k Key) Supersedes(other Key) bool { return other != k && other.Related(k) && other.yields(k) }

// yields reports whether a related key may preempt k. The fence of a grant has the epoch that the next grant may
// get too. That holder wins.
func (k Key) yields(to Key) bool {
	if k.Epoch() == to.Epoch() {
		return !k.IsHolder()
	}
	return k.Epoch() < to.Epoch()
}
