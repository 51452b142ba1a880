package fence

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
)

// timedOutlet fails once its context has ended, as an agent does, and measures how long it was off.
type timedOutlet struct {
	outlet
	refusesOn  int  // orders to switch on that it drops
	losesReply bool // it carries out an order, and reports a failure
	since      time.Time
	wasOff     time.Duration
}

func (o *timedOutlet) IsOn(ctx context.Context) (bool, error) {
	if ctx.Err() != nil {
		return false, ctx.Err()
	}
	return o.outlet.IsOn(ctx)
}

func (o *timedOutlet) Switch(ctx context.Context, on bool) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if on && o.refusesOn > 0 {
		o.refusesOn--
		return errors.New("busy")
	}
	was := o.off
	err := o.outlet.Switch(ctx, on)
	if o.off && !was {
		o.since = time.Now()
	}
	if was && !o.off && !o.since.IsZero() {
		o.wasOff = time.Since(o.since)
	}
	if o.losesReply {
		return errors.New("no response")
	}
	return err
}

// sleeper is a machine that has shut down, with a BMC that does not respond and two outlets that are on.
type sleeper struct {
	bmc         outlet
	guid        string
	left, right timedOutlet
	heard       boottime.Time
	reader      *Reader
	timeout     time.Duration
}

func (s *sleeper) Heard(core.NodeName) boottime.Time                                { return s.heard }
func (s *sleeper) Machines(context.Context, core.NodeName) map[core.NodeName]string { return nil }

func newSleeper(hasBMC bool) *sleeper {
	s := &sleeper{bmc: outlet{name: "BMC", dead: true}, guid: rightGUID, timeout: time.Minute}
	s.left.name, s.right.name = "left", "right"
	spec := core.BMCSpec{}
	var levels []Level
	if hasBMC {
		spec.GUID = rightGUID
		levels = append(levels, Level{Devices: []Device{&s.bmc}, Identity: func(ctx context.Context) (string, error) {
			_, err := s.bmc.IsOn(ctx)
			return s.guid, err
		}})
	}
	levels = append(levels, Level{Devices: []Device{&s.left, &s.right}, Outlets: true})
	s.reader = NewReader(func(core.NodeName, core.BMCSpec) (Handle, error) {
		return OpenLevels(spec.GUID, bubbleNow, levels...), nil
	})
	s.reader.Know(s)
	s.reader.Update([]core.NodeSpec{{Name: "n", BMC: &spec}})
	return s
}

