package notify

import (
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/history/outage"
	"github.com/keepone-ha/keepone/pkg/status"
)

// This file handles rolls and the power supply. They report their own progress, so their single steps get no notes. The advice
// in such a note would work against the plan.

// addRollOrPower adds the note about an event of a plan. It withdraws a warning that the event has made obsolete.
func (c *collector) addRollOrPower(r history.Record) {
	key := problemKey{kind: r.Kind}
	before := c.problems[key].newest
	knowsOfShutdown := before.What == history.BatteryLow && c.hasReceived(before)
	endsHalt := before.What == history.RollHalted && r.What != history.RollStopOrdered
	endsBattery := before.What == history.OnBattery && (r.What == history.BatteryLow || r.What == history.PowerRestored)
	if endsHalt || endsBattery {
		c.withdraw(before.ID)
		delete(c.problems, key)
	}
	switch r.What {
	case history.PowerRestored:
		c.withdraw(before.ID) // it has cancelled the shutdown
	case history.BatteryLow, history.RollHalted:
		c.problems[key] = problem{newest: r}
	case history.OnBattery:
		if before.What != history.BatteryLow {
			c.problems[key] = problem{newest: r}
		}
	case history.ShutdownFinished:
		c.withdraw(before.ID) // the shutdown is over, and this note says how long it lasted
		delete(c.problems, key)
	}
	c.add(r, func() note {
		n := c.write.rollOrPower(r, knowsOfShutdown)
		if endsHalt && c.hasReceived(before) && n.audience == core.SeverityInfo {
			n.audience = core.SeverityWarning
		}
		return n
	})
}

// addMaintenance reports maintenance mode, unless a shutdown of the cluster has begun it.
func (c *collector) addMaintenance(r history.Record) {
	if r.What == history.MaintenanceOn {
		c.maintenanceBy = r.Plan
	}
	if c.maintenanceBy == history.NoPlan {
		c.add(r, func() note { return c.write.plain(r) })
	}
}

// isStepOfShutdown reports whether a shutdown of the cluster has stopped or started a service as intended.
func (c *collector) isStepOfShutdown(o *outage.Outage) bool {
	if c.outages.ShutdownAt(o.End.ID) == nil {
		return false
	}
	wasReportedAsDown := c.hasReceived(o.First)
	return o.StoppedBy != "" || (o.Started && !wasReportedAsDown)
}

// isDue reports whether a target has to be told now that a node is absent. A node that a plan has taken out of use is reported
// when the plan needs it again.
func (c *collector) isDue(a *outage.Absence) bool {
	plan, until := c.outages.Expecting(a.Loss.Node, a.First.ID)
	if plan == nil {
		return !c.hasReceived(a.First)
	}
	return !c.hasReceived(until) && until.What != history.NodeNotAwake // that event has a note of its own
}

// hasReturnedAsPlanned reports whether a node was absent only while a plan kept it out of use.
func (c *collector) hasReturnedAsPlanned(a *outage.Absence) bool {
	plan, until := c.outages.Expecting(a.Loss.Node, a.First.ID)
	return plan != nil && (until.ID == 0 || a.End.ID < until.ID)
}

// isSideEffectOfShutdown reports whether a problem only says that a node can't take over because it is shutting down or booting.
func isSideEffectOfShutdown(s *core.State, h outage.History, r history.Record) bool {
	if r.What != history.StorageUnusable || r.Node == "" {
		return false
	}
	plan, _ := h.Expecting(r.Node, r.ID)
	isOnLeave := plan != nil && h.ShutdownAt(r.ID) == nil
	return isOnLeave || status.WasShutDown(s, r.Node, r.At)
}
