//go:build cgo

package lxc

import (
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// When a container reboots, LXC itself starts the next init with the configuration of the first
// start. Hooks repeat what the first start did outside of that configuration. They run on the host,
// and the container starts even if they fail.

// hooks returns the hooks. They run at the first start too.
func hooks(o Options) (items [][2]string) {
	if o.Cgroup != "" {
		items = append(items, [2]string{"lxc.hook.pre-start", cgroupHook(o.Cgroup)})
	}
	if o.Network.Bridge != "" && hasIPv6(o.Network) {
		items = append(items, [2]string{"lxc.hook.start-host", ipv6Hook(o.Network)})
	}
	return items
}

// cgroupHook returns the hook that moves LXC's monitor back to its first cgroup. At each reboot LXC
// leaves the monitor one cgroup further down and starts the next init from there. The kernel allows
// no process beside cgroups with controllers, so the hook first removes the controllers of the last
// init's cgroup.
func cgroupHook(cgroup string) string {
	return fmt.Sprintf(`/bin/sh -c 'cd "%s" || exit 0; for c in $(cat cgroup.subtree_control); do echo -$c >cgroup.subtree_control; done; `+
		`echo $PPID >cgroup.procs; :'`, cgroup)
}

// ipv6Hook returns the hook that gives the container its IPv6 addresses before its init runs, see
// setIPv6.
func ipv6Hook(n core.NetworkSpec) string {
	const inside = `nsenter -t $LXC_PID -n ip -6 `
	var commands []string
	for _, a := range n.Addresses {
		if !a.Addr().Is4() {
			commands = append(commands, fmt.Sprintf("%saddr replace %s dev %s nodad", inside, a, linkInside))
		}
	}
	if n.Gateway.Is6() {
		commands = append(commands, fmt.Sprintf("%sroute replace default via %s dev %s", inside, n.Gateway, linkInside))
	}
	return fmt.Sprintf("/bin/sh -c '%s; :'", strings.Join(commands, "; "))
}
