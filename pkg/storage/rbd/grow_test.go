//go:build cgo

package rbd

import "testing"

func TestPoolFree(t *testing.T) {
	t.Parallel()
	const df = `{"stats":{"total_bytes":0},"pools":[{"name":"rbd","id":1,"stats":{"stored":0,"bytes_used":0,"percent_used":0.1,"max_avail":1048576}},
		{"name":"new","id":2,"stats":{"stored":0,"max_avail":0}}]}`
	for _, c := range []struct {
		df, pool string
		free     uint64
		known    bool
	}{
		{df, "rbd", 1 << 20, true}, {df, "new", 0, false}, {df, "other", 0, false}, {`{"pools":[]}`, "rbd", 0, false}, {"", "rbd", 0, false},
	} {
		if free, known := poolFree([]byte(c.df), c.pool); free != c.free || known != c.known {
			t.Errorf("%s: %d, %t", c.pool, free, known)
		}
	}
}
