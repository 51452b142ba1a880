package opennebula

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

const (
	// driverBound is longer than keeponed's pause between two looks at drivers that fail.
	driverBound = 45 * time.Second

	// newDriver adds a driver as an upgrade of OpenNebula does. It loads only when the file $0 exists,
	// so oned answers before that only if it does not wait for it.
	newDriver = `printf '#!/bin/bash\nuntil [ -e %s ]; do sleep 0.1; done\nexec ` + lab.DriverDir + `/one_tm\n' $0 >` + lab.DriverDir + `/one_new
chmod 755 ` + lab.DriverDir + `/one_new
sed -i '1a MAD = [ EXECUTABLE = "one_new", ARGUMENTS = "-t 1" ]' /etc/one/oned.conf`

	// breakDriver makes the driver $0 end while it loads, as one with a missing library does.
	breakDriver = `cd ` + lab.DriverDir + ` && cp -p $0 $0.good && printf '#!/bin/bash\nsleep 0.3\nexit 1\n' >$0`
)

// fastStart sets up a front-end with SQLite, which then gets a new driver and a broken one. After a
// power cut it answers without waiting for either. Status names the broken one until it is repaired.
func fastStart(ctx context.Context, c *harness.Cluster) error {
	if err := c.SetUpWithoutHosts(ctx, "Installed the fast start", "its drivers load at the same time"); err != nil {
		return err
	}
	if err := errors.Join(inHolder(ctx, c, newDriver, "/run/may-load"), inHolder(ctx, c, breakDriver+" && sync -f .", "one_market"), c.AwaitSettled(ctx)); err != nil {
		return err
	}
	t, err := c.FailOver(ctx, time.Minute, harness.PowerCut)
	if err := errors.Join(err, harness.NothingLost(t.Verdict)); err != nil {
		return err
	}
	ask := c.AnyUp(t.To)
	if err := errors.Join(
		c.Says(ctx, ask, []string{"explain", strconv.FormatUint(t.Event.ID, 10)}, "until the container ran, and OpenNebula"),
		inHolder(ctx, c, `touch $0`, "/run/may-load"),
		c.AwaitSaid(ctx, driverBound, ask, harness.Look, `a driver of OpenNebula can't start`, `\"one_market -t 15\" ends right after its start"`, `"keeponeSeconds"`),
		inHolder(ctx, c, `systemctl is-system-running --wait; ! systemctl is-active $0 && systemctl start $0 && systemctl is-active $0`, "mariadb"),
	); err != nil {
		return err
	}
	if out, err := c.Keepone(ctx, ask, "opennebula", "setup", harness.Service, "--check"); err == nil || harness.Contains("it", out, []string{"BAD  drivers"}) != nil {
		return fmt.Errorf("--check does not fail for the driver: %s", out)
	}
	if err := errors.Join(inHolder(ctx, c, `cd `+lab.DriverDir+` && mv $0.good $0`, "one_market"), awaitNoDriverFails(ctx, c)); err != nil {
		return err
	}
	return errors.Join(
		c.Says(ctx, ask, []string{"opennebula", "setup", harness.Service, "--remove"}, "Removed the fast start"),
		inHolder(ctx, c, `! ls -d /usr/local/lib/keepone && ! systemctl cat $0 mariadb | grep keepone`, "opennebula"),
	)
}

// brokenDriver: without the fast start oned ends if a driver fails, and so do a rehearsal and an
// upgrade. With it oned answers, and they must fail all the same.
func brokenDriver(ctx context.Context, c *harness.Cluster) error {
	for _, args := range [][]string{{"rehearse", harness.Service}, {"upgrade", harness.Service, "--auto-rollback", "--yes"}} {
		out, err := c.Keepone(ctx, c.AnyUp(), append(append([]string{"service"}, args...), "--", "/bin/sh", "-c", breakDriver, "one_tm")...)
		if err == nil {
			return fmt.Errorf("%s succeeded: %s", args[0], out)
		}
		if err := harness.Contains(args[0], out, []string{"one_tm -t 15"}); err != nil {
			return err
		}
	}
	return errors.Join(
		c.AwaitRunning(ctx, harness.FormLimit), awaitNoDriverFails(ctx, c),
		inHolder(ctx, c, `! ls `+lab.DriverDir+`/$0.good && `+harness.HostProgram+` drivers`, "one_tm"),
	)
}

// inHolder runs a shell script in the running container, with its only argument as $0.
func inHolder(ctx context.Context, c *harness.Cluster, script, argument string) error {
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	if out, err := insideWith(ctx, c, holder, script, argument); err != nil {
		return fmt.Errorf("in the container: %s: %w: %s", script, err, out)
	}
	return nil
}

func awaitNoDriverFails(ctx context.Context, c *harness.Cluster) error {
	return harness.Await(ctx, driverBound, "a status without a driver that fails", func() error {
		out, _ := c.Keepone(ctx, c.AnyUp(), harness.Look...)
		if harness.Contains("status", out, []string{"a driver of OpenNebula"}) == nil {
			return errors.New("it still names one")
		}
		return harness.Contains("status", out, []string{`"state": "running"`})
	})
}
