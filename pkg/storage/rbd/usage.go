//go:build cgo

package rbd

import "github.com/keepone-ha/keepone/pkg/storage/ceph"

// PoolUsage returns ceph.PoolUsage for the pool with the image's data.
func (i *Image) PoolUsage() (float64, error) {
	data, err := i.conn.dataOf(i.img, i.volume.Namespace)
	if err != nil {
		return 0, err
	}
	size, err := i.img.GetSize()
	if err != nil {
		return 0, classify(err, "read size of image")
	}
	out, err := i.conn.command(map[string]any{"prefix": "df", "detail": "detail", "format": "json"})
	if err != nil {
		return 0, classify(err, "read the usage of pool "+data.pool)
	}
	return ceph.PoolUsage(out, data.pool, size)
}
