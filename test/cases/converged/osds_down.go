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
	markDown := func() error {
		_, err := c.Ceph(ctx, "osd", "down", "0", "1", "2")
		return err
	}
	awaitUp := func() error {
		return harness.Await(ctx, time.Minute, "all OSDs to be up", func() error { return osdsAreUp(ctx, c) })
	}
	err = harness.InTurn(
		acknowledged,
		// Clients fetch the new map when they lose a connection, and then stall.
		markDown, func() error { return disconnectFromOSDs(ctx, c) }, awaitUp, acknowledged,
		// Otherwise they go on with their old map, and only new clients would wait.
		func() error { return c.AwaitCandidates(ctx, time.Minute) },
		markDown, awaitUp, acknowledged,
	)
	if err != nil {
		return err
	}
	client.Stop()
	verdict, err := client.Verify(ctx)
	return errors.Join(err, harness.NothingLost(verdict), c.StaysAt(ctx, holder, epoch), neverFailed(ctx, c, holder))
}

func disconnectFromOSDs(ctx context.Context, c *harness.Cluster) error {
	return harness.Each(c.Nodes(), func(n *lab.Node) error {
		_, err := n.Exec(ctx, "ss", "--tcp", "--kill", "dport >= :6800 and dport <= :7568")
		return err
	})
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
