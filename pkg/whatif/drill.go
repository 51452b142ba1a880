package whatif

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// DrillPause is the minimum time between two drills if the second one interrupts a service.
const DrillPause = 10 * time.Minute

// ErrDrillRefused is returned if a drill must not start now. The error contains the reason and what to do first.
var ErrDrillRefused = errors.New("can't run a drill now")

// Drill is a rehearsal of the loss of a node. The node comes back afterwards.
type Drill struct {
	Service core.ServiceName // lose its holder; empty: lose Node
	Node    core.NodeName    // empty: the node without a grant that has the fewest VMs
	// the node on which the operator requested the drill; it controls the drill until the end
	AskedOn         core.NodeName
	ManagerExcludes map[core.NodeName]string // see Loss
	Manager         *ManagerForecast         // nil without Pacemaker
	Ceph            ceph.Survey              // the zero value: not known
	VMs             map[core.NodeName]int    // how many run on each node; nil: not known
}

// DrillPlan describes what a drill would do.
type DrillPlan struct {
	Node core.NodeName
	// PowerOff means that the node is powered off. Otherwise only the service's storage is cut off there, if that
	// works.
	PowerOff   bool
	Prediction Prediction
}

// PlanDrill returns what a drill would do now. It returns ErrDrillRefused if a service would stay
// down, or if the cluster could not handle a real failure after the drill as well as before.
func PlanDrill(s core.State, v core.View, now core.Time, d Drill) (DrillPlan, error) {
	if !v.Settled {
		return DrillPlan{}, ErrLeaderTooNew
	}
	if why := unhealthyReason(s, v, now); why != "" {
		return DrillPlan{}, fmt.Errorf("%w: %s", ErrDrillRefused, why)
	}
	node, why := d.chooseNode(s, v)
	if why == "" {
		why = d.unfitReason(s, v, node)
	}
	if why != "" {
		return DrillPlan{}, fmt.Errorf("%w: %s", ErrDrillRefused, why)
	}
	loss := Loss{Node: node, ManagerExcludes: d.ManagerExcludes, Manager: d.Manager}
	if d.needsPowerOff(s) { // otherwise the node's monitors and OSDs stay
		loss.Ceph = d.Ceph.Recovery(*s.Spec.Node(node))
	}
	if loss.Ceph.Never != "" {
		return DrillPlan{}, fmt.Errorf("%w: Ceph accepts no writes without %s: %s; see `keepone doctor`", ErrDrillRefused, node, loss.Ceph.Never)
	}
	a, err := Predict(s, v, now, loss)
	if err != nil {
		return DrillPlan{}, err
	}
	if a.Halted != "" {
		return DrillPlan{}, fmt.Errorf("%w: without %s there would be %s", ErrDrillRefused, node, a.Halted)
	}
	for _, o := range a.Services {
		if o.manager != nil {
			return DrillPlan{}, fmt.Errorf("%w: %s would be down without %s, because %s", ErrDrillRefused, o.Service, node, o.Missing)
		}
		if !o.Held {
			continue
		}
		if o.Missing != "" {
			return DrillPlan{}, fmt.Errorf("%w: %s would stay down without %s, waiting for %s; see `keepone what-if --lose %s`", ErrDrillRefused, o.Service, node, o.Missing, node)
		}
		if last, ok := s.LastDrill(); ok && now.Sub(last.At) < DrillPause {
			return DrillPlan{}, fmt.Errorf("%w: the last one was %s ago, and this one interrupts %s; wait until %s have passed",
				ErrDrillRefused, now.Sub(last.At).Round(time.Second), o.Service, DrillPause)
		}
	}
	return DrillPlan{Node: node, PowerOff: d.needsPowerOff(s), Prediction: a}, nil
}

// needsPowerOff reports whether the drill has to power off the node. If an operator declares a
// service's holder lost, cutting off its storage may be enough.
func (d Drill) needsPowerOff(s core.State) bool {
	p := s.Spec.PolicyOf(d.Service)
	storageIsEnough := p.Require != core.RequireAll && slices.Contains(p.Proofs, core.ProofStorage)
	return d.Service == "" || s.Spec.Manager == core.ManagerPacemaker || !storageIsEnough
}

