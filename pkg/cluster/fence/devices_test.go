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
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

// outlet is a device that may be dead, or take orders without an effect.
type outlet struct {
	name             string
	off, dead, stuck bool
	orders           int
	feeds            *outlet // it is dead while this one is off
}

func (o *outlet) String() string { return o.name }

func (o *outlet) IsOn(context.Context) (bool, error) {
	if o.dead {
		return false, errors.New(o.name + " does not answer")
	}
	return !o.off, nil
}

func (o *outlet) Switch(ctx context.Context, on bool) error {
	_, err := o.IsOn(ctx)
	if o.orders++; err == nil && !o.stuck {
		if o.off = !on; o.feeds != nil {
			o.feeds.dead = o.off
		}
	}
	return err
}

const rightGUID, wrongGUID = "a123456789abcdefa123456789abcd01", "a123456789abcdefa123456789abcd02"

// server has a BMC, and then two outlets for its two power supplies.
func server(reports string) (c *chain, bmc, left, right *outlet) {
	bmc, right = &outlet{name: "BMC"}, &outlet{name: "right"}
	left = &outlet{name: "left", feeds: bmc}
	identity := func(ctx context.Context) (string, error) { _, err := bmc.IsOn(ctx); return reports, err }
	c = newChain(rightGUID, boottime.Now)
	c.levels = []*deviceLevel{{devices: []Device{bmc}, identity: identity}, {devices: []Device{left, right}, outlets: true}}
	return c, bmc, left, right
}

func TestLevels(t *testing.T) {
	for name, c := range map[string]struct {
		guid       string
		harm       func(bmc, left, right *outlet)
		off        string // the devices that report it; empty: no proof
		usesOutlet bool
	}{
		"the BMC works":                  {rightGUID, func(_, _, _ *outlet) {}, "BMC (its GUID matches)", false},
		"the BMC is dead":                {rightGUID, func(bmc, _, _ *outlet) { bmc.dead = true }, "left and right (identity not checked)", true},
		"the BMC ignores the order":      {rightGUID, func(bmc, _, _ *outlet) { bmc.stuck = true }, "left and right (identity not checked)", true},
		"one of two outlets stays on":    {rightGUID, func(bmc, _, right *outlet) { bmc.dead, right.stuck = true, true }, "", true},
		"one of two outlets is dead":     {rightGUID, func(bmc, _, right *outlet) { bmc.dead, right.dead = true, true }, "", true},
		"the outlets are another node's": {rightGUID, func(bmc, left, _ *outlet) { bmc.stuck, left.feeds = true, nil }, "", true},
		"the BMC is another node's":      {wrongGUID, func(_, _, _ *outlet) {}, "", false},
	} {
		synctest.Test(t, func(t *testing.T) {
			devices, bmc, left, right := server(c.guid)
			c.harm(bmc, left, right)
			off := ""
			for range 6 {
				_ = orderOff(t.Context(), devices, rightGUID, nil)
				if _, err := identify(t.Context(), devices, rightGUID); err == nil {
					reading, _ := devices.Power(t.Context())
					if off = reading.Device; reading.State == ipmi.Off {
						break
					}
				}
				time.Sleep(resend)
			}
			if off != c.off || (left.orders > 0) != c.usesOutlet || c.guid == wrongGUID && bmc.orders > 0 {
				t.Errorf("%s: off by %q, %d orders to the BMC and %d to an outlet", name, off, bmc.orders, left.orders)
			}
		})
	}
}

func TestCheckOfLevels(t *testing.T) {
	for name, c := range map[string]struct {
		harm     func(bmc, left, right *outlet)
		state    ipmi.State
		degraded string
	}{
		"all work":             {func(_, _, _ *outlet) {}, ipmi.On, ""},
		"the BMC is dead":      {func(bmc, _, _ *outlet) { bmc.dead = true }, ipmi.On, "BMC does not answer"},
		"an outlet is off":     {func(_, _, right *outlet) { right.off = true }, ipmi.On, "right is off"},
		"both outlets are off": {func(_, left, right *outlet) { left.off, right.off = true, true }, ipmi.Off, ""},
		"no level works":       {func(bmc, left, _ *outlet) { bmc.dead, left.dead = true, true }, ipmi.Unknown, ""},
	} {
		devices, bmc, left, right := server(rightGUID)
		c.harm(bmc, left, right)
		report, err := devices.Check(t.Context())
		if report.Power.State != c.state || report.Degraded != c.degraded || (err != nil) != (c.state == ipmi.Unknown) || err != nil && !strings.Contains(err.Error(), "left") {
			t.Errorf("%s: %+v, %v", name, report, err)
		}
	}
}

// The BMC at the machine's address is off, but does not tell whose it is. The outlets decide.
func TestLevelWithoutIdentity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		devices, bmc, _, _ := server(rightGUID)
		bmc.off = true
		devices.levels[0].identity = func(context.Context) (string, error) { return "", errors.New("no answer") }
		if _, err := identify(t.Context(), devices, rightGUID); err != nil {
			t.Fatal(err)
		}
		time.Sleep(skipAfterFailure) // until then it is left out as a device that has failed
		if reading, err := devices.Power(t.Context()); err != nil || reading.State != ipmi.On {
			t.Errorf("%+v, %v: want on", reading, err)
		}
	})
}

// unheard is a cluster that receives no heartbeats of the machine.
type unheard struct{}

func (unheard) Heard(core.NodeName) boottime.Time                                { return 0 }
func (unheard) Machines(context.Context, core.NodeName) map[core.NodeName]string { return nil }

// Outlets stay on when the BMC switches the machine off. They show a power-on only if they have been off.
func TestOutletsDoNotRefuteTheBMC(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		devices, bmc, left, right := server(rightGUID)
		reader := NewReader(func(core.NodeName, core.BMCSpec) (Handle, error) { return devices, nil })
		reader.Know(unheard{})
		reader.Update([]core.NodeSpec{{Name: "n", BMC: &core.BMCSpec{GUID: rightGUID}}})
		bmc.off = true
		for _, step := range []struct {
			name                string
			bmcDead, outletsOff bool
			off, seenOn         bool
			err                 error
		}{
			{name: "the BMC reports off", off: true},
			{name: "it misses a response", bmcDead: true, err: ErrSupplyOnly},
			{name: "the outlets are switched off", bmcDead: true, outletsOff: true, off: true},
			{name: "and on", bmcDead: true, seenOn: true},
			{name: "the BMC is back", off: true, seenOn: true},
			{name: "it misses another response", bmcDead: true, seenOn: true, err: ErrSupplyOnly},
		} {
			time.Sleep(skipAfterFailure)
			bmc.dead, left.off, right.off = step.bmcDead, step.outletsOff, step.outletsOff
			if err := reader.Ready(t.Context(), "n", unheard{}); err != nil {
				t.Fatal(err)
			}
			off, err := reader.IsOff(t.Context(), "n")
			if _, seenOn := reader.SeenOn()["n"]; off != step.off || seenOn != step.seenOn || !errors.Is(err, step.err) {
				t.Errorf("%s: off is %t, seen on is %t, error %v", step.name, off, seenOn, err)
			}
		}
	})
}
