package ceph

import (
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Finding is the result of one check of the layout.
type Finding struct {
	What    string
	Problem string // with its cost in a failover, and what to do; empty: none
	Fine    string // what is fine
	// Risk is set instead of Problem for what can stop Ceph without the loss of a node. No failover depends on it.
	Risk string
}

// Findings checks whether Ceph survives the loss of any one machine, and how fast if that is a node. user is keepone's
// Ceph user, without "client.".
func (s Survey) Findings(nodes []core.NodeSpec, user string) []Finding {
	found := s.nodeFindings(nodes, user)
	essential := s.EssentialBesides(nodes)
	if len(essential) == 0 {
		return found
	}
	var names []string
	for _, machine := range essential {
		names = append(names, machine.Name)
	}
	return append(found, Finding{What: "Ceph on other machines", Risk: fmt.Sprintf(
		"without %s, Ceph accepts no writes, so the services and the VMs stop; without %s, %s: %s",
		either(names), names[0], essential[0].Reason, RedundancyAdvice)})
}

// RedundancyAdvice describes a Ceph that survives the loss of any machine.
const RedundancyAdvice = "Ceph needs three monitors, and pools with size 3 and min_size 2 on three hosts"

func (s Survey) nodeFindings(nodes []core.NodeSpec, user string) []Finding {
	if !s.Layout.UsesNodes(nodes) {
		return []Finding{{What: "Ceph", Fine: "no monitor or OSD runs on these nodes, so the loss of a node does not interrupt it"}}
	}
	found := []Finding{
		{What: "Ceph monitors", Problem: s.monitorProblem(nodes), Fine: "have a quorum without any one node"},
		{What: "Ceph OSDs", Problem: s.hostProblem(nodes), Fine: "are reported as down if their node is lost"},
	}
	for _, p := range s.pools() {
		found = append(found, Finding{What: "Ceph pool " + p.Name, Problem: s.poolProblem(p, nodes), Fine: "accepts writes without any one node"})
	}
	if f, ok := s.speed(nodes, user); ok {
		found = append(found, f)
	}
	return found
}

// nodesWith returns the names of the nodes whose daemons fulfil a condition.
func (s Survey) nodesWith(nodes []core.NodeSpec, is func(daemons) bool) []string {
	var names []string
	for _, node := range nodes {
		if lost := s.Layout.on(node); !lost.none() && is(lost) {
			names = append(names, string(node.Name))
		}
	}
	return names
}

func (s Survey) monitorProblem(nodes []core.NodeSpec) string {
	needed := s.nodesWith(nodes, func(lost daemons) bool { return !s.Layout.quorumWithout(lost) })
	if len(needed) == 0 {
		return ""
	}
	advice := "run three monitors, each on its own node"
	var out []string
	for _, m := range s.Layout.Monitors {
		if !m.InQuorum {
			out = append(out, "mon."+m.Name)
		}
	}
	if len(out) > 0 {
		advice = "start " + all(out)
	} else if n := len(s.Layout.Monitors); n < 3 {
		advice = fmt.Sprintf("there are only %d; %s", n, advice)
	}
	return fmt.Sprintf("if %s is lost, they have no quorum, and no node can take over a service: %s", either(needed), advice)
}

func (s Survey) hostProblem(nodes []core.NodeSpec) string {
	l := s.Layout
	unreported := s.nodesWith(nodes, func(lost daemons) bool {
		return len(lost.osds) > 0 && l.reporters(lost) < int(l.value(minReporters))
	})
	if len(unreported) == 0 {
		return ""
	}
	hosts := l.hosts()
	advice := "add some on other hosts"
	if len(hosts) == 2 {
		advice = "add some on a third host, or run `ceph config set mon " + minReporters + " 1`"
	}
	unproven := ""
	if s.Access.MarksDown {
		unproven = " and keepone can't prove that it is off"
	}
	return fmt.Sprintf("%s: if %s is lost%s, Ceph delays writes for %s: %s",
		have(hosts), either(unreported), unproven, round(l.seconds(reportTimeout)), advice)
}

func (s Survey) poolProblem(p Pool, nodes []core.NodeSpec) string {
	left := p.Size
	needed := s.nodesWith(nodes, func(lost daemons) bool {
		n := p.without(lost)
		left = min(left, n)
		return n < p.MinSize
	})
	if len(needed) == 0 {
		return ""
	}
	advice := "its CRUSH rule must place each copy on another host"
	switch {
	case p.Size <= p.MinSize:
		advice = fmt.Sprintf("run `ceph osd pool set %s size %d`", p.Name, p.MinSize+1)
	case len(s.Layout.hosts()) < p.Size:
		advice = fmt.Sprintf("it needs OSDs on %d hosts, and %s", p.Size, have(s.Layout.hosts()))
	}
	return fmt.Sprintf("if %s is lost, some data has %s left, and with min_size %d no node can take over a service: %s",
		either(needed), copies(left), p.MinSize, advice)
}

// have names the hosts with OSDs.
func have(hosts []string) string {
	if len(hosts) == 1 {
		return "only " + hosts[0] + " has any that are up"
	}
	return "only " + all(hosts) + " have any that are up"
}

// speed checks how long Ceph needs after the loss of a node that is proven to be off. ok is false if it
// does not recover from the loss of any node.
func (s Survey) speed(nodes []core.NodeSpec, user string) (f Finding, ok bool) {
	able, refused := s, false
	able.Access.MarksDown = true
	var alone, helped time.Duration
	for _, node := range nodes {
		r := able.Recovery(node)
		if r.Never != "" {
			continue
		}
		alone, helped = max(alone, r.Alone), max(helped, r.Helped)
		refused = refused || r.Helped != s.Recovery(node).Helped
	}
	f = Finding{What: "Ceph recovery", Fine: fmt.Sprintf("takes about %s once a node is proven to be off", round(helped))}
	if refused {
		f.Problem = fmt.Sprintf("takes about %s after the loss of a node, instead of %s: "+
			"client.%s is not permitted to mark its OSDs down; `keepone ceph setup` prints the caps",
			round(alone), round(helped), user)
	}
	return f, alone > 0
}

// round returns a duration in whole seconds, and at least one.
func round(d time.Duration) string {
	return fmt.Sprintf("%.0f s", max(d, time.Second).Seconds())
}
