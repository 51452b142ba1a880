package app

import (
	"fmt"
	"os"
	"testing"
	"testing/fstest"
	"time"
)

func TestManagerUptime(t *testing.T) {
	// The test's own process stands for a daemon, so that the kernel has its start time.
	named := func(name string) fstest.MapFS {
		return fstest.MapFS{fmt.Sprint(os.Getpid(), "/comm"): {Data: []byte(name + "\n")}}
	}
	now := startOf(os.Getpid()).Add(time.Minute)
	for _, daemon := range []string{"pacemakerd", "pacemaker-execd"} {
		var start managerStart
		if got := start.uptime(named("corosync"), now); got != 0 {
			t.Errorf("without Pacemaker: %s", got)
		}
		if got := start.uptime(named(daemon), now); got != time.Minute {
			t.Errorf("with %s: %s, expected a minute", daemon, got)
		}
		if got := start.uptime(fstest.MapFS{}, now); got != time.Minute {
			t.Errorf("after %s has exited: %s, expected a minute", daemon, got)
		}
	}
}
