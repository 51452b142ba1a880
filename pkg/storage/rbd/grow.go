//go:build cgo

package rbd

import (
	"context"
	"encoding/binary"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// Grow sets the image's size, also while a holder uses it. It returns the size that the image had. A repeated call
// notifies the image's clients again. It refuses a smaller size.
func (i *Image) Grow(ctx context.Context, to uint64) (was uint64, err error) {
	h, err := i.header()
	if err != nil {
		return 0, err
	}
	for range casTries {
		if err := ctx.Err(); err != nil {
			return 0, fmt.Errorf("grow image: %w", err)
		}
		if was, err = i.img.GetSize(); err != nil {
			return 0, classify(err, "read size of image")
		}
		if to < was {
			return was, fail(fault.CodeImageLarger, "image %s has %d MiB already, and a volume can only grow: %d MiB is smaller", h.name, was>>20, to>>20)
		}
		if to == was {
			return was, h.notify()
		}
		// The comparison keeps a larger size that another client has set since.
		err = h.exec("rbd", "set_size", binary.LittleEndian.AppendUint64(nil, to), &omapValue{"size", binary.LittleEndian.AppendUint64(nil, was)})
		if err == nil {
			return was, h.notify()
		}
		if errno(err) != unix.ECANCELED {
			return was, classify(err, "grow image "+h.name)
		}
		if err := h.notify(); err != nil { // this client too
			return was, err
		}
	}
	return was, fail(fault.CodeUnknown, "grow image %s: another client keeps changing its size", h.name)
}

// HasRoom returns an error if the pool with the image's data could not take the given number of additional bytes.
// An image takes space only for what was written, so a pool that is nearly full would stop the service later.
func (i *Image) HasRoom(more uint64) error {
	data, err := i.conn.dataOf(i.img, i.volume.Namespace)
	if err != nil {
		return err
	}
	if i.conn.poolStates().full(data.pool) {
		return fail(fault.CodeVolumeFull, "pool %s is full or at its quota: free space in Ceph first, see `ceph df`", data.pool)
	}
	out, err := i.conn.command(map[string]any{"prefix": "df", "format": "json"})
	if err != nil {
		return classify(err, "read free space of pool "+data.pool)
	}
	if free, known := poolFree(out, data.pool); known && free < more {
		return fail(fault.CodeVolumeFull, "pool %s has room for %d MiB, and the volume would need up to %d MiB more: choose a smaller size, or add storage to Ceph",
			data.pool, free>>20, more>>20)
	}
	return nil
}

// poolFree reads what a pool can still take from the response to `ceph df`. Ceph reports 0 until its manager has
// sent statistics.
func poolFree(df []byte, pool string) (free uint64, known bool) {
	var all struct {
		Pools []struct {
			Name  string
			Stats struct {
				MaxAvail uint64 `json:"max_avail"`
			}
		}
	}
	if ceph.Unmarshal(df, &all) != nil {
		return 0, false
	}
	for _, p := range all.Pools {
		if p.Name == pool {
			return p.Stats.MaxAvail, p.Stats.MaxAvail > 0
		}
	}
	return 0, false
}
