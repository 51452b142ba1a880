package ceph

import (
	"fmt"
	"time"
)

// BlocklistEntry is a client or an address that Ceph refuses.
type BlocklistEntry struct {
	Address string
	Until   time.Time
}

// ParseBlocklist reads the output of `osd blocklist ls`. It leaves out an entry whose expiry is not understood.
func ParseBlocklist(output []byte) ([]BlocklistEntry, error) {
	var listed []struct{ Addr, Until string }
	if err := UnmarshalFirst(output, &listed); err != nil {
		return nil, fmt.Errorf("read Ceph's blocklist: %w", err)
	}
	var entries []BlocklistEntry
	for _, e := range listed {
		if until, err := time.Parse("2006-01-02T15:04:05.999999-0700", e.Until); err == nil {
			entries = append(entries, BlocklistEntry{Address: e.Addr, Until: until})
		}
	}
	return entries, nil
}
