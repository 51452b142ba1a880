// Package machine checks whether the kernel and the user's permissions allow a lab. It is small, because it runs before
// anything is installed or built.
package machine

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
)

// ErrUnsupported is in the error if this machine can't run a lab.
var ErrUnsupported = errors.New("the lab can't run here")

// Unsupported returns an error that lists what is missing, or nil if nothing is.
func Unsupported(missing []string) error {
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("%w:\n  %s", ErrUnsupported, strings.Join(missing, "\n  "))
}

// Check returns an error with what a lab needs and no package can provide.
func Check() error {
	if os.Geteuid() != 0 { // the other checks need root too
		return Unsupported([]string{"it needs root, because it creates namespaces, mounts and network links"})
	}
	missing := missingFileSystems() // first, because the modules create the devices
	if err := canOpen("/dev/fuse"); err != nil {
		missing = append(missing, fmt.Sprintf("it needs FUSE (%v): modprobe fuse, or run the container with --device /dev/fuse", err))
	}
	if err := canOpen("/dev/loop-control"); err != nil {
		missing = append(missing, fmt.Sprintf("it needs loop devices (%v): modprobe loop", err))
	}
	if err := canCreateNamespaces(); err != nil {
		missing = append(missing, fmt.Sprintf("it can't create namespaces (%v): a container must be privileged", err))
	}
	if mounts, err := os.ReadFile("/proc/self/mounts"); err != nil || !strings.Contains(string(mounts), " cgroup2 rw") {
		missing = append(missing, "it needs a writable cgroup v2: mount -t cgroup2 none /sys/fs/cgroup")
	}
	return Unsupported(missing)
}

func canOpen(device string) error {
	file, err := os.OpenFile(device, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return file.Close()
}

func canCreateNamespaces() error {
	const all = syscall.CLONE_NEWPID | syscall.CLONE_NEWNS | syscall.CLONE_NEWNET | syscall.CLONE_NEWUTS | syscall.CLONE_NEWIPC | syscall.CLONE_NEWCGROUP
	cmd := exec.Command("true")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: all}
	return cmd.Run()
}

func missingFileSystems() []string {
	known, err := os.ReadFile("/proc/filesystems")
	if err != nil {
		return []string{"/proc/filesystems can't be read: " + err.Error()}
	}
	var missing []string
	for _, fs := range []string{"overlay", "fuse", "ext4", "tmpfs"} {
		if !strings.Contains(string(known), "\t"+fs+"\n") && exec.Command("/sbin/modprobe", fs).Run() != nil {
			missing = append(missing, "the kernel has no file system "+fs+": modprobe "+fs)
		}
	}
	return missing
}
