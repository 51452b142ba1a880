// Package release stops services on this node, and unmounts and unmaps their volumes. It uses only
// the kernel and the records in /run. It needs no quorum, daemon, Ceph or configuration (I7). The
// agent, the guard, the command line and the resource agents use it.
//
// A service is contained if the kernel reports that no process of it is left, or none that could ever run again,
// and that its link is down. It is vacated if also every step down to the clean exit of the storage client has
// succeeded. What is unknown counts as not done. Every call has a timeout.
package release

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// DefaultRunDir contains a node's records. It is lost when the node reboots.
const DefaultRunDir = "/run/keepone"

// DefaultCgroupRoot contains the cgroups of services, unless the node file sets another path.
const DefaultCgroupRoot = "/sys/fs/cgroup/keepone"

// ConsoleLog returns the path of the log with the newest console output of a service's container.
func ConsoleLog(runDir string, service core.ServiceName) string {
	return filepath.Join(Dir(runDir, service), "console.log")
}

// Scope returns the cgroup of a service's container and its starter if systemd manages it: a scope
// in a slice beside the root. The last two parts of the path are the names of the units.
func Scope(root string, service core.ServiceName) string {
	return filepath.Join(root+".slice", filepath.Base(root)+"-"+string(service)+".scope")
}

// ErrName is returned for a service name that can't be a file name.
var ErrName = errors.New("not a usable service name")

// Files in the directory of a service. The guard checks whether they have changed.
const (
	RecordFile = "record.json"
	MarksFile  = "marks"
)

// ServicesDir contains a directory for each service that was started in this boot.
func ServicesDir(runDir string) string { return filepath.Join(runDir, "services") }

// Dir returns the directory of one service's files.
func Dir(runDir string, service core.ServiceName) string {
	return filepath.Join(ServicesDir(runDir), string(service))
}

// FuseDir returns where the user space mapper of a service mounts its file `image`.
func FuseDir(runDir string, service core.ServiceName) string {
	return filepath.Join(Dir(runDir, service), "fuse")
}

// HostsDir returns the directory of the socket through which the service's container requests the fencing of
// hosts. The directory is also mounted in the container.
func HostsDir(runDir string, service core.ServiceName) string {
	return filepath.Join(Dir(runDir, service), "hosts")
}

// BootIDPath returns the file with the ID of this boot. It is never replaced.
func BootIDPath(runDir string) string { return filepath.Join(runDir, "instance") }

// BootID returns the ID of this boot, "<kernel's boot ID>/<random>". The first caller in a boot
// creates it.
func BootID(runDir string) (core.BootID, error) {
	path := BootIDPath(runDir)
	if id, err := readBootID(path); err == nil || !errors.Is(err, fs.ErrNotExist) {
		return id, err
	}
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return "", fmt.Errorf("read kernel's boot ID: %w", err)
	}
	random := make([]byte, 8)
	if _, err := rand.Read(random); err != nil {
		return "", fmt.Errorf("create boot ID: %w", err)
	}
	id := strings.TrimSpace(string(boot)) + "/" + hex.EncodeToString(random)
	if err := os.MkdirAll(runDir, 0o755); err != nil {
		return "", fmt.Errorf("create run directory: %w", err)
	}
	if err := writeNew(path, []byte(id+"\n")); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", fmt.Errorf("create boot ID: %w", err)
	}
	return readBootID(path)
}

// RemoveState removes the boot ID and all records. Nothing of a service may be left on the node,
// see Leftovers.
func RemoveState(runDir string) error {
	var errs []error
	for _, path := range []string{ServicesDir(runDir), BootIDPath(runDir), filepath.Join(runDir, ShutdownFile)} {
		errs = append(errs, os.RemoveAll(path))
	}
	return errors.Join(errs...)
}

func readBootID(path string) (core.BootID, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("read boot ID: %w", err)
	}
	id := strings.TrimSpace(string(text))
	if boot, random, ok := strings.Cut(id, "/"); !ok || boot == "" || random == "" {
		return "", fmt.Errorf("read boot ID: %s contains %q, want BOOT-ID/RANDOM", path, id)
	}
	return core.BootID(id), nil
}

func checkName(service core.ServiceName) error {
	if service == "" || service[0] == '.' || strings.ContainsAny(string(service), "/\x00\n ") {
		return fmt.Errorf("service %q: %w", service, ErrName)
	}
	return nil
}

// ShutdownFile exists in the run directory while the node shuts down. Nothing is started here then.
// The run directory is lost with the boot. An operator who cancels a shutdown removes the file.
const ShutdownFile = "leaving"

// AnnounceShutdown notes that the node is about to shut down.
func AnnounceShutdown(runDir string) error {
	if err := os.MkdirAll(runDir, 0o755); err != nil {
		return fmt.Errorf("create run directory: %w", err)
	}
	if err := writeNew(filepath.Join(runDir, ShutdownFile), nil); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("announce shutdown: %w", err)
	}
	return nil
}

// ShuttingDown reports whether the node is about to shut down. It returns false if that can't be
// read: one start too many is better than a node that refuses all services.
func ShuttingDown(runDir string) bool {
	_, err := os.Stat(filepath.Join(runDir, ShutdownFile))
	return err == nil
}

// writeNew creates a file with its whole content, or returns fs.ErrExist. It links a complete
// temporary file, so that readers never see half of the content.
func writeNew(path string, content []byte) error {
	tmp, err := writeTemp(path, content)
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(tmp) }()
	return os.Link(tmp, path)
}

func writeTemp(path string, content []byte) (string, error) {
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*")
	if err != nil {
		return "", err
	}
	_, err = f.Write(content)
	if err = errors.Join(err, f.Close()); err != nil {
		_ = os.Remove(f.Name())
		return "", err
	}
	return f.Name(), nil
}
