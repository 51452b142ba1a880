package roll

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/node/release"
)

// hasNewKernel reports whether a kernel was installed or replaced in bootDir after a time. Unlike a comparison of versions,
// that notices an update which keeps the kernel's name, and does not reboot a node for a kernel that it has chosen not to boot.
func hasNewKernel(bootDir string, since time.Time) bool {
	images, _ := filepath.Glob(filepath.Join(bootDir, "vmlinu[xz]-*")) // the pattern is valid
	for _, image := range images {
		info, err := os.Lstat(image)
		if err != nil {
			continue // it has just been removed
		}
		// dpkg sets the modification time to that of the package's build.
		changed := info.Sys().(*syscall.Stat_t).Ctim
		if time.Unix(changed.Unix()).After(since) {
			return true
		}
	}
	return false
}

// bootTime returns when the init process of this machine started, by the current wall clock.
func bootTime() (time.Time, error) {
	const tick = time.Second / 100 // unit of start times in /proc
	first, err := release.ProcessOf(1)
	if err != nil {
		return time.Time{}, fmt.Errorf("read the boot time: %w", err)
	}
	var uptime unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &uptime); err != nil {
		return time.Time{}, fmt.Errorf("read the uptime: %w", err)
	}
	return time.Now().Add(time.Duration(first.Start)*tick - time.Duration(uptime.Nano())), nil
}
