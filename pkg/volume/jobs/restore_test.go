//go:build cgo

package jobs

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
	"github.com/keepone-ha/keepone/pkg/volume/rehearsal"
)

// emptyRestic answers as restic does for a repository without backups.
const emptyRestic = `#!/bin/sh
case "$*" in
*"cat config") echo '{"id":"0123456789"}' ;;
*) echo '[]' ;;
esac
`

// TestNoBackupHidesPassword: the errors of a restore and of its drill are stored in the history, and sent
// as notifications. They name the repository without its password.
func TestNoBackupHidesPassword(t *testing.T) {
	bin := t.TempDir()
	if err := os.WriteFile(filepath.Join(bin, "restic"), []byte(emptyRestic), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin)
	order := backup.Wanted{
		Service: "one",
		From:    core.BackupPlace{To: "restic:rest:https://keepone:secret@127.0.0.1:8000/one", PasswordFile: "/dev/null"},
	}
	_, _, restore := findBackups(t.Context(), storage.Ceph{}, order)
	_, _, drill := clone{Job: rehearsal.Job{Drill: &order}}.newestBackup(t.Context(), storage.Ceph{})
	for name, err := range map[string]error{"restore": restore, "drill": drill} {
		if err == nil || strings.Contains(err.Error(), "secret") || !strings.Contains(err.Error(), "keepone:***@") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
