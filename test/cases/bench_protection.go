package cases

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/test/lab"
)

// These measure what the regular check of the VMs' protection costs the holder's keeponed.
func init() {
	for _, vms := range []int{500, 5000} {
		allowed := 0.5 * float64(vms) / 500
		benches = append(benches, benchCase{
			name: fmt.Sprint("protection-", vms), unit: "% of a core", nodes: 3, runs: 3, mark: mark{Median: allowed, Max: allowed},
			edit: probesByDefault, run: protectionCost{hosts: vms / 50, vms: vms}.measure,
			note: "the processor time of keeponed during one reading (phase cpu), divided by the time between two readings",
		})
	}
}

// protectionCost is a cloud of some size.
type protectionCost struct{ hosts, vms int }

func (p protectionCost) measure(ctx context.Context, c *cluster) (sample, error) {
	if c.estate == nil {
		s, err := addEstate(ctx, c, false, "kvm")
		if err != nil {
			return sample{}, err
		}
		c.estate = s
	}
	now, err := c.status(ctx, c.anyUp())
	if err != nil {
		return sample{}, err
	}
	var result sample
	holder := c.named(now.Services[0].Holder)
	err = await(ctx, opennebula.ProtectionInterval, "a new reading of OpenNebula", func() error {
		if err := p.outdateLastReading(ctx, c, holder); err != nil {
			return err
		}
		result, err = p.measureReading(ctx, c, holder)
		return err
	})
	return result, err
}

// outdateLastReading has an empty cloud read in maintenance mode, and then fills the cloud. Otherwise the holder would
// reuse its last reading for a minute or more.
func (p protectionCost) outdateLastReading(ctx context.Context, c *cluster, holder *lab.Node) error {
	keepone := func(args ...string) func() error {
		return func() error {
			_, err := c.keepone(ctx, holder, args...)
			return err
		}
	}
	crowd := func(hosts, vms int) func() error {
		return func() error {
			_, err := c.estate.oned(ctx, "lab.crowd", hosts, vms)
			return err
		}
	}
	return steps(crowd(1, 0), keepone("maintenance", "on", "--for", "10m"), keepone("host", "list"), crowd(p.hosts, p.vms), keepone("maintenance", "off"))
}

// measureReading runs `keepone host list`. It fails unless the command has caused a whole reading.
func (p protectionCost) measureReading(ctx context.Context, c *cluster, holder *lab.Node) (sample, error) {
	pid := strconv.Itoa(holder.PID(ctx, lab.Daemon))
	ownBefore, helpersBefore, err := cpuTime(ctx, holder, pid)
	if err != nil {
		return sample{}, err
	}
	began := time.Now()
	out, err := holder.Exec(ctx, c.program(), "host", "list", "-o", "json")
	if err != nil {
		return sample{}, err
	}
	took := time.Since(began)
	own, helpers, err := cpuTime(ctx, holder, pid)
	if err != nil {
		return sample{}, err
	}
	var list opennebula.HostList
	if err := json.Unmarshal([]byte(out), &list); err != nil {
		return sample{}, err
	}
	summary := list.Protection[0]
	if summary.Age > took.Seconds() {
		return sample{}, errors.New("the result is that of an earlier reading")
	}
	if summary.VMs.Wanted() != p.vms {
		return sample{}, fmt.Errorf("the reading has found %+v, expected %d VMs", summary.VMs, p.vms)
	}
	resident, err := residentMB(ctx, holder, pid)
	cpu := (own - ownBefore) + (helpers - helpersBefore)
	return sample{
		Value:  100 * cpu.Seconds() / opennebula.ProtectionInterval.Seconds(),
		Phases: map[string]float64{"cpu": cpu.Seconds(), "elapsed": took.Seconds(), "rss-mb": resident},
	}, err
}
