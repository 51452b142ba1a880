package takeover

import (
	"fmt"
	"hash/crc32"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Key is a key of SCSI's persistent reservations. From its highest bit on it has: the byte 'K', 16 bits for cluster
// and service, 1 bit that is set for a holder, 7 bits for the node, and 32 bits of the epoch. See docs/formats.md.
type Key uint64

const holderBit = 1 << 39

// NewKey returns the key of a holder, or that of a fence or a job. owner is core.VolumeSpec.Owner.
func NewKey(owner, node string, epoch core.Epoch, holder bool) Key {
	key := 'K'<<56 | Key(uint16(crc32.ChecksumIEEE([]byte(owner))))<<40 | Key(crc32.ChecksumIEEE([]byte(node))&0x7f)<<32 | Key(uint32(epoch))
	if holder {
		key |= holderBit
	}
	return key
}

func (k Key) String() string { return fmt.Sprintf("%#x", uint64(k)) }

// Epoch returns the epoch of one of keepone's keys.
func (k Key) Epoch() core.Epoch { return core.Epoch(uint32(k)) }

// Related reports whether both keys are of one service.
func (k Key) Related(other Key) bool { return k>>40 == other>>40 }

// yields reports whether a related key may preempt k. The fence of a grant has the epoch that the next grant may
// get too. That holder wins.
func (k Key) yields(to Key) bool {
	return k.Epoch() < to.Epoch() || k.Epoch() == to.Epoch() && k&holderBit == 0
}
