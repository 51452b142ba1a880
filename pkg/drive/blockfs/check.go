package blockfs

import (
	"context"
	"fmt"
	"os/exec"

	"github.com/keepone-ha/keepone/pkg/drive"
	"github.com/keepone-ha/keepone/pkg/internal/fault"
)

// Exit codes of e2fsck(8) are a sum of bits.
const (
	fsckCorrected = 1 // alone: errors were corrected, the file system can be mounted
	fsckLeft      = 4 // errors remain
)

// Check repairs what needs no decision by an operator. For ext4 it runs e2fsck -p, which replays the journal and
// does more only if the file system has recorded errors. XFS has no such check: its mount replays the log, and
// xfs_repair refuses a file system whose log was not replayed.
func Check(ctx context.Context, device, fs string) error {
	if fs != "ext4" {
		return nil
	}
	_, err := drive.Run(ctx, "e2fsck", "-p", device)
	if err == nil {
		return nil
	}
	block, readErr := readHead(ctx, device)
	return checkError(device, ctx.Err() == nil, err, block, readErr)
}

// Format creates an empty file system. It refuses a device that has one.
func Format(ctx context.Context, device, fs string) error {
	var argv []string
	switch fs {
	case "ext4":
		argv = []string{"mkfs.ext4", "-q", "-E", "nodiscard", device}
	case "xfs":
		// With sectors of 512 bytes, a backup could not be restored to a LUN with sectors of 4096.
		argv = []string{"mkfs.xfs", "-q", "-K", "-s", "size=4096", device}
	default:
		return fail(fault.CodeFileSystem, "file system %q is not supported: use ext4 or xfs", fs)
	}
	if _, err := exec.LookPath(argv[0]); err != nil {
		packages := map[string]string{"ext4": "e2fsprogs", "xfs": "xfsprogs"}
		return fail(fault.CodeFileSystem, "the program %s is missing on this node: run `apt install %s` on every node", argv[0], packages[fs])
	}
	if _, err := drive.Run(ctx, argv...); err != nil {
		return fmt.Errorf("create file system: %w", err)
	}
	return nil
}
