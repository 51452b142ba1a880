package ceph

import "testing"

func TestPoolUsage(t *testing.T) {
	const imageSize, unknown = 40, -1
	for name, c := range map[string]struct {
		stats string
		want  float64
	}{
		"plenty of space":               {`"stored": 10, "max_avail": 990`, 0.01},
		"snapshots fill Ceph":           {`"stored": 300, "max_avail": 10`, 0.8},
		"a large pool that is 90% full": {`"stored": 35640, "max_avail": 3960`, 0.01},
		"near the quota":                {`"stored": 90, "max_avail": 990, "quota_bytes": 100`, 0.8},
		"beyond the quota":              {`"stored": 110, "max_avail": 990, "quota_bytes": 100`, 1},
		"near the quota of objects":     {`"stored": 10, "max_avail": 990, "objects": 9, "quota_objects": 10`, 0.9},
		"without statistics":            {`"stored": 0, "max_avail": 0`, unknown},
		"not understood":                {`"stored": "much"`, unknown},
	} {
		df := `{"pools": [{"name": "one", "stats": {"stored": 1, "max_avail": 1}}, {"name": "keepone", "stats": {` + c.stats + `}}]}`
		got, err := PoolUsage([]byte(df), "keepone", imageSize)
		if err != nil {
			got = unknown
		}
		if got != c.want {
			t.Errorf("%s: %v, %v", name, got, err)
		}
	}
}
