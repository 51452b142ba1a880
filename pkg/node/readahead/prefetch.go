package readahead

import (
	"context"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

const (
	// readers is the number of files that are opened at the same time. Each open waits for directories and for the inode.
	readers = 16
	// maxListing is how many bytes of a directory's entries are read, which is about 1,000 names.
	maxListing = 32 << 10
)

// adviceSizes are the sizes in which a part is requested. The kernel reads no more than the device's window for each call. The
// first size is the usual window, and needs the fewest requests to the storage. The last one is the smallest window, and requests
// what is left.
var adviceSizes = []int64{1 << 20, 128 << 10}

// prefetch starts reading the parts of the files into the page cache, each at its turn. It does not wait for the data.
func prefetch(ctx context.Context, root int, files list, pace *pacer) {
	var next atomic.Int64
	var reading sync.WaitGroup
	for range readers {
		reading.Go(func() {
			for ctx.Err() == nil {
				i := int(next.Add(1)) - 1
				if i >= len(files) || pace.awaitTurn(ctx, i) != nil {
					return
				}
				prefetchFile(ctx, root, files[i])
			}
		})
	}
	reading.Wait()
}

func prefetchFile(ctx context.Context, root int, f file) {
	fd, status, err := openFile(root, f.Path)
	if err != nil {
		return // it was removed since the last start
	}
	defer func() { _ = unix.Close(fd) }()
	if isDirectory(status) {
		_, _ = unix.Getdents(fd, make([]byte, maxListing))
		return
	}
	for _, p := range f.Parts {
		offset, length := p[0], p[1]
		for _, size := range adviceSizes {
			for done := int64(0); done < length && ctx.Err() == nil; done += size {
				_ = unix.Fadvise(fd, offset+done, min(size, length-done), unix.FADV_WILLNEED)
			}
		}
	}
}
