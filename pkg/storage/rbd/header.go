//go:build cgo

package rbd

// #include <errno.h>
// #include <stdlib.h>
// #include <rados/librados.h>
//
// // keepone_exec calls a class method in one step with a check that key still has the value old. It
// // does not check if key is NULL.
// static int keepone_exec(rados_ioctx_t io, const char *oid, const char *key, const char *old, size_t oldlen,
//                         const char *class, const char *method, const char *in, size_t inlen) {
//	int unused = 0, ret = 0;
//	rados_write_op_t op = rados_create_write_op();
//	rados_write_op_assert_exists(op);
//	if (key)
//		rados_write_op_omap_cmp(op, key, LIBRADOS_CMPXATTR_OP_EQ, old, oldlen, &unused);
//	rados_write_op_exec(op, class, method, in, inlen, &ret);
//	int done = rados_write_op_operate(op, io, oid, NULL, 0);
//	rados_release_write_op(op);
//	return done;
// }
import "C"

import (
	"strings"
	"time"
	"unsafe"

	"github.com/ceph/go-ceph/rados"
	"github.com/ceph/go-ceph/rbd"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
)

// notifyTimeout is the timeout for the wait for the image's watchers. The kernel's client reads the header before
// it responds.
const notifyTimeout = 10 * time.Second

// header is the object that stores an image's size and snapshots. The image's holder keeps the lock, and the
// kernel's client changes neither for others. Changes of this object need no lock.
type header struct {
	ioctx  *rados.IOContext
	object string
	name   string // of the image
}

// header returns the image's header object. It refuses an image that has features with data of their
// own about each object, which a change of the header alone would leave wrong.
func (i *Image) header() (header, error) {
	ioctx, err := i.conn.pool(i.volume)
	if err != nil {
		return header{}, err
	}
	features, err := i.img.GetFeatures()
	if err != nil {
		return header{}, classify(err, "read features of image")
	}
	if err := changeable(i.volume.Name(), features); err != nil {
		return header{}, err
	}
	id, err := i.img.GetId()
	if err != nil {
		return header{}, classify(err, "read id of image")
	}
	return header{ioctx: ioctx, object: "rbd_header." + id, name: i.volume.Name()}, nil
}

// changeable refuses features whose data depends on the image's size or snapshots.
func changeable(image string, features uint64) error {
	var others []string
	for _, f := range []string{rbd.FeatureNameJournaling, rbd.FeatureNameFastDiff, rbd.FeatureNameObjectMap} { // in the order in which Ceph disables them
		set := rbd.FeatureSetFromNames([]string{f})
		if features&uint64(set) != 0 {
			others = append(others, f)
		}
	}
	if len(others) == 0 {
		return nil
	}
	return fail(fault.CodeImageFeatures, "image %s has %s, with which keepone can't change its size or snapshots: stop the service and run `rbd feature disable %[1]s %[3]s`",
		image, strings.Join(others, " and "), strings.Join(others, " "))
}

// omapValue is a key and its value in the header's omap.
type omapValue struct {
	key   string
	value []byte
}

// exec calls a method of an object class on the header. If only is not nil and the header has another
// value for its key, exec returns ECANCELED and changes nothing.
func (h header) exec(class, method string, in []byte, only *omapValue) error {
	var free []unsafe.Pointer
	text := func(s string) *C.char {
		c := C.CString(s)
		free = append(free, unsafe.Pointer(c))
		return c
	}
	defer func() {
		for _, p := range free {
			C.free(p)
		}
	}()
	var key, was *C.char
	var wasLen C.size_t
	if only != nil {
		key = text(only.key)
		was = text(string(only.value))
		wasLen = C.size_t(len(only.value))
	}
	ret := C.keepone_exec(C.rados_ioctx_t(h.ioctx.Pointer()), text(h.object), key, was, wasLen,
		text(class), text(method), text(string(in)), C.size_t(len(in)))
	if ret < 0 {
		return cephErrno{unix.Errno(-ret)}
	}
	return nil
}

// notify makes each client that uses the image read its header again. When it returns nil, the
// kernel's client has done so, and librbd does it before its next request.
func (h header) notify() error {
	// Without data it means that the header has changed, for librbd and the kernel's client.
	_, late, err := h.ioctx.NotifyWithTimeout(h.object, nil, notifyTimeout)
	if err != nil && len(late) > 0 {
		return fail(fault.CodeUnknown, "%d client(s) of image %s did not confirm its change within %s: `rbd status %[2]s` lists them", len(late), h.name, notifyTimeout)
	}
	return classify(err, "tell the clients of image "+h.name+" about its change")
}
