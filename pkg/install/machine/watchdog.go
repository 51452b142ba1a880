package machine

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/driver/watchdog"
)

const (
	watchdogTimeout = 30 * time.Second
	watchdogManual  = "\"Watchdog\" in /usr/share/doc/keepone/how-to/fencing.md explains it."
	softdog         = "Software Watchdog" // a kernel timer; its module has to be loaded at boot
)

// driverDropIn loads a watchdog's driver at each boot. A list in /etc/modules-load.d would not, because systemd obeys the deny-list.
const driverDropIn = "/etc/systemd/system/keepone-guard.service.d/watchdog-driver.conf"

// offerWatchdogDriver offers to load the driver of a watchdog that the kernel does not list yet. root is the root directory.
func (m *Machine) offerWatchdogDriver(ctx context.Context, root string, devices []watchdog.Found) error {
	kernel, _ := os.ReadFile(filepath.Join(root, "proc/sys/kernel/osrelease")) // without it no driver is found
	if slices.ContainsFunc(devices, func(d watchdog.Found) bool { return d.Unfit == "" && d.Driver != softdog }) {
		return nil
	}
	driver := watchdog.UnloadedDriver(os.DirFS(root), strings.TrimSpace(string(kernel)))
	if driver == "" {
		return nil
	}
	agreed, err := m.a.Doubt(ctx, "watchdog", fmt.Sprintf("This node may have a hardware watchdog, but its driver %s is not loaded, as is usual on Ubuntu. "+
		"Load it, now and at each boot?", driver))
	if err != nil || !agreed {
		return err
	}
	if _, err := program.Run(ctx, "modprobe", driver); err != nil {
		m.c.Notice("The driver can't be loaded: %v.", err)
		return nil
	}
	dropIn := filepath.Join(root, driverDropIn)
	if err := os.MkdirAll(filepath.Dir(dropIn), 0o755); err != nil {
		return fmt.Errorf("create directory: %w", err)
	}
	if err := atomicfile.Write(dropIn, []byte("[Service]\nExecStartPre=-+/sbin/modprobe "+driver+"\n"), 0o644); err != nil {
		return fmt.Errorf("write %s: %w", dropIn, err)
	}
	_, _ = program.Run(ctx, "systemctl", "daemon-reload") // the drop-in is needed only from the next boot on
	return nil
}

// offerWatchdog offers to let keepone use a free watchdog of this machine. The default is no, because a watchdog
// resets the node with all its VMs.
func (m *Machine) offerWatchdog(ctx context.Context, devices []watchdog.Found) error {
	m.Watchdog = ""
	if file, err := config.LoadNode(m.c.NodeFile); err == nil && file.Watchdog.Device != "" {
		return nil
	}
	var free, other *watchdog.Found
	for i, device := range devices {
		switch {
		case device.Unfit != "":
		case device.Active:
			other = &devices[i]
		case free == nil || free.Driver == softdog:
			free = &devices[i]
		}
	}
	switch {
	case free == nil && other == nil:
		m.c.Notice("This node has no watchdog that keepone can use. keepone works without one. %s", watchdogManual)
		return nil
	case free == nil:
		m.c.Notice("Another program uses this node's watchdog, %s (%s), so keepone can't: often systemd's RuntimeWatchdogSec=.", other.Path, other.Driver)
		return nil
	case free.Driver == softdog:
		m.c.Notice("This node has only a software watchdog, %s. %s", free.Path, watchdogManual)
		return nil
	}
	agreed, err := m.a.Doubt(ctx, "watchdog", fmt.Sprintf("This node has a watchdog, %s (%s). Let keepone use it? It resets the node, with all its virtual machines, "+
		"if keepone-guard hangs for %s or can't stop a service that must not run here any more", free.Path, free.Driver, watchdogTimeout))
	switch {
	case err != nil:
		return err
	case !agreed:
		m.c.Notice("The watchdog %s stays unused. %s", free.Path, watchdogManual)
		return nil
	}
	m.Watchdog = free.Path
	return nil
}

// UseWatchdog writes the chosen watchdog to the settings of a new node file. An existing file is
// not changed.
func (m *Machine) UseWatchdog(file *config.NodeFile, created bool) {
	switch {
	case m.Watchdog == "":
	case created:
		file.Watchdog = config.Watchdog{Device: m.Watchdog, Timeout: watchdogTimeout}
	default:
		m.c.Notice("%s already exists. To use the watchdog, add this to it, and restart keeponed:", m.c.NodeFile)
		m.c.Show("\n[watchdog]\ndevice = %q\n\n", m.Watchdog)
	}
}
