package lab

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
)

// SSHServerIn returns where a work folder has Debian's sshd.
func SSHServerIn(work string) string { return filepath.Join(work, "sshd", "root/usr/sbin/sshd") }

// GetSSHServer unpacks Debian's sshd in a work folder. It is not installed: the machine needs no
// server and no user for it.
func GetSSHServer(ctx context.Context, work string) error {
	dir := filepath.Join(work, "sshd")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	const unpack = `cd "$0" && apt-get download -q openssh-server && dpkg-deb -x openssh-server_*.deb root`
	if _, err := RunTool(ctx, "sh", "-c", unpack, dir); err != nil {
		return Skip(fmt.Sprintf("Debian's openssh-server can't be downloaded: %v", err))
	}
	return nil
}