func TestPowerOnOfANodeThatHasShutDown(t *testing.T) {
	distrust := func(s *sleeper) {
		k := s.reader.handles["n"]
		k.check.distrust = ErrIdentity
		s.reader.handles["n"] = k
	}
	// The caller must not shorten that drain, and must not call again while the machine boots.
	anotherNodeCycles := func(s *sleeper) {
		s.left.off, s.right.off = true, true
		s.left.since = time.Now()
	}
	for name, c := range map[string]struct {
		hasBMC  bool
		prepare func(*sleeper)
		cycled  bool
		offFor  time.Duration // of the left outlet
		failure string
		leftOff bool
	}{
		"only outlets":                 {prepare: func(*sleeper) {}, cycled: true, offFor: DrainTime},
		"the BMC is dead":              {hasBMC: true, prepare: func(*sleeper) {}, cycled: true, offFor: DrainTime},
		"the BMC reports off":          {hasBMC: true, prepare: func(s *sleeper) { s.bmc.dead, s.bmc.off = false, true }},
		"the BMC reports on":           {hasBMC: true, prepare: func(s *sleeper) { s.bmc.dead = false }},
		"another machine's BMC is on":  {hasBMC: true, prepare: func(s *sleeper) { s.bmc.dead, s.guid = false, wrongGUID }, failure: "swapped"},
		"the outlets are off":          {prepare: anotherNodeCycles, cycled: true, offFor: DrainTime},
		"one outlet is off":            {prepare: func(s *sleeper) { s.right.off = true }, cycled: true, offFor: DrainTime},
		"one outlet is dead":           {prepare: func(s *sleeper) { s.right.dead = true }, failure: "right does not answer"},
		"one outlet stays on":          {prepare: func(s *sleeper) { s.right.stuck = true }, cycled: true, failure: "no effect on right"},
		"the outlets are distrusted":   {prepare: distrust, failure: "its outlets stay on"},
		"the node sends heartbeats":    {prepare: func(s *sleeper) { s.heard = bubbleNow() }, failure: "sends heartbeats"},
		"its heartbeats have stopped":  {prepare: func(s *sleeper) { s.heard = bubbleNow().Add(-time.Minute) }, cycled: true, offFor: DrainTime},
		"the caller gives up":          {prepare: func(s *sleeper) { s.timeout = time.Second }, cycled: true, offFor: time.Second, failure: "deadline"},
		"the responses are lost":       {prepare: func(s *sleeper) { s.left.losesReply = true }, cycled: true, offFor: DrainTime},
		"an outlet is busy once":       {prepare: func(s *sleeper) { s.left.refusesOn = 1 }, cycled: true, offFor: DrainTime + resend},
		"an outlet does not switch on": {prepare: func(s *sleeper) { s.left.refusesOn = 99 }, cycled: true, failure: "may still be off", leftOff: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSleeper(c.hasBMC)
				c.prepare(s)
				cycled, err := s.reader.PowerOnAfterShutdown(within(t, s.timeout), "n")
				if (err != nil) != (c.failure != "") || (err != nil && !strings.Contains(err.Error(), c.failure)) {
					t.Errorf("error %v, want %q", err, c.failure)
				}
				if cycled != c.cycled || s.left.wasOff != c.offFor || s.left.since.IsZero() == c.cycled {
					t.Errorf("cycled is %t, and the outlet was off for %s; want %t and %s", cycled, s.left.wasOff, c.cycled, c.offFor)
				}
				if s.left.off != c.leftOff || s.right.off || s.bmc.off {
					t.Errorf("off in the end: left %t, right %t, BMC %t", s.left.off, s.right.off, s.bmc.off)
				}
			})
		})
	}
}

// A BMC is left out for a while after a failure. Its report that the machine is on counts nevertheless.
func TestBMCThatHasJustFailedForbidsTheCycle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSleeper(true)
		if err := s.reader.PowerOn(within(t, time.Minute), "n"); err != nil {
			t.Fatal(err)
		}
		s.bmc.dead = false
		if cycled, err := s.reader.PowerOnAfterShutdown(within(t, time.Minute), "n"); cycled || err != nil || s.left.orders > 0 {
			t.Errorf("cycled is %t after %d orders: %v", cycled, s.left.orders, err)
		}
	})
}

func TestOutletsAreSwitchedOnBesideASwappedBMC(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSleeper(true)
		s.bmc.dead, s.bmc.off, s.guid = false, true, wrongGUID
		s.left.off, s.right.off = true, true
		err := s.reader.PowerOn(within(t, time.Minute), "n")
		if !errors.Is(err, ErrIdentity) || s.left.off || s.right.off || s.bmc.orders > 0 {
			t.Errorf("left is off: %t, %d orders to the BMC: %v", s.left.off, s.bmc.orders, err)
		}
	})
}

func TestLevelsOfOutlets(t *testing.T) {
	device := func(agent string, level int) core.FenceDevice { return core.FenceDevice{Agent: agent, Level: level} }
	handle, err := Open(core.BMCSpec{Devices: []core.FenceDevice{
		device("fence_ilo5", 1), device("fence_virsh", 2), device("fence_apc", 2), device("fence_apc_snmp", 3), device("fence_own_plug", 3),
	}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []bool{false, false, true} {
		if got := handle.(*chain).levels[i].outlets; got != want {
			t.Errorf("level %d consists of outlets: %t", i+1, got)
		}
	}
}
