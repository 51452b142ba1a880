package report

import (
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

// PrepareDrill returns the plan for a drill, based on a daemon's snapshot.
func PrepareDrill(snapshot api.Snapshot, features []status.Feature, d whatif.Drill) (whatif.DrillPlan, error) {
	d.ManagerExcludes = status.ExcludedNodes(snapshot, features)
	d.Manager = snapshot.Facts.Forecast
	return whatif.PlanDrill(snapshot.State, snapshot.Facts.View, snapshot.Facts.Now, d)
}

// DrillText returns a description of what a drill will do.
func DrillText(snapshot api.Snapshot, plan whatif.DrillPlan) string {
	node := plan.Node
	text := fmt.Sprintf("%s will be powered off with everything that runs on it, virtual machines too, and then powered on again.", plan.Node)
	moved := false
	for _, o := range plan.Prediction.Services {
		if !o.Held {
			continue
		}
		moved = true
		if !plan.PowerOff {
			text = fmt.Sprintf("%[1]s will be taken from %[2]s as if %[2]s hung: the storage of %[1]s is cut off there. Virtual machines on %[2]s continue. "+
				"%[2]s is powered off, and on again, only if the cut-off fails.", o.Service, node)
		}
		to := string(o.Holder)
		if to == "" {
			to = "another node" // Pacemaker chooses it
		}
		text += fmt.Sprintf(" %s is down until it responds on %s", o.Service, to)
		if o.Running && o.PastStarts > 0 {
			text += fmt.Sprintf(", about %s", expectedDowntime(snapshot.State.Spec.Timing, plan, o.Phases).Round(100*time.Millisecond))
		}
		text += "."
	}
	if !moved {
		text += " It runs no service."
	}
	if snapshot.Facts.View.Self == node {
		text += " It is the leader, so another one is elected first."
	}
	return text
}

// expectedDowntime returns the downtime of a drill, which needs no detection. Without a power-off it includes the
// lease, because a storage proof counts only after the lease has expired (I3).
func expectedDowntime(t core.Timing, plan whatif.DrillPlan, p core.Phases) time.Duration {
	up := p.Storage + p.Start + p.Probe
	if plan.PowerOff {
		return up + p.Fence + p.Decide
	}
	return up + t.Lease + t.LeaseMargin
}

// DrillTimes returns a sentence about where a service responds now, and how long its failover took.
func DrillTimes(snapshot api.Snapshot, service core.ServiceName) string {
	events := NewHistory(snapshot.State.History, service, 0).Events
	for i := len(events) - 1; i >= 0; i-- {
		if e := events[i]; e.Phases != nil && e.To != "" {
			p := e.Phases
			return fmt.Sprintf("%s responds on %s. It was down for %.2f s (fence %.2f, decide %.2f, storage %.2f, start %.2f, probe %.2f): `keepone explain %d`",
				service, e.To, p.Total, p.Fence, p.Decide, p.Storage, p.Start, p.Probe, e.ID)
		}
	}
	return fmt.Sprintf("%s responds again", service)
}
