package blockfs

import (
	"context"
	"encoding/binary"
	"io"
	"os"
	"slices"
)

// e2fsck waits for two small reads for each transaction in the journal, and a volume that has been in use for a while has
// thousands. So those blocks are first read into the page cache in large requests. That only saves time: e2fsck decides what
// the journal contains, and reads whatever is missing.

const (
	// journalChunk is the size of one read.
	journalChunk = 1 << 20
	// chunksBetweenHeaders is more than the data that one descriptor block of 4 KiB can list.
	chunksBetweenHeaders = 2

	journalMagic = 0xc03b3998
)

// extent is a range of the device, in bytes.
type extent struct{ offset, length int64 }

// cacheJournal reads the journal into the page cache. It keeps the device open until release is called, because the kernel drops
// the cache of a device that nobody uses. If the device can't be read, e2fsck reports that.
func cacheJournal(ctx context.Context, device string) (release func()) {
	f, err := os.Open(device)
	if err != nil {
		return func() {}
	}
	_ = bounded(ctx, "read the journal of "+device, func() error {
		readJournal(f)
		return nil
	})
	return func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), readTimeout)
		defer cancel()
		_ = bounded(ctx, "close "+device, f.Close) // the last close writes what a killed e2fsck has left
	}
}

// readJournal reads the transactions that the journal of an ext4 has to replay. It stops at anything unexpected.
func readJournal(device io.ReaderAt) {
	head := make([]byte, headSize)
	if _, err := device.ReadAt(head, 0); err != nil {
		return
	}
	_, size, err := ext4Size(head)
	if err != nil {
		return
	}
	blockSize := int64(size) //nolint:gosec // 64 KiB at most
	extents := journalExtents(head, blockSize)
	if len(extents) == 0 {
		return
	}
	super := make([]byte, 32)
	if _, err := device.ReadAt(super, extents[0].offset); err != nil || binary.BigEndian.Uint32(super) != journalMagic {
		return
	}
	oldest := binary.BigEndian.Uint32(super[24:])
	firstBlock := int64(binary.BigEndian.Uint32(super[28:]))
	if firstBlock == 0 {
		return // the journal is empty
	}
	buffer := make([]byte, journalChunk)
	withoutHeader := 0
	for _, chunk := range chunksFrom(extents, firstBlock*blockSize) {
		data := buffer[:chunk.length]
		if _, err := device.ReadAt(data, chunk.offset); err != nil {
			return
		}
		withoutHeader++
		if hasHeaderSince(data, blockSize, oldest) {
			withoutHeader = 0
		}
		if withoutHeader == chunksBetweenHeaders {
			return
		}
	}
}

// journalExtents returns where the journal is, by the copy of its inode's extents in the superblock. It returns nil if they
// don't fit there, which only happens with a journal of more than 512 MiB.
func journalExtents(head []byte, blockSize int64) []extent {
	const copyAt, extentMagic, entrySize, maxEntries = 1024 + 0x10c, 0xf30a, 12, 4
	tree, number := head[copyAt:], binary.LittleEndian
	entries, depth := int(number.Uint16(tree[2:])), number.Uint16(tree[6:])
	if number.Uint16(tree) != extentMagic || depth != 0 || entries > maxEntries {
		return nil
	}
	var extents []extent
	for entry := range slices.Chunk(tree[entrySize:][:entries*entrySize], entrySize) {
		block := int64(number.Uint16(entry[6:]))<<32 | int64(number.Uint32(entry[8:]))
		extents = append(extents, extent{offset: block * blockSize, length: int64(number.Uint16(entry[4:])) * blockSize})
	}
	return extents
}

// chunksFrom returns all chunks of the journal, beginning with the one at a position in it. The journal is a ring.
func chunksFrom(extents []extent, position int64) []extent {
	var before, after []extent
	var end int64
	for _, e := range extents {
		for done := int64(0); done < e.length; done += journalChunk {
			chunk := extent{offset: e.offset + done, length: min(journalChunk, e.length-done)}
			end += chunk.length
			if end <= position {
				before = append(before, chunk)
			} else {
				after = append(after, chunk)
			}
		}
	}
	return append(after, before...)
}

// hasHeaderSince reports whether one of the blocks begins or ends a transaction that is not older than oldest.
func hasHeaderSince(blocks []byte, blockSize int64, oldest uint32) bool {
	const descriptor, commit = 1, 2
	for block := range slices.Chunk(blocks, int(blockSize)) {
		kind, transaction := binary.BigEndian.Uint32(block[4:]), binary.BigEndian.Uint32(block[8:])
		isHeader := binary.BigEndian.Uint32(block) == journalMagic && (kind == descriptor || kind == commit)
		if isHeader && transaction-oldest < 1<<31 { // the numbers wrap around
			return true
		}
	}
	return false
}
