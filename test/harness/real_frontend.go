package harness

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// This file contains what a cluster with a real OpenNebula needs in addition.

const (
	// roomOfRealFrontend is the free space of its volume in MiB.
	roomOfRealFrontend = 1024
	// firstRealStart covers the creation of OpenNebula's database.
	firstRealStart = 3 * time.Minute
)

var timingOfStandIn = regexp.MustCompile(`(?m)^(start_limit|stop_limit|interval|timeout|failures) = .*\n`)

// withTimingOfRealFrontend gives the service and its probe the default timing.
func withTimingOfRealFrontend(c *Cluster) {
	c.Document = timingOfStandIn.ReplaceAllString(c.Document, "")
}

// AwaitFirstStart waits until a new front-end runs, and accepts Session.
func (c *Cluster) AwaitFirstStart(ctx context.Context) error {
	if !c.HasRealFrontend() {
		return c.AwaitRunning(ctx, c.system.startBound())
	}
	var holder *lab.Node
	err := Await(ctx, firstRealStart, "the first start of OpenNebula", func() (err error) {
		holder, _, err = c.Holder(ctx, c.AnyUp())
		return err
	})
	if err != nil {
		return err
	}
	if err := c.setPassword(ctx, holder); err != nil {
		return fmt.Errorf("set oneadmin's password: %w", err)
	}
	return c.AwaitRunning(ctx, FormLimit)
}

// setPassword gives oneadmin the lab's password. The scheduler of OpenNebula 6 reads it only when it starts.
func (c *Cluster) setPassword(ctx context.Context, holder *lab.Node) error {
	const authFile = "/var/lib/one/.one/one_auth"
	old, err := holder.Exec(ctx, "cat", VolumeDir+"/rootfs"+authFile)
	if err != nil {
		return err
	}
	if _, err := lab.CallOned(ctx, c.Address, strings.TrimSpace(old), "one.user.passwd", 0, FrontendPassword); err != nil {
		return err
	}
	return c.Inside(ctx, holder, "sh", "-c", `echo "$0" >"$1" && systemctl try-restart --no-block 'opennebula-schedule[r].service'`, Session, authFile)
}
