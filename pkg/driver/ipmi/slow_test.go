package ipmi_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

// testSlow fences a machine whose BMC gives each answer so late, with the waits that a handle has.
func testSlow(t *testing.T, r rig, late, try, limit time.Duration) {
	r, p := across(t, r)
	p.late.Store(int64(late))
	bmc := open(t, r, func(c *ipmi.Config) { c.Try, c.Limit = try, limit })
	began := time.Now()
	step := func(what string, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s after %s: %v", what, time.Since(began), err)
		}
		t.Logf("%s: %s, %d datagrams", what, time.Since(began).Round(time.Millisecond), p.asked.Load())
	}
	took, starved := measure(func() {
		wantPower(t, bmc, ipmi.On)
		step("logged in, read on", nil)
		for range 3 { // the BMC is asked once
			_, err := bmc.Identity(t.Context())
			step("identified", err)
		}
		step("ordered off", bmc.Off(t.Context()))
		for range 2 {
			wantPower(t, bmc, ipmi.Off)
		}
		step("read off twice", nil)
	})
	// Four answers of the login and one for each of the five commands: none waited for in vain.
	if took < 9*late || took > 9*late+limit+starved {
		t.Errorf("took %s", took)
	}
}

// The waits of a quarter of those that the product has, so that the test is short.
func TestSlowFake(t *testing.T) {
	for _, late := range []time.Duration{650 * time.Millisecond, 1200 * time.Millisecond, 2 * time.Second} {
		t.Run(late.String(), func(t *testing.T) {
			t.Parallel()
			testSlow(t, fakeBMC(t, testGUID), late/4, ipmi.DefaultTry/4, ipmi.DefaultLimit/4)
		})
	}
}

// A login that takes longer than its caller waits continues, and the next caller uses it.
func TestLoginOutlivesCaller(t *testing.T) {
	r, p := across(t, fakeBMC(t, testGUID))
	const late = 100 * time.Millisecond
	p.late.Store(int64(late))
	bmc := open(t, r, nil)
	for tries := 1; ; tries++ {
		ctx, cancel := context.WithTimeout(t.Context(), 2*late+late/2)
		reading, err := bmc.Power(ctx)
		cancel()
		if err == nil && reading.State == ipmi.On {
			if tries < 2 {
				t.Error("one call was long enough for the login and the answer")
			}
			return
		}
		if tries == 5 || !errors.Is(err, ipmi.ErrUnreachable) {
			t.Fatalf("call %d: %v", tries, err)
		}
	}
}

// A BMC that is silent is given up at Limit, whatever its answers took before.
func TestSilentAfterSlow(t *testing.T) {
	r, p := across(t, fakeBMC(t, testGUID))
	p.late.Store(int64(150 * time.Millisecond))
	const limit = 400 * time.Millisecond
	bmc := open(t, r, func(c *ipmi.Config) { c.Try, c.Limit = 100*time.Millisecond, limit })
	wantPower(t, bmc, ipmi.On)
	r.dead(true)
	for range 3 {
		err := within(t, limit+100*time.Millisecond, func() error { _, err := bmc.Power(t.Context()); return err })
		if !errors.Is(err, ipmi.ErrUnreachable) {
			t.Errorf("err = %v", err)
		}
	}
}

// With a fast BMC each lost datagram costs one timeout.
func TestLostDatagram(t *testing.T) {
	const try = 200 * time.Millisecond
	for lost, what := range []string{"open", "name", "proof", "privilege", "first command", "command after a rest"} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			r, p := across(t, fakeBMC(t, testGUID))
			bmc := open(t, r, func(c *ipmi.Config) { c.Try = try })
			takes := func([]byte) bool { return p.asked.Load() != int64(lost+1) }
			p.takes.Store(&takes)
			took, starved := measure(func() {
				for range 2 {
					wantPower(t, bmc, ipmi.On)
				}
			})
			if took < try || took > 2*try+starved {
				t.Errorf("took %s", took)
			}
		})
	}
}
