package upscheck

import (
	"context"
	"reflect"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// reloginInterval races the HOSTSYNC of a primary upsmon, and the logout of the other nodes.
const reloginInterval = 2 * time.Second

// HoldLogins keeps this node logged in to its UPSes while it depends on their batteries, until ctx is done. A primary
// upsmon waits for such clients, up to its HOSTSYNC, before it cuts the power.
func (c *Checker) HoldLogins(ctx context.Context) {
	for ctx.Err() == nil {
		state := c.Cluster.State()
		held := loginsOf(&state, c.Node)
		holding, logOut := clock.WithCancel(ctx)
		var group clock.Group
		for _, ups := range held {
			group.Go(holding, func(ctx context.Context) { c.stayLoggedIn(ctx, ups) })
		}
		c.awaitOtherLogins(ctx, held)
		logOut()
		group.Wait()
	}
}

// awaitOtherLogins returns when this node needs other logins than held, or ctx is done.
func (c *Checker) awaitOtherLogins(ctx context.Context, held []core.UPSSpec) {
	for ctx.Err() == nil {
		state, changed := c.Cluster.Watch()
		if !reflect.DeepEqual(loginsOf(&state, c.Node), held) {
			return
		}
		_, _ = clock.Wait(ctx, clock.Ever, changed)
	}
}

// loginsOf returns the UPSes to which a node must be logged in. A node that has mains power from another UPS stays on,
// so its login would only keep upsmon waiting until the battery is empty.
func loginsOf(state *core.State, node core.NodeName) []core.UPSSpec {
	if state.Spec.Power == nil {
		return nil
	}
	power := plan.CurrentPower(state)
	var logins []core.UPSSpec
	for _, ups := range state.Spec.Power.UPSes {
		if !ups.Feeds(node) || slices.Contains(power.OutletsOff, plan.UPSName(ups)) {
			continue
		}
		if hasMains(power, ups) && !power.Order.Stops() {
			return nil
		}
		if ups.User != "" {
			logins = append(logins, ups)
		}
	}
	return logins
}

// stayLoggedIn logs in again after each failure, until ctx is done.
func (c *Checker) stayLoggedIn(ctx context.Context, ups core.UPSSpec) {
	name := plan.UPSName(ups)
	c.Log.Info("logging in to upsd, so that a primary upsmon waits for this node", "ups", name)
	logged := ""
	for ctx.Err() == nil {
		err := c.Upsd.StayLoggedIn(ctx, ups)
		if err != nil && err.Error() != logged {
			logged = err.Error()
			c.Log.Warn("this node is not logged in to upsd, so a primary upsmon does not wait for it", "ups", name, "err", err)
		}
		_ = clock.Pause(ctx, reloginInterval)
	}
}
