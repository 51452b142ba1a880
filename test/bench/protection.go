package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// These measure what the regular check of the VMs' protection costs the holder's keeponed.
func init() {
	for _, vms := range []int{500, 5000} {
		allowed := 0.5 * float64(vms) / 500
		benches = append(benches, benchCase{
			name: fmt.Sprint("protection-", vms), unit: "% of a core", nodes: 3, runs: 3, mark: mark{Median: allowed, Max: allowed},
			edit: harness.ProbesByDefault, run: protectionCost{hosts: vms / 50, vms: vms}.measure,
			note: "the processor time of keeponed during one reading (phase cpu), divided by the time between two readings",
		})
	}
}

// protectionCost is a cloud of some size.
type protectionCost struct{ hosts, vms int }

func (p protectionCost) measure(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	s, err := cloud.EstateOf(ctx, c)
	if err != nil {
		return harness.Sample{}, err
	}
	now, err := c.Status(ctx, c.AnyUp())
	if err != nil {
		return harness.Sample{}, err
	}
	var result harness.Sample
	holder := c.Named(now.Services[0].Holder)
	err = harness.Await(ctx, opennebula.ProtectionInterval, "a new reading of OpenNebula", func() error {
		if err := p.outdateLastReading(ctx, s, holder); err != nil {
			return err
		}
		result, err = p.measureReading(ctx, c, holder)
		return err
	})
	return result, err
}

// outdateLastReading has an empty cloud read in maintenance mode, and then fills the cloud. Otherwise the holder would
// reuse its last reading for a minute or more.
func (p protectionCost) outdateLastReading(ctx context.Context, c *cloud.Estate, holder *lab.Node) error {
	keepone := func(args ...string) func() error {
		return func() error {
			_, err := c.Keepone(ctx, holder, args...)
			return err
		}
	}
	crowd := func(hosts, vms int) func() error {
		return func() error {
			_, err := c.Oned(ctx, "lab.crowd", hosts, vms)
			return err
		}
	}
	return harness.InTurn(crowd(1, 0), keepone("maintenance", "on", "--for", "10m"), keepone("host", "list"), crowd(p.hosts, p.vms), keepone("maintenance", "off"))
}

// measureReading runs `keepone host list`. It fails unless the command has caused a whole reading.
func (p protectionCost) measureReading(ctx context.Context, c *harness.Cluster, holder *lab.Node) (harness.Sample, error) {
	pid := strconv.Itoa(holder.PID(ctx, lab.Daemon))
	ownBefore, helpersBefore, err := cpuTime(ctx, holder, pid)
	if err != nil {
		return harness.Sample{}, err
	}
	began := time.Now()
	out, err := holder.Exec(ctx, c.Program(), "host", "list", "--wait", "-o", "json")
	if err != nil {
		return harness.Sample{}, err
	}
	took := time.Since(began)
	own, helpers, err := cpuTime(ctx, holder, pid)
	if err != nil {
		return harness.Sample{}, err
	}
	var list opennebula.HostList
	if err := json.Unmarshal([]byte(out), &list); err != nil {
		return harness.Sample{}, err
	}
	summary := list.Protection[0]
	if summary.Age > took.Seconds() {
		return harness.Sample{}, errors.New("the result is that of an earlier reading")
	}
	if summary.VMs.Wanted() != p.vms {
		return harness.Sample{}, fmt.Errorf("the reading has found %+v, expected %d VMs", summary.VMs, p.vms)
	}
	resident, err := residentMB(ctx, holder, pid)
	cpu := (own - ownBefore) + (helpers - helpersBefore)
	return harness.Sample{
		Value:  100 * cpu.Seconds() / opennebula.ProtectionInterval.Seconds(),
		Phases: map[string]float64{"cpu": cpu.Seconds(), "elapsed": took.Seconds(), "rss-mb": resident},
	}, err
}
