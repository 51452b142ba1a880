package converged

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

const (
	// slowFailover is the longest failover that needs no warning.
	slowFailover = 20 * time.Second
	// outlookAge is the age of the oldest reading of Ceph that the status uses while Ceph responds.
	outlookAge  = 22 * time.Second
	repairLimit = 3 * time.Minute
)

// fillPool writes more objects than the logs of the placement groups keep, so that a new OSD needs a backfill. The
// backfill is slow, as with terabytes of data.
const fillPool = `ceph <<E
osd crush rule create-replicated hosts default host
osd pool set rbd crush_rule hosts
config set osd osd_recovery_sleep 2
config set osd osd_min_pg_log_entries 10
config set osd osd_max_pg_log_entries 20
config set osd osd_pg_log_trim_min 5
E
rados -p rbd bench 25 write -b 4096 -t 4 --max-objects 1500 --no-cleanup`

func backfillCase() lab.Case {
	c := harness.Setup{Spread: true, Timing: lab.CephDefaults, Edit: harness.LimitsByDefault, Takes: 4 * time.Minute, Alone: true}.Case("converged/backfill", holderLostDuringBackfill)
	c.CephOnDisk = true
	return c
}

// holderLostDuringBackfill gives each node a second OSD, and cuts the holder's power twice while Ceph fills them. The
// warning must end with the backfill.
func holderLostDuringBackfill(ctx context.Context, c *harness.Cluster) error {
	if _, err := harness.RunAsAdmin(ctx, c.Lab, fillPool); err != nil {
		return err
	}
	if err := harness.Each(c.Nodes(), func(n *lab.Node) error { return c.AddOSD(ctx, n) }); err != nil {
		return err
	}
	for range 2 {
		if err := loseHolderDuringBackfill(ctx, c); err != nil {
			return err
		}
	}
	if _, err := c.Ceph(ctx, "config", "set", "osd", "osd_recovery_sleep", "0.001"); err != nil {
		return err
	}
	return c.AwaitSaid(ctx, repairLimit, c.AnyUp(), []string{"status"}, "would survive the loss of any one machine")
}

func loseHolderDuringBackfill(ctx context.Context, c *harness.Cluster) error {
	isBackfilling := func() error {
		osds, err := c.Ceph(ctx, "osd", "stat")
		return errors.Join(err, harness.Contains("ceph osd stat", osds, []string{"6 up", "remapped pgs"}))
	}
	if err := errors.Join(harness.Await(ctx, repairLimit, "a backfill", isBackfilling), harness.Pass(ctx, outlookAge), isBackfilling()); err != nil {
		return err
	}
	var st struct{ Tolerance status.Tolerance }
	out, _ := c.AnyUp().Exec(ctx, c.Program(), "status", "-o", "json") // with a problem the exit code is 1
	if err := json.Unmarshal([]byte(out), &st); err != nil {
		return err
	}
	hasWarned := st.Tolerance.Answer != status.ToleranceYes && strings.Contains(fmt.Sprint(st.Tolerance), "Ceph")
	t, err := c.FailOver(ctx, slowFailover, harness.PowerCut)
	if t.From == nil || t.From.IsUp() || errors.Is(err, lab.ErrBroken) {
		return err
	}
	c.Logf("the verdict was %+v; the failover of %s: %.1f s, %v", st.Tolerance, t.From.Name, t.Event.Phases["total"], err)
	if err != nil && !hasWarned {
		return fmt.Errorf("the status has not warned of Ceph (%+v): %w", st.Tolerance, err)
	}
	return errors.Join(t.From.PowerOn(ctx), c.AwaitRunning(ctx, repairLimit), c.AwaitCandidates(ctx, repairLimit))
}
