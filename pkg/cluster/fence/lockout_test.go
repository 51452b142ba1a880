package fence

import (
	"context"
	"fmt"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/fenceagent"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

// account is that of a BMC which locks it for five minutes after five failures. Each further login begins that time again.
type account struct {
	mu       sync.Mutex
	password string
	failures int
	failedAt time.Time
}

func (a *account) isLocked() bool { return a.failures >= 5 && time.Since(a.failedAt) < 5*time.Minute }

func (a *account) accepts(password string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if password == a.password && !a.isLocked() {
		a.failures = 0
		return true
	}
	a.failures++
	a.failedAt = time.Now()
	return false
}

// login is a Handle and a Device that logs in to an account for each call.
type login struct {
	Handle
	account  *account
	password string
	refusal  error
}

func (l login) IsOn(context.Context) (bool, error) {
	if !l.account.accepts(l.password) {
		return false, l.refusal
	}
	return true, nil
}

func (l login) Power(ctx context.Context) (ipmi.Reading, error) {
	_, err := l.IsOn(ctx)
	return ipmi.Reading{State: ipmi.On}, err
}

func (l login) Check(ctx context.Context) (ipmi.Report, error) {
	reading, err := l.Power(ctx)
	return ipmi.Report{Power: reading}, err
}

func (l login) Identity(ctx context.Context) (string, error) {
	_, err := l.IsOn(ctx)
	return "", err
}

func (login) Switch(context.Context, bool) error { return nil }
func (login) String() string                     { return "BMC" }
func (login) Close() error                       { return nil }

// refusedCluster is four nodes. The first three use the BMC of n4, whose password has been changed.
type refusedCluster struct {
	account account
	readers []*Reader
}

func (c *refusedCluster) setPassword(password string) {
	var nodes []core.NodeSpec
	for i := range 4 {
		nodes = append(nodes, core.NodeSpec{Name: core.NodeName(fmt.Sprint("n", i+1)), Links: []netip.Addr{netip.IPv6Loopback()}})
	}
	nodes[3].BMC = &core.BMCSpec{Password: password}
	for _, r := range c.readers {
		r.Update(nodes)
	}
}

// withRefusedCluster runs a test with a single BMC, and with a Redfish service as a level of devices.
func withRefusedCluster(t *testing.T, test func(*testing.T, *refusedCluster)) {
	for name, open := range map[string]func(*account, string) Handle{
		"IPMI": func(a *account, password string) Handle {
			return login{account: a, password: password, refusal: ipmi.ErrPassword}
		},
		"Redfish": func(a *account, password string) Handle {
			device := login{account: a, password: password, refusal: fenceagent.ErrLogin}
			return OpenLevels("", boottime.Now, Level{Devices: []Device{device}, Identity: device.Identity})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := &refusedCluster{account: account{password: "new"}}
				for range 3 {
					c.readers = append(c.readers, NewReader(func(_ core.NodeName, spec core.BMCSpec) (Handle, error) {
						return open(&c.account, spec.Password), nil
					}))
				}
				c.setPassword("old")
				test(t, c)
			})
		})
	}
}

// watch runs the routine checks of all nodes for some time, and returns how many nodes succeed in their last one.
func (c *refusedCluster) watch(t *testing.T, d time.Duration) (working int) {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	last := make([]error, len(c.readers))
	var nodes sync.WaitGroup
	for i, r := range c.readers {
		nodes.Go(func() {
			r.Watch(ctx, core.NodeName(fmt.Sprint("n", i+1)), watchEvery, unheard{}, func(_ core.NodeName, err error) { last[i] = err })
		})
	}
	nodes.Wait()
	for _, err := range last {
		if err == nil {
			working++
		}
	}
	return working
}

func TestRoutineChecksTakeTurnsAfterARefusal(t *testing.T) {
	withRefusedCluster(t, func(t *testing.T, c *refusedCluster) {
		if working := c.watch(t, 29*time.Minute); working != 0 || c.account.failures != 3 {
			t.Errorf("%d nodes have succeeded, after %d logins", working, c.account.failures)
		}
		c.watch(t, 6*checkTurn)
		if c.account.failures != 3+6 {
			t.Errorf("%d logins in six turns", c.account.failures-3)
		}
		c.account.password = "old"
		if working := c.watch(t, 3*checkTurn); working != 3 {
			t.Errorf("only %d nodes have noticed that the BMC accepts the password again", working)
		}
	})
}

func TestNewPasswordAndRequestedCheckDoNotWait(t *testing.T) {
	withRefusedCluster(t, func(t *testing.T, c *refusedCluster) {
		c.watch(t, 5*time.Minute)
		c.setPassword("new")
		if working := c.watch(t, time.Minute); working != 3 {
			t.Errorf("%d nodes use the new password", working)
		}
		c.account.password = "newer"
		c.watch(t, time.Minute)
		c.account.password = "new"
		if err := c.readers[0].Ready(t.Context(), "n4", unheard{}); err != nil {
			t.Errorf("a requested check: %v", err)
		}
		if _, err := c.readers[1].Power(t.Context(), "n4"); err != nil {
			t.Errorf("the first reading after a routine check: %v", err)
		}
	})
}

// The nodes read the BMC of a lost machine every second, and have locked the account when the operator corrects the password.
func TestReadingsLetTheLockExpire(t *testing.T) {
	withRefusedCluster(t, func(t *testing.T, c *refusedCluster) {
		ctx, cancel := context.WithTimeout(t.Context(), 40*time.Minute)
		defer cancel()
		var nodes sync.WaitGroup
		for i, r := range c.readers {
			nodes.Go(func() {
				time.Sleep(time.Duration(i) * 150 * time.Second)
				for clock.Pause(ctx, time.Second) == nil {
					if _, err := r.Power(ctx, "n4"); err == nil {
						return
					}
				}
				t.Errorf("n%d can't read the BMC", i+1)
			})
		}
		time.Sleep(6 * time.Minute)
		c.setPassword("new")
		nodes.Wait()
	})
}
