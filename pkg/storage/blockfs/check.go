package blockfs

import (
	"context"
	"fmt"
	"os/exec"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/program"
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
	release := cacheJournal(ctx, device)
	_, err := program.Run(ctx, "e2fsck", "-p", device)
	release()
	if err == nil {
		return nil
	}
	block, readErr := readHead(ctx, device)
	return checkError(device, ctx.Err() == nil, err, block, readErr)
}

// Format creates an empty file system that all supported systems can mount. It refuses a device that has one.
func Format(ctx context.Context, device, fs string) error {
	pkg, supported := map[string]string{"ext4": "e2fsprogs", "xfs": "xfsprogs"}[fs]
	if !supported {
		return fail(fault.CodeFileSystem, "file system %q is not supported: use ext4 or xfs", fs)
	}
	if _, err := exec.LookPath("mkfs." + fs); err != nil {
		return fail(fault.CodeFileSystem, "the program mkfs.%s is missing on this node: run `apt install %s` on every node", fs, pkg)
	}
	var err error
	if fs == "xfs" {
		err = formatXFS(ctx, device)
	} else {
		_, err = program.Run(ctx, "mkfs.ext4", "-q", "-E", "nodiscard", "-O", ext4Features, device)
	}
	if err != nil {
		return fmt.Errorf("create file system: %w", err)
	}
	return nil
}
