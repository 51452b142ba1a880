//go:build cgo

// Package lxc starts a service's container, whose files are all on the volume, and runs commands in
// it. Only short-lived helper processes call it: LXC forks, and its monitor must not be a child of
// the daemon. Stopping a container needs no LXC, but signals and the cgroup (pkg/node/release).
package lxc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	golxc "github.com/lxc/go-lxc"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/lxc/lxcspec"
)

// Options of a start. LXC takes the last part of Dir as the container's name and the rest as its
// path, so that its own tools work: lxc-attach -P VOLUMES -n SERVICE.
type Options struct {
	Dir     string // the mounted volume with config and rootfs
	RunDir  string // run directory of the service, for LXC's log
	Network core.NetworkSpec
	Link    string // name of the veth pair's host end
	Cgroup  string // absolute path of this process's cgroup; those of the container are below it
	Console string // file for the output on the container's console
	// HostSocket is the directory that the container gets as lxcspec.HostSocketDir. Empty: none. An isolated
	// container does not get it.
	HostSocket string
	// Shares are bound into the container. An isolated container does not get them.
	Shares []core.ShareSpec
	// Isolated replaces the links, hooks and host directories of the container's config by a
	// loopback device. Network and Link are not used then.
	Isolated bool
	HostName string // if the container's config has none; empty: the container's name
	Profile  string // source of a prepared AppArmor profile, see InstallProfile; empty: none
}

// Started describes a container whose init runs.
type Started struct {
	InitPID    int // in this process's PID namespace
	HaltSignal int // signal on which init shuts down
	// Omitted lists the host's directories that an isolated container does not get.
	Omitted []string `json:",omitempty"`
}

func fail(code fault.Code, format string, args ...any) error {
	return &fault.Failure{Code: code, Message: fmt.Sprintf(format, args...)}
}

func (o Options) name() string { return filepath.Base(o.Dir) }

// consoleSize is the size at which LXC empties the console file.
const consoleSize = "256KB"

func logFile(runDir string) string { return filepath.Join(runDir, "lxc.log") }

// Start starts the container and returns when its init runs. LXC's monitor continues in a session of its own after
// this process has exited. If ctx is done first, the outcome is Unknown.
func Start(ctx context.Context, o Options) (Started, error) {
	for _, name := range []string{"config", "rootfs"} {
		if _, err := os.Stat(filepath.Join(o.Dir, name)); err != nil {
			return Started{}, fail(fault.CodeContainerConfig, "the volume has no %s at its top: %v", name, err)
		}
	}
	type result struct {
		started Started
		err     error
	}
	done := make(chan result, 1)
	go func() { // returns with the call of LXC, or with this process
		started, err := start(o)
		done <- result{started, err}
	}()
	select {
	case r := <-done:
		return r.started, r.err
	case <-ctx.Done():
		return Started{}, fail(fault.CodeUnknown, "container %s did not start in time: %s", o.name(), loggedErrors(logFile(o.RunDir)))
	}
}

func start(o Options) (Started, error) {
	c, err := load(o)
	if err != nil {
		return Started{}, err
	}
	defer func() { _ = c.Release() }()
	omitted, err := configure(c, o)
	if err != nil {
		return Started{}, err
	}
	removeEmptyCgroups(o.Cgroup)
	if err := c.Start(); err != nil {
		return Started{}, fail(fault.CodeContainerStart, "container %s did not start: %s", o.name(), startErrors(o.RunDir, err))
	}
	pid := c.InitPid()
	if pid <= 0 {
		return Started{}, fail(fault.CodeContainerStart, "container %s exited as soon as it started: %s", o.name(), loggedErrors(logFile(o.RunDir)))
	}
	if err := setIPv6(pid, o.Network); err != nil {
		return Started{}, fail(fault.CodeContainerStart, "container %s runs, but its IPv6 address can't be set: %v", o.name(), err)
	}
	signal := int(unix.SIGPWR)
	if items := c.ConfigItem("lxc.signal.halt"); len(items) > 0 {
		signal = parseSignal(items[0], signal)
	}
	return Started{InitPID: pid, HaltSignal: signal, Omitted: omitted}, nil
}

func load(o Options) (*golxc.Container, error) {
	// The log has only the messages of this start.
	if err := os.WriteFile(logFile(o.RunDir), nil, 0o600); err != nil {
		return nil, fmt.Errorf("create lxc log: %w", err)
	}
	c, err := golxc.NewContainer(o.name(), filepath.Dir(o.Dir))
	if err != nil {
		return nil, fail(fault.CodeContainerConfig, "the container's config is invalid: %s%s", configError(o, err), appArmorAdvice(o.Dir))
	}
	if err := errors.Join(c.SetLogFile(logFile(o.RunDir)), c.SetLogLevel(golxc.WARN)); err != nil {
		return nil, errors.Join(fmt.Errorf("set lxc log: %w", err), c.Release())
	}
	return c, nil
}

