package roll

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/evacuation"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// This file returns the drained node to a service that has no other node. The roll halts first, because a halt prevents
// the node from beginning its command or its reboot.

// neededAfter is how long a service must lack a node. It races the first reports of nodes that boot at the same time.
const neededAfter = 15 * time.Second

// needWatch records since when this leader has seen that a service needs the node.
type needWatch struct {
	service core.ServiceName // empty: none does
	since   core.Time
}

// isNodeNeeded reports whether the node has to be given back now.
func (p *poll) isNodeNeeded() bool {
	service := p.strandedService()
	if service != p.need.service {
		p.need = needWatch{service: service, since: p.now}
	}
	return service != "" && p.now.Sub(p.need.since) >= neededAfter
}

// strandedService returns a service that is down only because the roll has drained a node. It returns "" if there is
// none.
func (p *poll) strandedService() core.ServiceName {
	r := p.roll
	if !r.Drain || r.GivesBack || !p.state.Nodes[r.Node].Standby {
		return ""
	}
	isWorking := r.Halted == "" && r.IsBusy(r.Node, p.boot())
	if isWorking || slices.Contains(step.ShuttingDown(p.state, p.now), r.Node) {
		return ""
	}
	undrained := *p.state
	undrained.Nodes = maps.Clone(p.state.Nodes)
	node := undrained.Nodes[r.Node]
	node.Standby = false
	undrained.Nodes[r.Node] = node

	view := p.View(*p.state)
	for _, name := range p.state.ServiceNames() {
		service := p.state.Services[name]
		hasHolder := service.Grant != nil && p.state.Nodes[service.Grant.Node].State == core.NodeOnline
		if service.Stopped || hasHolder {
			continue
		}
		candidates, _ := core.Candidates(undrained, view, p.now, name, "")
		if slices.Equal(candidates, []core.NodeName{r.Node}) {
			return name
		}
	}
	return ""
}

func (p *poll) beginGivingBack() {
	reason := fmt.Sprintf("no other node can run %s, so the roll undrains %s", p.need.service, p.roll.Node)
	if p.roll.Halted != "" {
		reason += ". Before that: " + core.Truncate(p.roll.Halted, step.MaxReason)
	}
	p.roll.GivesBack = true
	p.halt(reason)
}

// giveBack undrains the node, and has OpenNebula use it again. The flag noout stays, and so does Drain: a resumption drains
// the node again.
func (p *poll) giveBack(ctx context.Context) {
	if p.state.Nodes[p.roll.Node].Standby {
		drain := plan.Evacuation{Node: p.roll.Node, Drain: true}
		evacuation.Undo(ctx, p.Daemon, p.state, &drain, p.actor()) // the next poll repeats it if it fails
		return
	}
	if evacuation.ReturnHost(ctx, p.Daemon, p.state, p.roll.Node).IsDone() {
		p.roll.GivesBack = false
	}
}
