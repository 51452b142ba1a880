package kernel

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// formed checks the result of an installation by the manual: package, units and kernel.
func formed(ctx context.Context, c *harness.Cluster) error {
	holder, _, err := c.Holder(ctx, c.Node(1))
	if err != nil {
		return err
	}
	var errs []error
	for _, n := range c.Nodes() {
		errs = append(errs, unitsWell(ctx, n))
		text, err := machines.Mapping(ctx, n)
		mapped := strings.Contains(text, " one ")
		if err != nil || mapped != (n == holder) {
			errs = append(errs, fmt.Errorf("%s is mapped: %t (%q, %w), the holder is %s", n.Name, mapped, text, err, holder.Name))
		}
		if n == holder && !(strings.Contains(text, "exclusive") && strings.Contains(text, "noshare")) {
			errs = append(errs, fmt.Errorf("the mapping is not exclusive and noshare: %q", text))
		}
	}
	errs = append(errs, machines.ConfinedAtOnce(ctx, holder))
	// After a restore each clock is behind by a different amount, which doctor reports.
	if err := machines.SetClocks(ctx, c); err != nil {
		return errors.Join(append(errs, err)...)
	}
	return errors.Join(append(errs, examined(ctx, c, holder))...)
}

// examined returns an error if doctor finds a problem. On a single node it reports that no other
// node could fence it.
func examined(ctx context.Context, c *harness.Cluster, n *lab.Node) error {
	if len(c.Nodes()) == 1 {
		return nil
	}
	if err := machines.KeepClocks(ctx, c); err != nil {
		return err
	}
	return harness.Await(ctx, machines.StepLimit, "a doctor that finds nothing", func() error { // the leader's reports are a second old
		_, err := c.Keepone(ctx, n, "doctor")
		return err
	})
}

// unitsWell returns an error unless systemd runs guard and daemon as the units say.
func unitsWell(ctx context.Context, n *lab.Node) error {
	out, err := harness.Sh(ctx, n, `systemctl show -P ActiveState keepone-guard keeponed keepone-shutdown | tr -s '\n' ' '
		cat /proc/$(systemctl show -P MainPID keepone-guard)/oom_score_adj
		chrt -p $(systemctl show -P MainPID keepone-guard)`)
	if err != nil {
		return err
	}
	for _, want := range []string{"active active active", "-1000", "SCHED_RR"} {
		if !strings.Contains(out, want) {
			return fmt.Errorf("units of %s: %q lacks %q", n.Name, out, want)
		}
	}
	return nil
}

// expectKernelTakeover loses the holder and expects the front-end elsewhere, mapped by the kernel,
// with nothing lost.
func expectKernelTakeover(ctx context.Context, c *harness.Cluster, proof string, bad func(context.Context, *lab.Node) error) error {
	t, err := machines.FailOverMachine(ctx, c, bad)
	if err != nil {
		return err
	}
	text, err := machines.Mapping(ctx, t.To)
	if err == nil && !strings.Contains(text, " one ") {
		err = fmt.Errorf("%w: %q", machines.ErrNotMapped, text)
	}
	return errors.Join(err, harness.NothingLost(t.Verdict), harness.Named(t, proof), machines.ConfinedAtOnce(ctx, t.To))
}
