//go:build cgo

package lxc

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/program"
)

const sysNet = "/sys/class/net"

// bridge is what LXC finds out about the bridge of a link.
type bridge struct {
	isOpenVSwitch bool // LXC assumes that of every link that is not a Linux bridge
	lacksDefault  bool // a new port of this Linux bridge is in no VLAN
}

func readBridge(dir, name string) bridge {
	if _, err := os.Stat(filepath.Join(dir, name)); name == "" || err != nil {
		return bridge{}
	}
	if _, err := os.Stat(filepath.Join(dir, name, "bridge")); err != nil {
		return bridge{isOpenVSwitch: true}
	}
	pvid, _ := os.ReadFile(filepath.Join(dir, name, "bridge/default_pvid")) // missing in a kernel without VLAN filtering
	return bridge{lacksDefault: strings.TrimSpace(string(pvid)) == "0"}
}

// vlanItem returns the item that makes the container's port an untagged member of one VLAN, and of no other. LXC applies
// it at each reboot too, before the container's end of the link is up.
func vlanItem(b bridge, port string, vlan int) [2]string {
	if b.lacksDefault {
		// LXC 5.0 removes the default VLAN from the port even if there is none, and fails.
		return [2]string{"lxc.net.0.script.up", fmt.Sprintf("/bin/sh -c 'bridge vlan add dev %s vid %d pvid untagged'", port, vlan)}
	}
	return [2]string{"lxc.net.0.veth.vlan.id", strconv.Itoa(vlan)}
}

// Timeouts for ovs-vsctl, which normally takes milliseconds.
const (
	ovsTimeout       = 10 * time.Second
	unusedOVSTimeout = time.Second // if the container does not need Open vSwitch
)

// removeStalePorts removes the container's ports from Open vSwitch, whose database keeps them when LXC is killed or the
// node loses power. LXC can't add a port that exists, and Open vSwitch would also claim a new link of that name that is meant
// for a Linux bridge. bridges lists the bridges of this start.
func removeStalePorts(ports, bridges []string) error {
	isNeeded := slices.ContainsFunc(bridges, func(name string) bool { return readBridge(sysNet, name).isOpenVSwitch })
	_, noDatabase := os.Stat(filepath.Join(cmp.Or(os.Getenv("OVS_RUNDIR"), "/var/run/openvswitch"), "db.sock"))
	if len(ports) == 0 || (!isNeeded && noDatabase != nil) {
		return nil
	}
	timeout := unusedOVSTimeout
	if isNeeded {
		timeout = ovsTimeout
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	argv := []string{"ovs-vsctl"}
	for _, port := range ports {
		argv = append(argv, "--", "--if-exists", "del-port", port)
	}
	if _, err := program.Run(ctx, argv...); err != nil && isNeeded {
		return fail(fault.CodeContainerStart, "the container's old ports can't be removed from Open vSwitch: %v. "+
			"Check that ovsdb-server and ovs-vswitchd are running", err)
	}
	return nil
}
