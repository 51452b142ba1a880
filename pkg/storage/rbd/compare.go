//go:build cgo

package rbd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/ceph/go-ceph/rados"
	"github.com/ceph/go-ceph/rbd"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// listedPerObject limits the listing of a pool's objects, in relation to the image's size. Listing an object costs
// far less than comparing one, but most of a pool may belong to other images.
const listedPerObject = 4

const (
	// joinGap is the longest range of missing objects that is compared with its neighbours.
	joinGap = 16
	// fewObjects is the length of a range that is not worth a comparison, because rolling those objects back
	// unconditionally is just as fast.
	fewObjects = 16
)

// comparison finds the objects of an image that differ from a snapshot.
type comparison struct {
	img     *rbd.Image
	from    string // Ceph's name of the snapshot
	size    uint64 // of the image in bytes
	object  uint64 // size of an object in bytes
	objects uint64 // their number
	prefix  string // of their names
	present []bool // objects that the image or a snapshot has; nil if not known
	all     bool   // Ceph's comparison does not fit: every present object counts as different
}

func newComparison(img *rbd.Image, from ceph.Snapshot) (*comparison, error) {
	info, err := img.Stat()
	if err != nil {
		return nil, classify(err, "read where the image's data is")
	}
	c := &comparison{img: img, from: from.Name, size: info.Size, object: info.Obj_size, objects: info.Num_objs, prefix: info.Block_name_prefix}
	if from.Own {
		c.from = ceph.OwnPrefix + from.Name
	}
	// An empty object of a clone hides its parent's data, and Ceph reports no difference to an object
	// that does not exist.
	_, err = img.GetParent()
	c.all = err == nil
	if err != nil && !errors.Is(err, rbd.ErrNotFound) {
		return nil, classify(err, "read parent of image")
	}
	// With striping, a part of the image is not one object.
	unit, err := img.GetStripeUnit()
	if err != nil {
		return nil, classify(err, "read layout of image")
	}
	c.all = c.all || unit != c.object
	return c, nil
}

// findPresent lists the pool's objects, unless the pool has too many others. The list has each object
// that a snapshot has, also after it was deleted from the image.
func (c *comparison) findPresent(ctx context.Context, data *rados.IOContext, progress func()) error {
	list, err := data.Iter()
	if err != nil {
		return classify(err, "list the pool's objects")
	}
	defer list.Close()
	present := make([]bool, c.objects)
	for listed := uint64(0); list.Next(); listed++ {
		if listed > listedPerObject*c.objects {
			return nil
		}
		if listed%rollbackStep == 0 {
			if ctx.Err() != nil {
				return fmt.Errorf("list the pool's objects: %w", context.Cause(ctx))
			}
			progress()
		}
		number, ours := strings.CutPrefix(list.Value(), c.prefix+".")
		if n, err := strconv.ParseUint(number, 16, 64); ours && err == nil && n < c.objects {
			present[n] = true
		}
	}
	if err := list.Err(); isRefusal(err) { // the key may be limited to the image's own objects
		return nil
	} else if err != nil {
		return classify(err, "list the pool's objects")
	}
	c.present = present
	return nil
}

// changed returns the numbers of all objects that may differ, from first to before end, in ascending
// order.
func (c *comparison) changed(first, end uint64) ([]uint64, error) {
	var found []uint64
	for first < end {
		from, to := c.nextPresent(first, end)
		if !c.all && to-from > fewObjects {
			some, err := c.compare(from, to)
			if err != nil {
				return nil, err
			}
			found = append(found, some...)
		} else {
			for n := from; n < to; n++ {
				if c.present == nil || c.present[n] {
					found = append(found, n)
				}
			}
		}
		first = to
	}
	return found, nil
}

// nextPresent returns the next range with objects that may differ. It is empty if there is none.
func (c *comparison) nextPresent(first, end uint64) (from, to uint64) {
	if c.present == nil {
		return first, end
	}
	for first < end && !c.present[first] {
		first++
	}
	last := first
	for n := first; n < end && n <= last+joinGap; n++ {
		if c.present[n] {
			last = n
		}
	}
	return first, min(last+1, end)
}

// compare queries Ceph for the objects that differ. Without the feature fast-diff, it queries the OSD of each
// object. It reports the whole object for any difference, because some versions omit truncated ranges from a
// detailed diff.
func (c *comparison) compare(first, end uint64) ([]uint64, error) {
	var found []uint64
	err := c.img.DiffIterate(rbd.DiffIterateConfig{
		SnapName: c.from, Offset: first * c.object, Length: min(end*c.object, c.size) - first*c.object,
		IncludeParent: rbd.ExcludeParent, WholeObject: rbd.EnableWholeObject,
		Callback: func(offset, length uint64, _ int, _ any) int {
			for n := offset / c.object; n*c.object < offset+length; n++ {
				found = append(found, n)
			}
			return 0
		},
	})
	if errno(err) == unix.ENOENT {
		return nil, fail(fault.CodeSnapshot, "snapshot %s was removed during the rollback", c.from)
	}
	slices.Sort(found)
	return slices.Compact(found), classify(err, "compare the image with snapshot "+c.from)
}
