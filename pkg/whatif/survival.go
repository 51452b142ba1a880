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
	Remedy string // empty if the kind says all
}

// ObstacleKind identifies an Obstacle.
type ObstacleKind string

// The kinds of obstacle.
const (
	NoQuorum      ObstacleKind = "quorum"
	NoCeph        ObstacleKind = "ceph"
	InMaintenance ObstacleKind = "maintenance"
	NoFailover    ObstacleKind = "failover" // no proof, or no node to start on
	ByManager     ObstacleKind = "manager"  // Pacemaker would stop the service, or not start it
)

// roughTick is enough for the outcome, but not for the times.
const roughTick = 500 * time.Millisecond

// Survival is Predict without the steps and times, which makes it fast enough for every machine in every status. The
// view must be settled, and the machine must be online.
func Survival(s core.State, v core.View, now core.Time, loss Loss) Obstacle {
	w := &simulation{loss: loss, state: s, view: v}
	halted := w.haltReason()
	switch {
	case w.isSplit() && !s.Maintenance.On:
		return Obstacle{Kind: NoQuorum, Reason: halted, Remedy: "repair their links. `keepone doctor` shows which node misses which heartbeats"}
	case halted != "" && !s.Maintenance.On:
		return Obstacle{Kind: NoQuorum, Reason: halted}
	case loss.Ceph.Never != "":
		return Obstacle{Kind: NoCeph, Reason: "Ceph would accept no writes, because " + loss.Ceph.Never}
	case !holds(s, loss.Node):
		return managerObstacle(s, loss)
	}
	w = newSimulation(s, v, now, loss)
	w.tick = roughTick
	for _, o := range w.predict(s, v).Services {
		switch {
		case o.Missing == "":
		case s.Maintenance.On:
			return Obstacle{Kind: InMaintenance, Reason: o.Missing}
		case o.manager != nil:
			return o.manager.obstacle(o.Service)
		default:
			return Obstacle{Kind: NoFailover, Reason: fmt.Sprintf("%s would stay down. Reason: %s", o.Service, o.Missing)}
		}
	}
	return Obstacle{}
}

// managerObstacle returns why Pacemaker would stop a service after the loss of a node that holds none.
func managerObstacle(s core.State, loss Loss) Obstacle {
	for _, name := range s.ServiceNames() {
		if p, isKnown := loss.Manager.After(loss.Node, name); isKnown && len(p.Nodes) == 0 {
			return p.obstacle(name)
		}
	}
	return Obstacle{}
}

func (p Placement) obstacle(service core.ServiceName) Obstacle {
	return Obstacle{Kind: ByManager, Reason: fmt.Sprintf("%s would be down, because %s", service, p.Cause), Remedy: p.Remedy}
}
