package libvirt

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

func TestOnlyTheSnapshotOfTheInterruptedBackupIsRemoved(t *testing.T) {
	const rbd = `#!/bin/sh
case "$*" in
*' snap ls '*) printf 'SNAPID  NAME    SIZE   PROTECTED  TIMESTAMP\n%s\n' "$SNAPSHOT" ;;
*) echo "$*" >"$0.removed" ;;
esac
`
	began := time.Date(2027, 1, 8, 10, 0, 0, 0, time.UTC)
	for snapshot, want := range map[string]string{
		"     7  backup  1 MiB             Fri Jan  8 10:00:02 2027": "--id=libvirt snap rm --no-progress -- one/one-0-7-0@backup\n",
		"     7  backup  1 MiB             Thu Jan  7 10:00:02 2027": "",
		"     7  0       1 MiB  yes        Fri Jan  8 10:00:02 2027": "",
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "rbd"), []byte(rbd), 0o755); err != nil {
			t.Fatal(err)
		}
		host := Host{Run: func(ctx context.Context, argv ...string) ([]byte, error) {
			cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
			cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "TZ=UTC", "SNAPSHOT=" + snapshot}
			return cmd.Output()
		}}
		err := host.RemoveBackupSnapshot(t.Context(), "one/one-0-7-0", []string{"--id=libvirt"}, began)
		removed, _ := os.ReadFile(filepath.Join(dir, "rbd.removed")) // there is no file if nothing was removed
		if err != nil || string(removed) != want {
			t.Errorf("%s: ran %q, %v", snapshot, removed, err)
		}
	}
}
