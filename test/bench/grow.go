package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// phaseGap is the longest time for which a client got no answer.
const phaseGap = "gap"

// measureGrow measures `keepone volume grow` while a client writes.
func measureGrow(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	holder, client, err := c.BusyHolder(ctx)
	if err != nil {
		return harness.Sample{}, err
	}
	defer client.Stop()
	began := time.Now()
	if _, err := c.Keepone(ctx, c.AnyUp(holder), "volume", "grow", harness.Service, "--size", "+64M"); err != nil {
		return harness.Sample{}, err
	}
	took := time.Since(began)
	if _, err := client.AwaitAck(ctx, time.Now(), 10*time.Second); err != nil {
		return harness.Sample{}, err
	}
	client.Stop()
	v, err := client.Verify(ctx)
	return harness.Sample{Value: took.Seconds(), Phases: map[string]float64{phaseGap: client.GapAround(began).Length().Seconds()}}, errors.Join(err, harness.NothingLost(v))
}

// stockGrow grows the volume of the stock stack as an operator does by hand: stop the service, grow the
// image, check and grow its file system, start the service.
func stockGrow(ctx context.Context, s *stock) (harness.Sample, error) {
	holder, err := s.holder(ctx)
	if err != nil {
		return harness.Sample{}, err
	}
	client := s.Client(ctx, s.address)
	defer client.Stop()
	if _, err := client.AwaitAck(ctx, time.Now(), 5*time.Second); err != nil {
		return harness.Sample{}, err
	}
	role := func(to string) error {
		_, err := holder.Exec(ctx, "crm_resource", "--resource", pcmk.StockGroup, "--meta", "--set-parameter", "target-role", "--parameter-value", to)
		return err
	}
	began := time.Now()
	if err := role("Stopped"); err != nil {
		return harness.Sample{}, err
	}
	stopped := func(v lab.CRMView) error {
		if v.Holder(harness.Service) != "" || v.Holder("volume") != "" {
			return errors.New("it still runs")
		}
		return nil
	}
	if err := s.AwaitCRM(ctx, stockBound, "the service to stop", stopped); err != nil {
		return harness.Sample{}, err
	}
	script := fmt.Sprintf(`set -e
export OCF_ROOT=/usr/lib/ocf OCF_RESOURCE_INSTANCE=volume OCF_RESKEY_name=%[1]s OCF_RESKEY_pool=%[2]s OCF_RESKEY_user=keepone
size=$(rbd --id keepone info --format json %[2]s/%[1]s | tr ',' '\n' | grep '"size"' | tr -dc 0-9)
rbd --id keepone resize --no-progress %[2]s/%[1]s --size $((size / 1048576 + 64))M
%[3]s start
e2fsck -f -p /run/rbd/%[2]s/%[1]s
resize2fs /run/rbd/%[2]s/%[1]s
%[3]s stop`, harness.Service, lab.Pool, pcmk.StockAgent)
	if out, err := holder.Exec(ctx, "sh", "-c", script); err != nil {
		return harness.Sample{}, fmt.Errorf("grow by hand: %w: %s", err, out)
	}
	if err := role("Started"); err != nil {
		return harness.Sample{}, err
	}
	if _, err := client.AwaitAck(ctx, time.Now(), stockBound); err != nil {
		return harness.Sample{}, err
	}
	took := time.Since(began)
	client.Stop()
	return harness.Sample{Value: took.Seconds(), Phases: map[string]float64{phaseGap: client.GapAround(began).Length().Seconds()}}, nil
}
