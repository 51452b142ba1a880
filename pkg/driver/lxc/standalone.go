//go:build cgo

package lxc

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/lxc/lxcspec"
)

// StandaloneConfig returns the config with which LXC itself runs the container of a service from dir. own is the config on the
// service's volume.
func StandaloneConfig(own string, service core.ServiceSpec, dir string) (string, error) {
	kept, values := withoutReplacedKeys(own)
	// The host's end of a link gets a name only if a script needs one, because Open vSwitch keeps it after a power cut.
	name := "lx-" + string(service.Name)
	port := lxcspec.HostLinks(name[:min(len(name), maxLinkName)])
	more, err := moreLinks(func(key string) string { return values[key] }, string(service.Name), port)
	if err != nil {
		return "", err
	}
	needsName := service.Network.VLAN != 0 && readBridge(sysNet, service.Network.Bridge).lacksDefault
	if !needsName {
		port[0] = ""
	}
	items := slices.Concat(
		[][2]string{
			{"lxc.rootfs.path", "dir:" + filepath.Join(dir, "rootfs")},
			{"lxc.uts.name", cmp.Or(values["lxc.uts.name"], string(service.Name))},
			{"lxc.start.auto", "1"},
		},
		network(service.Network, port[0]),
		hooks(Options{Network: service.Network}),
		slices.DeleteFunc(more, func(item [2]string) bool { return strings.HasSuffix(item[0], ".veth.pair") }),
		standaloneShares(service.Shares),
	)
	var config strings.Builder
	config.WriteString(kept + "\n# Added by keepone leave.\n")
	for _, item := range items {
		fmt.Fprintf(&config, "%s = %s\n", item[0], item[1])
	}
	return config.String(), nil
}

const maxLinkName = 15

// withoutReplacedKeys returns a config without the lines that StandaloneConfig writes itself, and the last value of each key. As in
// LXC, the key lxc.net lists the types of the links.
func withoutReplacedKeys(config string) (kept string, values map[string]string) {
	values = map[string]string{}
	var lines []string
	for line := range strings.Lines(config) {
		key, value, _ := strings.Cut(line, "=")
		key, value = strings.TrimSpace(key), strings.TrimSpace(value)
		values[key] = value
		if strings.HasPrefix(key, "lxc.net.0.") || slices.Contains([]string{"lxc.rootfs.path", "lxc.uts.name", "lxc.start.auto"}, key) {
			continue
		}
		if strings.HasPrefix(key, "lxc.net.") && strings.HasSuffix(key, ".type") {
			values["lxc.net"] += " " + value
		}
		lines = append(lines, strings.TrimRight(line, "\n")+"\n")
	}
	return strings.Join(lines, ""), values
}

// standaloneShares binds the shares. The container does not start without one that it needs, because OpenNebula would take the
// empty mount point for its datastore.
func standaloneShares(shares []core.ShareSpec) (items [][2]string) {
	byPath := func(a, b core.ShareSpec) int { return cmp.Compare(a.Path, b.Path) } // a share comes before those inside it
	for _, s := range slices.SortedFunc(slices.Values(shares), byPath) {
		items = append(items, bindEntry(s))
		if !s.Optional {
			items = append(items, [2]string{"lxc.hook.pre-start", shell.Join("/bin/sh", "-c", `mountpoint "$1"`, "sh", s.Mount)})
		}
	}
	return items
}
