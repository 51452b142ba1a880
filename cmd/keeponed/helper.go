//go:build cgo

package main

import (
	"context"
	"errors"
	"io"
	"os"
	"strconv"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/activate"
	"github.com/keepone-ha/keepone/pkg/node/guard"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/opennebula/daemon"
	"github.com/keepone-ha/keepone/pkg/volume/jobs"
)

var errHelper = errors.New("usage: keeponed helper NAME: started by the daemon, not by hand")

// helperSets lists the helper processes that start and fence services, and those of each feature.
var helperSets = []map[string]helper.Helper{
	{
		"activate":  {Run: helper.WithoutArguments(helperActivate), Inherited: true},
		"map":       {Run: helper.WithoutArguments(helperMap)},
		"rollback":  {Run: helper.WithoutArguments(helperRollback)},
		"blocklist": {Run: helperBlocklist},
		"exec":      {Run: helperExec, Inherited: true},
	},
	{activate.ReadAheadHelper: {Run: activate.HelpReadAhead}},
	{"restore-monitors": {Run: helperRestoreMonitors}},
	jobs.Helpers,
	{daemon.LocksHelper: {Run: helper.WithoutArguments(helperLocks)}},
	{daemon.FenceHelper: {Run: helper.WithoutArguments(helperStorageFence)}},
}

// runHelper runs one of the helper processes, which call Ceph and LXC for the daemon, so that the
// daemon itself can't hang in them.
func runHelper(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) error {
	if len(args) == 0 {
		return errHelper
	}
	// The kernel named the process after its path: exe, for helper.Self.
	_ = os.WriteFile("/proc/self/comm", []byte("keeponed"), 0o600)
	for _, byName := range helperSets {
		if h, known := byName[args[0]]; known {
			if !h.Inherited {
				pki.Conceal()
			}
			return h.Run(ctx, args[1:], stdin, stdout, stderr)
		}
	}
	return errHelper
}

// guardLease queries this node's guard, which may start later than this process.
type guardLease struct{ runDir string }

func (g guardLease) Lease(ctx context.Context, service core.ServiceName, epoch core.Epoch) (boottime.Time, bool, error) {
	client, err := guard.Dial(g.runDir)
	if err != nil {
		return 0, false, err
	}
	defer func() { _ = client.Close() }()
	return client.Lease(ctx, service, epoch)
}

// avoidOOMKiller asks the kernel to spare this process when memory is short, because a killed mapper is a lost
// volume. It does nothing if the process lacks the capability.
func avoidOOMKiller() {
	const spared = -900 // killed after containers, and before what must run for a fence
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte(strconv.Itoa(spared)), 0o600)
}
