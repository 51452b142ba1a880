package ceph

import "fmt"

// PoolUsage returns how nearly an image has exhausted its pool, from 0 to 1. df is the response to `ceph df detail`.
//
// The free space is compared with the image's size instead of the pool's, so that the last terabyte of a large pool does
// not count as a shortage for a small image.
func PoolUsage(df []byte, pool string, imageSize uint64) (float64, error) {
	var all struct {
		Pools []struct {
			Name  string
			Stats struct {
				Stored       uint64
				Objects      uint64
				MaxAvail     uint64 `json:"max_avail"`
				QuotaBytes   uint64 `json:"quota_bytes"`
				QuotaObjects uint64 `json:"quota_objects"`
			}
		}
	}
	if err := Unmarshal(df, &all); err != nil {
		return 0, fmt.Errorf("read the usage of pool %s: %w", pool, err)
	}
	for _, p := range all.Pools {
		stats := p.Stats
		// Ceph reports 0 until its manager has sent statistics.
		if p.Name != pool || stats.MaxAvail == 0 {
			continue
		}
		free := stats.MaxAvail
		if stats.QuotaBytes > 0 {
			free = min(free, stats.QuotaBytes-min(stats.Stored, stats.QuotaBytes))
		}
		used := min(stats.Stored, imageSize)
		usage := float64(used) / float64(max(used+free, 1))
		if stats.QuotaObjects > 0 {
			usage = max(usage, min(1, float64(stats.Objects)/float64(stats.QuotaObjects)))
		}
		return usage, nil
	}
	return 0, fmt.Errorf("read the usage of pool %s: Ceph reports no free space for it, so its manager may not be running", pool)
}
