//go:build cgo

package lxc

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	golxc "github.com/lxc/go-lxc"

	"github.com/keepone-ha/keepone/pkg/base/fault"
)

// isolate removes each way out of the container from its configuration: links, shared namespaces,
// hooks, which run on the host, and directories of the host that the container could change. Those
// may be the real service's. The container gets a network with a loopback device only. omitted has
// the directories.
func isolate(c *golxc.Container) (items [][2]string, omitted []string, err error) {
	keys := []string{"lxc.net", "lxc.hook", "lxc.mount.fstab", "lxc.namespace.keep", "lxc.namespace.clone"}
	for _, kind := range []string{"cgroup", "ipc", "mnt", "net", "pid", "user", "uts"} {
		keys = append(keys, "lxc.namespace.share."+kind)
	}
	entries := c.ConfigItem("lxc.mount.entry")
	for _, key := range append(keys, "lxc.mount.entry") {
		if err := c.ClearConfigItem(key); err != nil {
			return nil, nil, fail(fault.CodeContainerConfig, "LXC does not remove %s from the container's config: %v", key, err)
		}
	}
	items = [][2]string{{"lxc.net.0.type", "empty"}, {"lxc.net.0.flags", "up"}}
	for _, entry := range entries {
		switch {
		case strings.TrimSpace(entry) == "":
		case escapesContainer(entry):
			omitted = append(omitted, strings.Fields(entry)[0])
		default:
			items = append(items, [2]string{"lxc.mount.entry", entry})
		}
	}
	return items, omitted, nil
}

// escapesContainer reports whether the container could change something outside of it through an entry of
// lxc.mount.entry, or reach a server by a socket. The kernel's own file systems don't count.
func escapesContainer(entry string) bool {
	fields := strings.Fields(entry)
	if len(fields) < 4 {
		return true
	}
	source, options := filepath.Clean(fields[0]), strings.Split(fields[3], ",")
	below := func(dirs ...string) bool {
		return slices.ContainsFunc(dirs, func(dir string) bool { return source == dir || strings.HasPrefix(source, dir+"/") })
	}
	bind := slices.Contains(options, "bind") || slices.Contains(options, "rbind")
	switch {
	case below("/sys", "/proc"):
		return false
	case bind && slices.Contains(options, "ro"):
		return below("/run", "/var/run", "/dev") || !filepath.IsAbs(source) || isSocket(source)
	}
	return bind || strings.ContainsAny(source, "/:") // a device, or a share such as nas:/one
}

func isSocket(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().Type() == os.ModeSocket
}

// connections returns the configuration of the container's links, and of what else connects it to
// the host.
func (o Options) connections(c *golxc.Container) (items [][2]string, omitted []string, err error) {
	if !o.Isolated {
		links, err := linkItems(c, o)
		if err != nil {
			return nil, nil, err
		}
		shares, err := shareItems(o.Shares, checkShares(o.Shares))
		return slices.Concat(links, hooks(o), hostSocket(o.HostSocket), shares), nil, err
	}
	items, omitted, err = isolate(c)
	if err != nil {
		return nil, nil, fmt.Errorf("isolate container: %w", err)
	}
	return append(items, hooks(Options{Cgroup: o.Cgroup})...), omitted, nil
}
