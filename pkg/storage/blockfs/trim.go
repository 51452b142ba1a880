package blockfs

import (
	"context"
	"fmt"
	"strconv"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

const (
	// trimPart is small, because the file system can't be unmounted while a part is being trimmed.
	trimPart = 256 << 20
	// xfsTrimParts limits the repetitions: XFS discards the whole of each free extent that overlaps a part.
	xfsTrimParts = 16
	// trimMinimum skips small gaps, each of which would be a request to the storage.
	trimMinimum = "1MiB"
)

// TrimPart discards the free blocks in one part of the file system that is mounted at dir. It returns the offset of the next
// part, or 0 after the last one.
func TrimPart(ctx context.Context, dir, fs string, offset uint64) (next uint64, err error) {
	usage, err := UsageOf(ctx, dir)
	if err != nil {
		return 0, err
	}
	length := uint64(trimPart)
	if fs == "xfs" {
		length = max(length, usage.Size/xfsTrimParts)
	}
	argv := []string{"fstrim", "--minimum", trimMinimum, "--offset", strconv.FormatUint(offset, 10)}
	// The last part has no length, because Size does not count the file system's own data.
	if offset+length < usage.Size {
		next = offset + length
		argv = append(argv, "--length", strconv.FormatUint(length, 10))
	}
	if _, err := program.Run(ctx, append(argv, dir)...); err != nil {
		return 0, fmt.Errorf("trim the file system at %s: %w", dir, err)
	}
	return next, nil
}
