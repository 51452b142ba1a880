package ipmi_test

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

// fakeSessions is how many sessions the fake has, like most BMCs.
const fakeSessions = 4

// `keepone doctor` makes all nodes check each BMC. The leader's reading of a silent node must not wait for them afterwards.
func TestFinishedChecksLeaveTheirSessions(t *testing.T) {
	r := fakeBMC(t, testGUID)
	impatient := func(c *ipmi.Config) { c.Limit = time.Second } // it gives up before an idle session is closed
	for range 2 {
		var checks sync.WaitGroup
		for range fakeSessions - 1 {
			bmc := open(t, r, impatient)
			checks.Go(func() {
				if _, err := bmc.Check(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		checks.Wait()
	}
	for range fakeSessions {
		wantPower(t, open(t, r, impatient), ipmi.On)
	}
}

func TestBMCWithoutAFreeSession(t *testing.T) {
	const limit = 700 * time.Millisecond
	r := fakeBMC(t, testGUID)
	var other *ipmi.BMC
	for range fakeSessions {
		other = open(t, r, nil)
		wantPower(t, other, ipmi.On)
	}
	bmc := open(t, r, func(c *ipmi.Config) { c.Limit = limit })
	if _, err := bmc.Power(t.Context()); !errors.Is(err, ipmi.ErrBusy) {
		t.Errorf("got %v, want %v", err, ipmi.ErrBusy)
	}
	defer time.AfterFunc(limit+limit/4, func() { _ = other.Close() }).Stop()
	if _, err := bmc.Check(t.Context()); err != nil {
		t.Errorf("the check has not waited for its turn: %v", err)
	}
}

func TestCheckKeepsTheSessionOfAFence(t *testing.T) {
	const openSession = 0x10
	r, p := across(t, fakeBMC(t, testGUID))
	bmc := open(t, r, nil)
	wantPower(t, bmc, ipmi.On)
	var logins atomic.Int32
	count := func(b []byte) bool {
		if b[5] == openSession {
			logins.Add(1)
		}
		return true
	}
	p.takes.Store(&count)
	if _, err := bmc.Check(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantPower(t, bmc, ipmi.On)
	if logins.Load() > 0 {
		t.Error("the second reading needed another login")
	}
}

func TestCheckOfABMCThatStaysUnreachableLogsInOnce(t *testing.T) {
	var logins atomic.Int32
	closed, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	_ = closed.Close()
	bmc := open(t, fakeBMC(t, testGUID), func(c *ipmi.Config) {
		c.Address = closed.LocalAddr().String()
		c.Limit = 2 * time.Second
		c.Password = func() (string, error) { logins.Add(1); return testPassword, nil }
	})
	count := func(call func(context.Context) error) int32 {
		logins.Store(0)
		if err := call(t.Context()); !errors.Is(err, ipmi.ErrUnreachable) {
			t.Fatalf("got %v", err)
		}
		return logins.Load()
	}
	check := func(ctx context.Context) error { _, err := bmc.Check(ctx); return err }
	if first, later, ofFence := count(check), count(check), count(bmc.Off); first < 2 || later != 1 || ofFence < 2 {
		t.Errorf("the first check has tried %d logins, the next one %d, and a power-off %d", first, later, ofFence)
	}
	if one, next := check(t.Context()), check(t.Context()); one.Error() != next.Error() {
		t.Errorf("the same fault has two texts: %q and %q", one, next)
	}
}
