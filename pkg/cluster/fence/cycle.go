package fence

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

// This file starts a machine that has shut down behind outlets. An outlet stays on, and the machine's firmware boots
// only when the power returns.

const (
	// DrainTime is how long the outlets stay off. A machine that has shut down draws so little that its power supply
	// bridges many seconds.
	DrainTime = 20 * time.Second
	// A machine whose last heartbeat is younger than stillRunning is not cut off. It is far longer than the time
	// between two heartbeats.
	stillRunning = 5 * time.Second
	// restoreAttempts is how often the outlets get the order to switch on again.
	restoreAttempts = 3
	// cycleTimeout covers the drain and ten calls of an agent with the highest limit. Each call has its own timeout.
	cycleTimeout = DrainTime + 10*15*time.Second
)

// ErrStillRunning is returned for a machine that was said to have shut down, and sends heartbeats.
var ErrStillRunning = errors.New("the node sends heartbeats, so its outlets stay on")

// PowerOnAfterShutdown is PowerOn for a machine that is known to have shut down. If only outlets can start the machine,
// it switches them off for DrainTime and on again. cycled reports that they got the order to switch off, also with an
// error. Once that order is given, the outlets are switched on again even if ctx is done.
func (r *Reader) PowerOnAfterShutdown(ctx context.Context, node core.NodeName) (cycled bool, err error) {
	entry, err := r.entry(node)
	if err != nil {
		return false, err
	}
	if devices, ok := entry.handle.(*chain); ok {
		cycled, err = devices.cycleIfNeeded(ctx, func(at ipmi.Reading) error { return r.mayCut(node, at) })
	}
	if cycled {
		return true, err
	}
	return false, errors.Join(err, r.PowerOn(ctx, node))
}

// mayCut returns an error if the outlets that gave a reading must stay on.
func (r *Reader) mayCut(node core.NodeName, reading ipmi.Reading) error {
	entry, err := r.entry(node)
	switch {
	case err != nil:
		return err
	case entry.check.distrust != nil: // I3: the outlets may feed another machine
		return fmt.Errorf("its outlets stay on: %w", entry.check.distrust)
	case r.facts == nil:
		return nil
	}
	heard := r.facts.Heard(node)
	if heard != 0 && heard >= reading.At.Add(-stillRunning) {
		return ErrStillRunning
	}
	return nil
}

// cycleIfNeeded switches a level of outlets off and on, unless a plain order starts the machine or mayCut returns an error.
// It prefers a level that is off already. That level gets the whole drain too, because another node may have just switched
// it off.
func (c *chain) cycleIfNeeded(ctx context.Context, mayCut func(ipmi.Reading) error) (cycled bool, err error) {
	release, err := c.take(ctx)
	if err != nil {
		return false, err
	}
	defer release()
	var outlets *deviceLevel
	var outletsRead ipmi.Reading
	var failures []error
	for _, s := range c.levels {
		if !s.outlets {
			continue
		}
		reading, _, err := c.read(ctx, s, false)
		switch {
		case err != nil:
			failures = append(failures, err)
		case outlets == nil, reading.State == ipmi.Off:
			outlets, outletsRead = s, reading
		}
	}
	// The devices that know the machine's state are read last, so that their silence is recent.
	if (outlets == nil && len(failures) == 0) || c.machineResponds(ctx) {
		return false, nil
	}
	if outlets == nil {
		return false, oneLine(failures)
	}
	if err := errors.Join(ctx.Err(), mayCut(outletsRead)); err != nil {
		return false, err
	}
	return true, c.cycle(ctx, outlets)
}

// machineResponds reports whether a BMC or a similar device responds. It also tries those that have just failed, and
// those whose identity is in doubt, because any report that the machine is on forbids a cut.
func (c *chain) machineResponds(ctx context.Context) bool {
	for _, s := range c.levels {
		if s.outlets {
			continue
		}
		for _, d := range s.devices {
			if _, err := d.IsOn(ctx); err == nil {
				s.failed = time.Time{}
				return true
			}
		}
	}
	return false
}

// cycle switches a level off and on. The end of ctx shortens only the drain: an order that was interrupted could take
// effect after the order to switch on.
func (c *chain) cycle(ctx context.Context, s *deviceLevel) error {
	orders, cancel := clock.WithTimeout(clock.WithoutCancel(ctx), cycleTimeout)
	defer cancel()
	err := c.switchAll(orders, s, false)
	if err == nil {
		err = clock.Pause(ctx, DrainTime)
	}
	if err != nil {
		err = fmt.Errorf("switch the outlets off for %s: %w", DrainTime, err)
	}
	return errors.Join(err, c.restore(orders, s))
}

// restore switches a level on until all of its outlets report on.
func (c *chain) restore(ctx context.Context, s *deviceLevel) error {
	err := c.switchAll(ctx, s, true)
	for attempt := 1; err != nil && attempt < restoreAttempts; attempt++ {
		_ = clock.Pause(ctx, resend) // the next call reports the end of ctx
		err = c.switchAll(ctx, s, true)
	}
	if err != nil {
		return fmt.Errorf("outlets may still be off, check them: %w", err)
	}
	return nil
}

// switchAll gives an order to all outlets of a level. The reading that follows decides, because an order can take
// effect although its agent has failed.
func (c *chain) switchAll(ctx context.Context, s *deviceLevel, on bool) error {
	orderErr := s.each(ctx, func(ctx context.Context, d Device) error { return d.Switch(ctx, on) })
	_, off, err := c.read(ctx, s, false)
	if err != nil {
		return err
	}
	var unchanged []string
	for _, d := range s.devices {
		if slices.Contains(off, d.String()) == on {
			unchanged = append(unchanged, d.String())
		}
	}
	if len(unchanged) == 0 {
		return nil
	}
	return oneLine([]error{fmt.Errorf("the command had no effect on %s", strings.Join(unchanged, " and ")), orderErr})
}
