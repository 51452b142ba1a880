package blockfs

import (
	"encoding/binary"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
)

// SuperblockEnd is the number of bytes at the start of a device that CheckSectorSize reads.
const SuperblockEnd = headSize

// CheckSectorSize returns an error if Linux would not mount the file system on a block device, because the device's
// sectors are too large for it. A device without a known file system passes.
func CheckSectorSize(device *os.File) error {
	sector, err := unix.IoctlGetInt(int(device.Fd()), unix.BLKSSZGET)
	if err != nil {
		return fmt.Errorf("read the sector size of %s: %w", device.Name(), err)
	}
	block := make([]byte, headSize)
	if _, err := device.ReadAt(block, 0); err != nil {
		return fmt.Errorf("read the superblock: %w", err)
	}
	if unit := smallestWrite(block); unit != 0 && unit < sector {
		return fail(fault.CodeFileSystem, "the %s file system writes units of %d bytes, and can't be mounted from a device with sectors of %d bytes: "+
			"use a LUN with sectors of 512 bytes", detect(block), unit, sector)
	}
	return nil
}

// smallestWrite returns the sector size of XFS or the block size of ext4, and 0 for anything else.
func smallestWrite(block []byte) int {
	const xfsSectorSizeAt, ext4LogBlockSizeAt = 102, 1024 + 24
	switch detect(block) {
	case "xfs":
		return int(binary.BigEndian.Uint16(block[xfsSectorSizeAt:]))
	case "ext4":
		return 1024 << binary.LittleEndian.Uint32(block[ext4LogBlockSizeAt:])
	}
	return 0
}
