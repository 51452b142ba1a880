package cases

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	addVM("form", vmThree, formed)
	addVM("power-cut", vmThree, func(ctx context.Context, c *cluster) error {
		return c.expectKernelTakeover(ctx, "bmc-off", powerCut)
	})
}

// formed checks the result of an installation by the manual: package, units and kernel.
func formed(ctx context.Context, c *cluster) error {
	holder, _, err := c.holder(ctx, c.Node(1))
	if err != nil {
		return err
	}
	var errs []error
	for _, n := range c.Nodes() {
		errs = append(errs, unitsWell(ctx, n))
		text, err := mapping(ctx, n)
		mapped := strings.Contains(text, " one ")
		if err != nil || mapped != (n == holder) {
			errs = append(errs, fmt.Errorf("%s is mapped: %t (%q, %w), the holder is %s", n.Name, mapped, text, err, holder.Name))
		}
		if n == holder && !(strings.Contains(text, "exclusive") && strings.Contains(text, "noshare")) {
			errs = append(errs, fmt.Errorf("the mapping is not exclusive and noshare: %q", text))
		}
	}
	errs = append(errs, confinedAtOnce(ctx, holder))
	// After a restore each clock is behind by a different amount, which doctor reports.
	if err := c.setClocks(ctx); err != nil {
		return errors.Join(append(errs, err)...)
	}
	return errors.Join(append(errs, c.examined(ctx, holder))...)
}

// examined returns an error if doctor finds a problem. On a single node it reports that no other
// node could fence it.
func (c *cluster) examined(ctx context.Context, n *lab.Node) error {
	if len(c.Nodes()) == 1 {
		return nil
	}
	if err := c.keepClocks(ctx); err != nil {
		return err
	}
	return await(ctx, vmStep, "a doctor that finds nothing", func() error { // the leader's reports are a second old
		_, err := c.keepone(ctx, n, "doctor")
		return err
	})
}

// unitsWell returns an error unless systemd runs guard and daemon as the units say.
func unitsWell(ctx context.Context, n *lab.Node) error {
	out, err := sh(ctx, n, `systemctl show -P ActiveState keepone-guard keeponed keepone-shutdown | tr -s '\n' ' '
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
func (c *cluster) expectKernelTakeover(ctx context.Context, proof string, bad func(context.Context, *lab.Node) error) error {
	t, err := c.failOverMachine(ctx, bad)
	if err != nil {
		return err
	}
	text, err := mapping(ctx, t.To)
	if err == nil && !strings.Contains(text, " one ") {
		err = fmt.Errorf("%w: %q", errNotMapped, text)
	}
	return errors.Join(err, nothingLost(t.Verdict), named(t, proof), confinedAtOnce(ctx, t.To))
}

// failOverMachine is failOver for machines on which an answer may take a second. It tells the new
// holder's answers from the old one's by the grant, not by a moment of silence.
func (c *cluster) failOverMachine(ctx context.Context, bad func(context.Context, *lab.Node) error) (takeover, error) {
	holder, _, err := c.holder(ctx, c.anyUp())
	if err != nil {
		return takeover{}, err
	}
	t := takeover{From: holder}
	client := c.Client(ctx, c.address)
	defer client.Stop()
	if _, err := client.AwaitAck(ctx, time.Now(), vmStep); err != nil {
		return t, err
	}
	t.Began = time.Now()
	if err := bad(ctx, holder); err != nil {
		return t, err
	}
	if t.To, err = c.awaitHolder(ctx, vmTakeover, holder); err != nil {
		return t, err
	}
	if t.Answered, err = client.AwaitAck(ctx, time.Now(), vmStep); err != nil {
		return t, err
	}
	client.Stop()
	if t.Verdict, err = client.Verify(ctx); err != nil {
		return t, err
	}
	t.Event, err = c.lastEvent(ctx, t.To, "failover")
	c.Logf("%s → %s in %.2f s, %s, event %+v", t.From.Name, t.To.Name, t.took().Seconds(), t.Verdict, t.Event)
	return t, err
}

// named returns an error unless the failover's event names both nodes and the proof.
func named(t takeover, proof string) error {
	e := t.Event
	if e.From != t.From.Name || e.To != t.To.Name || (proof != "" && e.Proof != proof) {
		return fmt.Errorf("event says %s → %s by %q, expected %s → %s by %q", e.From, e.To, e.Proof, t.From.Name, t.To.Name, proof)
	}
	return nil
}

// keepClocks marks the machines' clocks as synchronised, as an NTP client does. The lab has no time
// server.
func (c *cluster) keepClocks(ctx context.Context) error {
	// adjtimex is system call 159; its struct timex has 208 bytes, and modes 4 sets maxerror, here
	// to 0.
	const kept = `perl -e 'my $timex = pack("L x204", 4); syscall(159, $timex) >= 0 or die "adjtimex: $!"'`
	var errs []error
	for _, n := range c.Nodes() {
		_, err := sh(ctx, n, kept)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
