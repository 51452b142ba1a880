package whatif

import (
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Obstacle is why a service would not run after a loss. The zero value means that all services would.
type Obstacle struct {
	Kind   ObstacleKind
	Reason string // does not name the machine, unless it differs between machines
}

// ObstacleKind identifies an Obstacle.
type ObstacleKind string

// The kinds of obstacle.
const (
	NoQuorum      ObstacleKind = "quorum"
	NoCeph        ObstacleKind = "ceph"
	InMaintenance ObstacleKind = "maintenance"
	NoFailover    ObstacleKind = "failover" // no proof, or no node to start on
)

// roughTick is enough for the outcome, but not for the times.
const roughTick = 500 * time.Millisecond

// Survival is Predict without the steps and times, which makes it fast enough for every machine in every status. The
// view must be settled, and the machine must be online.
func Survival(s core.State, v core.View, now core.Time, loss Loss) Obstacle {
	w := &simulation{loss: loss, state: s, view: v}
	halted := w.haltReason()
	switch {
	case halted != "" && !s.Maintenance.On:
		return Obstacle{NoQuorum, halted}
	case loss.Ceph.Never != "":
		return Obstacle{NoCeph, "Ceph would accept no writes, because " + loss.Ceph.Never}
	case !holds(s, loss.Node):
		return Obstacle{}
	}
	w = newSimulation(s, v, now, loss)
	w.tick = roughTick
	for _, o := range w.predict(s, v).Services {
		switch {
		case o.Missing == "":
		case s.Maintenance.On:
			return Obstacle{InMaintenance, o.Missing}
		default:
			return Obstacle{NoFailover, fmt.Sprintf("%s would stay down. Reason: %s", o.Service, o.Missing)}
		}
	}
	return Obstacle{}
}