// configError reads the config once more, as that of a container that does not exist. LXC then logs
// what is wrong with it.
func configError(o Options, otherwise error) string {
	c, err := golxc.NewContainer(o.name(), filepath.Join(o.RunDir, "lxc"))
	if err != nil {
		return otherwise.Error()
	}
	defer func() { _ = c.Release() }()
	if err := errors.Join(c.SetLogFile(logFile(o.RunDir)), c.SetLogLevel(golxc.WARN)); err != nil {
		return otherwise.Error()
	}
	if err := c.LoadConfigFile(filepath.Join(o.Dir, "config")); err != nil {
		return startErrors(o.RunDir, err)
	}
	return otherwise.Error()
}

// configure sets what the volume must not choose: paths, links, cgroup and log. omitted is that of
// Started.
func configure(c *golxc.Container, o Options) (omitted []string, err error) {
	if ids := c.ConfigItem("lxc.idmap"); len(ids) > 0 && ids[0] != "" {
		return nil, fail(fault.CodeContainerConfig, "the container's config contains lxc.idmap, with which it can't run here: LXC would access keepone's "+
			"directories as another user. Remove lxc.idmap, and give the files below rootfs the owners that the container should see")
	}
	items := [][2]string{
		{"lxc.log.file", logFile(o.RunDir)},
		{"lxc.log.level", "WARN"},
		{"lxc.rootfs.path", "dir:" + filepath.Join(o.Dir, "rootfs")},
		// I5: the container and LXC's monitor stay below this process's cgroup, so that containment
		// kills them all.
		{"lxc.cgroup.relative", "1"},
		{"lxc.console.logfile", o.Console},
		{"lxc.console.size", consoleSize},
	}
	if uts := c.ConfigItem("lxc.uts.name"); len(uts) == 0 || uts[0] == "" {
		items = append(items, [2]string{"lxc.uts.name", cmp.Or(o.HostName, o.name())})
	}
	connections, omitted, err := o.connections(c)
	if err != nil {
		return nil, err
	}
	items = append(items, connections...)
	items = append(items, preparedProfile(c, o)...)
	items = append(items, quickUnload(c, o)...)
	for _, item := range items {
		if err := c.SetConfigItem(item[0], item[1]); err != nil {
			return nil, fail(fault.CodeContainerConfig, "LXC refuses %s = %s: %s", item[0], item[1], startErrors(o.RunDir, err))
		}
	}
	// Go closes its file descriptors on exec, but the monitor only forks: it would keep the
	// service's lock.
	return omitted, errors.Join(c.WantDaemonize(true), c.WantCloseAllFds(true))
}

// hostSocket returns the entry that mounts the directory of the host socket. In most containers /dev is a
// file system of its own, so that nothing is written to the volume. A socket can be used on a read-only
// mount. The container starts even if the mount fails.
func hostSocket(dir string) [][2]string {
	if dir == "" {
		return nil
	}
	inside := strings.TrimPrefix(lxcspec.HostSocketDir, "/")
	return [][2]string{{"lxc.mount.entry", fmt.Sprintf("%s %s none bind,ro,nosuid,nodev,noexec,create=dir,optional 0 0", dir, inside)}}
}

// linkInside is the name of the service's link in the container.
const linkInside = "eth0"

// network returns the configuration of the service's own link with its IPv4 addresses, see setIPv6
// for the others. Without a bridge the container has only a loopback device.
func network(n core.NetworkSpec, link string) [][2]string {
	if n.Bridge == "" {
		return [][2]string{{"lxc.net.0.type", "empty"}}
	}
	items := [][2]string{
		{"lxc.net.0.type", "veth"},
		{"lxc.net.0.link", n.Bridge},
		{"lxc.net.0.name", linkInside},
		{"lxc.net.0.flags", "up"},
	}
	if link != "" {
		items = append(items, [2]string{"lxc.net.0.veth.pair", link})
	}
	if n.VLAN != 0 {
		items = append(items, vlanItem(readBridge(sysNet, n.Bridge), link, n.VLAN))
	}
	if n.MAC != "" {
		items = append(items, [2]string{"lxc.net.0.hwaddr", n.MAC})
	}
	for _, a := range n.Addresses {
		if a.Addr().Is4() {
			items = append(items, [2]string{"lxc.net.0.ipv4.address", a.String()})
		}
	}
	if n.Gateway.Is4() {
		items = append(items, [2]string{"lxc.net.0.ipv4.gateway", n.Gateway.String()})
	}
	return items
}

// removeEmptyCgroups removes empty cgroups that a killed monitor left. A cgroup with processes
// stays.
func removeEmptyCgroups(cgroup string) {
	if cgroup == "" {
		return
	}
	entries, err := os.ReadDir(cgroup)
	if err != nil {
		return
	}
	for _, e := range entries {
		if e.IsDir() {
			dir := filepath.Join(cgroup, e.Name())
			removeEmptyCgroups(dir)
			_ = os.Remove(dir)
		}
	}
}

// parseSignal parses LXC's value of lxc.signal.halt: a number, or the name in the config.
func parseSignal(text string, otherwise int) int {
	if n, err := strconv.Atoi(text); err == nil && n > 0 {
		return n
	}
	if n := unix.SignalNum(text); n > 0 {
		return int(n)
	}
	return otherwise
}
