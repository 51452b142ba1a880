package blockfs

import (
	"encoding/binary"
	"testing"
	"unsafe"

	"github.com/keepone-ha/keepone/pkg/base/fault"
)

func TestExt4Size(t *testing.T) {
	t.Parallel()
	block := blockOf("ext4")
	set := func(at int, to uint32) { binary.LittleEndian.PutUint32(block[1024+at:], to) }
	set(0x4, 256)
	set(0x150, 1)
	if size, blockSize, err := ext4Size(block); err != nil || size != 256<<10 || blockSize != 1024 {
		t.Errorf("%d, %d, %v", size, blockSize, err)
	}
	set(0x18, 2)
	set(0x60, 0x80)
	if size, blockSize, err := ext4Size(block); err != nil || size != (1<<32+256)*4096 || blockSize != 4096 {
		t.Errorf("with 64 bits: %d, %d, %v", size, blockSize, err)
	}
	set(0x18, 70)
	for _, wrong := range [][]byte{block, blockOf("xfs"), nil} {
		if _, _, err := ext4Size(wrong); code(err) != fault.CodeFileSystem {
			t.Errorf("%v", err)
		}
	}
}

// TestRequests: the size of its argument is a part of a request's number.
func TestRequests(t *testing.T) {
	t.Parallel()
	if got := unsafe.Sizeof(xfsGeom{}); got != xfsGeometry>>16&0x3fff {
		t.Errorf("the geometry of XFS has %d bytes", got)
	}
}
