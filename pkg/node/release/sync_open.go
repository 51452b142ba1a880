package release

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"
)

// inheritedFile is the number that the first of exec.Cmd.ExtraFiles has in a child.
const inheritedFile = 3

// SyncFileSystem writes back the file system of an open directory. If ctx is done first, the kernel continues, and the
// next call for that directory waits for that one.
func SyncFileSystem(ctx context.Context, dir *os.File) error {
	return kernelCalls.doFresh(ctx, fmt.Sprintf("%s %s (%p)", callSyncOpen, dir.Name(), dir), func() error {
		cmd := exec.CommandContext(ctx, cmp.Or(guardProgram(), "/proc/self/exe"))
		cmd.Args = []string{childName, callSyncOpen}
		cmd.Env = []string{"GOMAXPROCS=1"}
		cmd.ExtraFiles = []*os.File{dir}
		return childError(ctx, callSyncOpen, cmd.Run())
	})
}

func childSyncOpen([]string) error { return unix.Syncfs(inheritedFile) }
