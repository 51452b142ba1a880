package libvirt

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// RunDir contains the sockets of libvirt, and the state of the domains that it runs.
const RunDir = "/run/libvirt"

// Foreign returns the names of the domains on a host that neither OpenNebula nor a trial has created. It returns within Limit.
func Foreign(ctx context.Context, run Exec) ([]string, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, Limit, fmt.Errorf("libvirt has not responded for %s", Limit))
	defer cancel()
	out, err := virsh(ctx, run, "list", "--name")
	if err != nil {
		return nil, err
	}
	var names []string
	for line := range strings.Lines(string(out)) {
		name := strings.TrimSpace(line)
		if _, ours := idOf(name); name != "" && name != TrialName && !ours {
			names = append(names, name)
		}
	}
	return names, nil
}

// IsUnused reports whether no daemon of libvirt listens on this machine, and none has left a domain running. virsh fails on
// such a machine, for example if only libvirt's client is installed.
func IsUnused(runDir string) bool {
	for _, socket := range []string{"libvirt-sock-ro", "virtqemud-sock-ro"} {
		if _, err := os.Stat(filepath.Join(runDir, socket)); !errors.Is(err, fs.ErrNotExist) {
			return false
		}
	}
	return hasNoStatusFile(filepath.Join(runDir, "qemu"))
}

// hasNoStatusFile reports whether a driver of libvirt runs no domain. Each domain that runs has a status file, from which a
// daemon that starts takes it over.
func hasNoStatusFile(dir string) bool {
	files, err := os.ReadDir(dir)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	return !slices.ContainsFunc(files, func(file fs.DirEntry) bool { return strings.HasSuffix(file.Name(), ".xml") })
}
