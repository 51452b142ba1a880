package outage

import (
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

// managerReaction is how long after a node's last heartbeat Pacemaker may stop a service because of that loss.
const managerReaction = 30 * time.Second

// isManagerStop reports whether Pacemaker has stopped the container, and has left the volume mapped.
func isManagerStop(r history.Record) bool { return r.Kind == core.EventPromoted && r.Phases == nil }

// attributeManagerStops counts a stop by Pacemaker as a failure if another node was lost just before. Pacemaker gives no
// reason for a stop, and stops everything when corosync loses its quorum.
func (t *tracker) attributeManagerStops() {
	if t.manager != core.ManagerPacemaker {
		return
	}
	for _, o := range t.Outages {
		isStop := isManagerStop(o.First) || (o.Kind == Interruption && o.First.Kind == core.EventVacated)
		isRequested := o.StoppedBy != "" || (o.isOrdered() && o.order.Kind != history.CauseManager)
		if isStop && !isRequested && slices.ContainsFunc(t.Absences, func(a *Absence) bool { return a.precedes(o.First) }) {
			o.firstFault = &o.First
		}
	}
}

// precedes reports whether the absence began just before an event on another node, and lasted until then.
func (a *Absence) precedes(r history.Record) bool {
	heard, _ := a.LastHeartbeat()
	hasLasted := a.IsOpen() || a.End.ID > r.ID
	isRecent := heard <= r.At && r.At.Sub(heard) < managerReaction
	return a.Loss.Node != r.Node && hasLasted && isRecent
}