// unhealthyReason returns what is in progress or not healthy in the cluster, or "".
func unhealthyReason(s core.State, v core.View, now core.Time) string {
	if s.Maintenance.On {
		return "maintenance mode is on: run `keepone maintenance off` first"
	}
	for _, f := range s.Fences {
		if f.Open() {
			return fmt.Sprintf("%s is being fenced: wait until that has finished, see `keepone fence show %d`", f.Node, f.ID)
		}
	}
	for _, r := range s.Requests {
		if r.State == core.RequestOpen {
			return fmt.Sprintf("request %d (%s by %s) is still running: wait until it has finished, see `keepone status --watch`", r.ID, r.Kind, r.By)
		}
	}
	for _, name := range s.NodeNames() {
		n := v.Nodes[name]
		isOnline := s.Nodes[name].State == core.NodeOnline && n.Live == core.LiveOnline
		if !isOnline || !n.Daemon || n.Report == nil {
			return fmt.Sprintf("%s is not healthy, so two nodes would be missing: see `keepone status`", name)
		}
	}
	for _, name := range services(s) {
		if svc := s.Services[name]; !svc.Stopped && (svc.Grant == nil || svc.Grant.Phase != core.PhaseRunning) {
			return fmt.Sprintf("%s is not running: see `keepone status`", name)
		}
	}
	if recent := s.RecentlyPoweredOff(now); len(recent)+1 >= s.Spec.PowerOffLimit() {
		return fmt.Sprintf("%d nodes were powered off in the last hour, and shots_per_hour is %d: after the drill no node could be powered off for a real failure",
			len(recent), s.Spec.PowerOffLimit())
	}
	return ""
}

// chooseNode returns the node that the drill takes down, or why there is none.
func (d Drill) chooseNode(s core.State, v core.View) (node core.NodeName, why string) {
	if d.Service != "" {
		svc, ok := s.Services[d.Service]
		switch {
		case !ok:
			return "", fmt.Sprintf("there is no service %q: `keepone service list` shows them", d.Service)
		case svc.Grant == nil:
			return "", fmt.Sprintf("%s is not running on any node: `keepone service start %s`", d.Service, d.Service)
		}
		return svc.Grant.Node, ""
	}
	if d.Node != "" {
		if _, ok := s.Nodes[d.Node]; !ok {
			return "", fmt.Sprintf("there is no node %q: `keepone node list` shows them", d.Node)
		}
		return d.Node, ""
	}
	idle := slices.DeleteFunc(s.NodeNames(), func(name core.NodeName) bool { return holds(s, name) || d.unfitReason(s, v, name) != "" })
	slices.SortStableFunc(idle, func(a, b core.NodeName) int { return d.VMs[a] - d.VMs[b] })
	for _, name := range idle {
		if name != v.Self && d.VMs[name] == d.VMs[idle[0]] { // losing the leader costs an election too
			return name, ""
		}
	}
	if len(idle) > 0 {
		return idle[0], ""
	}
	return "", "no node without services can be powered off and on again from here: name a node, or run the drill on another node"
}

// unfitReason returns why the node can't be powered off and on again from here, or "".
func (d Drill) unfitReason(s core.State, v core.View, name core.NodeName) string {
	if name == d.AskedOn {
		return fmt.Sprintf("%s would be powered off, but the drill is controlled from there: run it on another node", name)
	}
	if spec := s.Spec.Node(name); spec == nil || spec.BMC == nil {
		return fmt.Sprintf("%s has no BMC in the cluster document to power it on again", name)
	}
	if why, _ := s.BMCProblem(v, name); why != "" {
		return fmt.Sprintf("the BMC of %s could not power it on again: %s; fix that, and check it with `keepone fence check`", name, why)
	}
	return ""
}
