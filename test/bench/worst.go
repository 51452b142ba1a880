package bench

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// These lose the node that has everything: the front-end, a monitor, an OSD and VMs. Ceph has its default timing. The VMs are
// processes, because two cores can't emulate twenty machines.
func init() {
	converged := lab.Options{CephSpread: true, CephTiming: lab.CephDefaults, SlowBoot: true}
	onDisk := converged
	onDisk.CephOnDisk = true
	for _, b := range []benchCase{
		{
			name: "guests-worst", opts: onDisk, mark: mark{Median: 15, Max: 30}, edit: harness.ProbesByDefault,
			system: &harness.System{MariaDB: true, Fast: true, ReachesHosts: true},
			run:    worstLoss, note: "until the last of 20 VMs runs, with BlueStore on the machine's disk",
			views: []view{
				{name: "guests-worst-front-end", phase: "front-end", stockOf: "opennebula-bluestore"},
				{name: "guests-worst-first", phase: "first"},
			},
		},
		{
			name: "converged-hang", opts: converged, mark: mark{Median: 6, Max: 8}, run: lose(harness.Hang), stock: stockLose(harness.Hang),
			note: "the holder hangs with its monitor and OSD, and has no VMs",
		},
		{
			name: "converged-hang-guests", opts: converged, runs: runsWithWait, mark: mark{Median: 6, Max: 8}, edit: harness.LimitsByDefault, run: cloud.HangWithVMs,
			note: "as converged-hang, but the holder has a VM, which starts elsewhere after guests_after",
		},
	} {
		b.unit = "s"
		b.nodes = 3
		benches = append(benches, b)
	}
}

const (
	worstVMs = 20
	// slowStart makes the start of a VM that is only a process take as long as that of qemu through OpenNebula's drivers.
	slowStart = "COPY = 2.5s"
)

// worstLoss returns the time until the last VM runs on another node.
func worstLoss(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	n, ids, clients, err := cloud.VMsOnHolder(ctx, c, worstVMs, slowStart)
	if err != nil {
		return harness.Sample{}, err
	}
	s, err := cloud.EstateOf(ctx, c)
	if err != nil {
		return harness.Sample{}, err
	}
	if err := useRealProlog(ctx, s); err != nil {
		return harness.Sample{}, err
	}
	began := time.Now()
	responded, err := harness.DoAndAwait(ctx, c.Address, time.Minute, n, harness.PowerCut)
	if err != nil {
		return harness.Sample{}, err
	}
	first, last, err := s.TimeSecondStarts(ctx, ids)
	if err != nil {
		return harness.Sample{}, err
	}
	result := harness.Sample{Value: last.Sub(began).Seconds(), Phases: map[string]float64{
		"front-end": responded.Sub(began).Seconds(), "first": first.Sub(began).Seconds(),
	}}
	return result, s.FinishRun(ctx, n, ids, clients)
}
