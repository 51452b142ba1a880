package harness

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/keepone-ha/keepone/test/lab"
)

// KeepLogs saves the work folder of a failed demo.
func KeepLogs(host *lab.Host, name, work string, err error) error {
	if kept := KeepWork(host, name, work); kept != "" {
		return fmt.Errorf("%w; logs: %s", err, kept)
	}
	return err
}

// KeepWork moves a work folder into build, and returns its new path; empty if that fails.
func KeepWork(host *lab.Host, name, work string) string {
	kept := filepath.Join(host.BinDir, "lab-logs", name)
	_ = os.RemoveAll(kept)
	if os.MkdirAll(filepath.Dir(kept), 0o755) != nil || os.Rename(work, kept) != nil {
		return ""
	}
	return kept
}
