package ceph

import (
	"encoding/binary"
	"fmt"
	"math/bits"
)

// maxProbeNames is the number of names with six hexadecimal digits. It is enough for pools with a million placement groups.
const maxProbeNames = 1 << 24

// ProbeObjects returns an object name for each placement group of a pool, indexed by the group's number. A request for each
// name reaches every primary OSD of the pool.
func ProbeObjects(groups int) ([]string, error) {
	if groups <= 0 {
		return nil, fmt.Errorf("a pool can't have %d placement groups", groups)
	}
	names := make([]string, groups)
	missing := groups
	for candidate := 0; missing > 0; candidate++ {
		if candidate == maxProbeNames {
			return nil, fmt.Errorf("found no object name for %d of %d placement groups", missing, groups)
		}
		name := fmt.Sprintf("kp%06x", candidate)
		group := groupOf(hashName([8]byte([]byte(name))), uint32(groups))
		if names[group] == "" {
			names[group] = name
			missing--
		}
	}
	return names, nil
}

// groupOf returns the placement group of a hash. If the number of groups is no power of two, Ceph drops the highest bit of
// the results that are too large.
func groupOf(hash, groups uint32) uint32 {
	mask := uint32(1)<<bits.Len32(groups-1) - 1
	if hash&mask < groups {
		return hash & mask
	}
	return hash & (mask >> 1)
}

// hashName returns Bob Jenkins' hash "lookup2" of an object name, by which Ceph places objects. librados has no C function
// for it.
func hashName(name [8]byte) uint32 {
	const goldenRatio = 0x9e3779b9
	a := goldenRatio + binary.LittleEndian.Uint32(name[:4])
	b := goldenRatio + binary.LittleEndian.Uint32(name[4:])
	c := uint32(len(name))
	for _, shift := range [][3]int{{13, 8, 13}, {12, 16, 5}, {3, 10, 15}} {
		a = (a - b - c) ^ (c >> shift[0])
		b = (b - c - a) ^ (a << shift[1])
		c = (c - a - b) ^ (b >> shift[2])
	}
	return c
}
