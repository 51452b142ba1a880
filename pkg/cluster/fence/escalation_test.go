package fence

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

func TestOrderWithoutEffectGoesToTheNextLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		devices, bmc, left, right := server(rightGUID)
		bmc.stuck, left.stuck, right.stuck = true, true, true
		for _, step := range []struct {
			name        string
			after       time.Duration
			bmc, outlet int // orders so far
		}{
			{"the first order", 0, 1, 0},
			{"the BMC still has time", escalateAfter - 1, 2, 0},
			{"its time is over", 1, 2, 1},
			{"the last level gets all further orders", escalateAfter, 2, 2},
			{"another fence begins with the BMC", powerOffLifetime, 3, 2},
			{"and escalates too", escalateAfter, 3, 3},
		} {
			time.Sleep(step.after)
			if err := devices.Off(t.Context()); err != nil || bmc.orders != step.bmc || left.orders != step.outlet {
				t.Fatalf("%s: %d orders to the BMC, %d to an outlet, error %v", step.name, bmc.orders, left.orders, err)
			}
		}
	})
}

func TestFailedLevelRests(t *testing.T) {
	for name, c := range map[string]struct {
		after     time.Duration
		cancelled bool
		want      ipmi.State // off: the BMC is read again
	}{
		"it has just failed":     {skipAfterFailure - 1, false, ipmi.On},
		"it has rested":          {skipAfterFailure, false, ipmi.Off},
		"its call was cancelled": {0, true, ipmi.Off},
	} {
		synctest.Test(t, func(t *testing.T) {
			devices, bmc, _, _ := server(rightGUID)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			_ = devices.levels[0].each(ctx, func(context.Context, Device) error {
				if c.cancelled {
					cancel()
				}
				return errors.New("no response")
			})
			bmc.off = true
			time.Sleep(c.after)
			if reading, err := devices.Power(t.Context()); err != nil || reading.State != c.want {
				t.Errorf("%s: %+v, %v", name, reading, err)
			}
		})
	}
}

func TestLevelsThatAllFailedAreTriedAgainAtOnce(t *testing.T) {
	devices, bmc, left, _ := server(rightGUID)
	bmc.dead, left.dead = true, true
	if _, err := devices.Power(t.Context()); !strings.Contains(fmt.Sprint(err), "BMC does not answer; left does not answer") {
		t.Errorf("got %v", err)
	}
	bmc.dead = false
	if _, err := devices.Power(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestReadingSaysWhetherTheIdentityWasChecked(t *testing.T) {
	for guid, want := range map[string]string{rightGUID: "BMC (its GUID matches)", "": "BMC (identity not checked)"} {
		devices, bmc, _, _ := server(rightGUID)
		devices.guid, bmc.off = guid, true
		if reading, _ := devices.Power(t.Context()); reading.Device != want {
			t.Errorf("got %q, want %q", reading.Device, want)
		}
	}
}

// I3: a device that knows the machine's power refutes a proof when it reports on. An outlet behind it does not.
func TestOnlyALaterOutletIsAMereSupply(t *testing.T) {
	identity := func(context.Context) (string, error) { return rightGUID, nil }
	dead := Level{Devices: []Device{&outlet{dead: true}}}
	for name, c := range map[string]struct {
		levels []Level
		want   bool
	}{
		"the first level":         {[]Level{{Devices: []Device{&outlet{}}, Outlets: true}}, false},
		"a later outlet":          {[]Level{dead, {Devices: []Device{&outlet{}}, Outlets: true}}, true},
		"a later one with a GUID": {[]Level{dead, {Devices: []Device{&outlet{}}, Identity: identity}}, false},
	} {
		reading, err := OpenLevels("", bubbleNow, c.levels...).Power(t.Context())
		if err != nil || reading.SupplyOnly != c.want {
			t.Errorf("%s: %+v, %v", name, reading, err)
		}
	}
}

func TestIdentityOfADeadLevel(t *testing.T) {
	for name, c := range map[string]struct {
		guid    string
		outlets bool
		asked   int // in two calls at once, and one after the rest
		fails   bool
	}{
		"the outlets go on":       {rightGUID, true, 2, false},
		"there is no other level": {rightGUID, false, 3, true},
		"no GUID is known yet":    {"", true, 3, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			asked := 0
			levels := []Level{{Devices: []Device{&outlet{}}, Identity: func(context.Context) (string, error) {
				asked++
				return "", ipmi.ErrUnreachable
			}}}
			if c.outlets {
				levels = append(levels, Level{Devices: []Device{&outlet{}}})
			}
			devices := OpenLevels(c.guid, bubbleNow, levels...)
			for _, wait := range []time.Duration{0, 0, skipAfterFailure} {
				time.Sleep(wait)
				if _, err := devices.Identity(t.Context()); (err != nil) != c.fails {
					t.Errorf("%s: %v", name, err)
				}
			}
			if asked != c.asked {
				t.Errorf("%s: the level was asked %d times, want %d", name, asked, c.asked)
			}
		})
	}
}

// I3: neither a failed reading nor a second look makes the BMC of another machine usable.
func TestBMCOfAnotherMachineIsNeverUsed(t *testing.T) {
	devices, bmc, _, _ := server(wrongGUID)
	bmc.dead = true
	_, _ = devices.Power(t.Context())
	bmc.dead = false
	for range 2 {
		if guid, err := devices.Identity(t.Context()); guid != wrongGUID || err != nil {
			t.Errorf("its identity is %q, %v", guid, err)
		}
		devices.levels[0].failed = time.Time{}
	}
	if err := devices.Off(t.Context()); err != nil || bmc.orders > 0 {
		t.Errorf("%d orders to the BMC, error %v", bmc.orders, err)
	}
}

func TestLevelIsUsedBeforeAGUIDIsKnown(t *testing.T) {
	devices, bmc, _, _ := server(rightGUID)
	devices.guid, devices.pinned = "", false
	if _, err := devices.Identity(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := devices.Off(t.Context()); err != nil || bmc.orders != 1 {
		t.Errorf("%d orders to the BMC, error %v", bmc.orders, err)
	}
}

func TestCheckKeepsTheFirstLevelThatWorks(t *testing.T) {
	devices, bmc, left, right := server(rightGUID)
	bmc.off = true
	if report, err := devices.Check(t.Context()); err != nil || report.Power.State != ipmi.Off {
		t.Errorf("the outlets hide that the BMC reports off: %+v, %v", report, err)
	}
	bmc.off, left.dead, right.off = false, true, true
	if report, _ := devices.Check(t.Context()); report.Degraded != "left does not answer" {
		t.Errorf("an outlet that is off hides a dead one: %+v", report)
	}
	left.dead, right.off = false, false
	devices.levels[0].identity = func(context.Context) (string, error) { return "", ipmi.ErrUnreachable }
	bmc.off = true
	if report, _ := devices.Check(t.Context()); report.Power.State != ipmi.On || report.GUID != rightGUID || report.Degraded == "" {
		t.Errorf("a BMC without an identity is believed: %+v", report)
	}
}

func TestClosingLevelsClosesTheBMC(t *testing.T) {
	devices, _, _, _ := server(rightGUID)
	bmc := &plainBMC{}
	devices.close = bmc.Close
	if err := devices.Close(); err != nil || !bmc.closed {
		t.Errorf("closed %t, error %v", bmc.closed, err)
	}
}
