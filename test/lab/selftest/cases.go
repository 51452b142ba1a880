package selftest

import (
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// Cases returns the cases of this package.
func Cases() []lab.Case {
	return []lab.Case{
		{Name: "lab/actions", OnHost: actions},
		{Name: "lab/bmc-power", Nodes: 2, NoCeph: true, Run: bmcPower},
		{Name: "lab/bmc-faults", Nodes: 2, NoCeph: true, Run: bmcFaults},
		{Name: "lab/clean-after-end", OnHost: cleanAfter(syscall.SIGTERM)},
		{Name: "lab/clean-after-ctrl-c", OnHost: cleanAfter(syscall.SIGINT)},
		{Name: "lab/clean-after-kill", OnHost: cleanAfter(syscall.SIGKILL)},
		{Name: "lab/side-by-side", OnHost: sideBySide},
		{Name: "lab/power", Nodes: 2, NoCeph: true, Run: power},
		{Name: "lab/isolate", Nodes: 3, NoCeph: true, Run: isolate},
		{Name: "lab/pause", Nodes: 2, NoCeph: true, Run: pause},
		{Name: "lab/daemons", Nodes: 1, NoCeph: true, Run: daemons},
		{Name: "lab/node-is-shut-off", Nodes: 1, NoCeph: true, Run: isolation},
		{Name: "lab/pacemaker", NoCeph: true, Limit: 90 * time.Second, Run: pacemaker},
		{Name: "lab/ceph", Nodes: 1, Run: ceph},
		{Name: "lab/ceph-spread", CephSpread: true, Limit: 2 * time.Minute, Run: cephSpread},
		{Name: "lab/writers", Nodes: 2, LogWriters: true, Run: writers},
		{Name: "lab/container", Nodes: 1, NoCeph: true, Needs: []string{lab.FrontendProgram}, Run: container},
	}
}
