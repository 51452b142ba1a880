package converged

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// allOSDsDown marks all OSDs down in one map, as the monitors sometimes do after the reboot of a switch. Ceph does not recover
// from that by itself. The OSDs must rejoin before the probes restart the front-end.
func allOSDsDown(ctx context.Context, c *harness.Cluster) error {
	if err := errors.Join(c.AwaitSettled(ctx), c.AwaitCephAtRest(ctx)); err != nil {
		return err
	}
	holder, epoch, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	client := c.PatientClient(ctx, c.Address)
	defer client.Stop()
	acknowledged := func() error {
		_, err := client.AwaitAck(ctx, time.Now(), time.Minute)
		return err
	}
	if err := acknowledged(); err != nil {
		return err
	}
	began := time.Now()
	if _, err := c.Ceph(ctx, "osd", "down", "0", "1", "2"); err != nil {
		return err
	}
	// Clients would go on with their old map. They fetch the new one when they lose a connection, as they do with the switch.
	err = harness.Each(c.Nodes(), func(n *lab.Node) error {
		_, err := n.Exec(ctx, "ss", "--tcp", "--kill", "dport >= :6800 and dport <= :7568")
		return err
	})
	if err != nil {
		return err
	}
	if err := harness.Await(ctx, time.Minute, "all OSDs to be up", func() error { return osdsAreUp(ctx, c) }); err != nil {
		return err
	}
	if err := acknowledged(); err != nil {
		return err
	}
	c.Logf("the front-end accepts writes again after %.1f s", time.Since(began).Seconds())
	client.Stop()
	verdict, err := client.Verify(ctx)
	return errors.Join(err, harness.NothingLost(verdict), c.StaysAt(ctx, holder, epoch), neverFailed(ctx, c, holder))
}

func osdsAreUp(ctx context.Context, c *harness.Cluster) error {
	text, err := c.Ceph(ctx, "osd", "stat", "--format", "json")
	if err != nil {
		return err
	}
	var osds struct {
		All int `json:"num_osds"`
		Up  int `json:"num_up_osds"`
	}
	if err := json.Unmarshal([]byte(text), &osds); err != nil {
		return err
	}
	if osds.All == 0 || osds.Up < osds.All {
		return fmt.Errorf("%d of %d are up", osds.Up, osds.All)
	}
	return nil
}
