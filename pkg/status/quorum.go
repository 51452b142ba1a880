package status

import (
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
)

// This file writes the card of a node that can't reach a leader.

// electionTime is how long nodes may be silent before a missing quorum can't be explained by an election.
const electionTime = 5 * time.Second

// missingVotes describes the voters that a node does not reach.
type missingVotes struct {
	silent, noDaemon []string
	needed           int           // how many of them have to return
	longest          time.Duration // silence
	// mayReturn counts those that have been away for less time than a switch needs to reboot, and that no BMC reports as off.
	mayReturn int
}

func (b builder) missingVotes(s Status) missingVotes {
	var m missingVotes
	voters := 0
	noneVotes := !slices.ContainsFunc(s.Nodes, func(n Node) bool { return n.Voter })
	for _, n := range s.Nodes {
		if !n.Voter && !noneVotes {
			continue
		}
		voters++
		seen := b.facts.View.Nodes[core.NodeName(n.Name)]
		switch {
		case n.Name == s.Seen.By, n.Heard && n.Daemon:
			continue
		case n.Heard:
			m.noDaemon = append(m.noDaemon, n.Name)
			seen.Silent = seen.DaemonSilent
		default:
			m.silent = append(m.silent, n.Name)
			m.longest = max(m.longest, seen.Silent)
		}
		isOff := n.State == string(core.NodeFenced) || b.facts.View.SeenOff(core.NodeName(n.Name)) || seen.SignsOfLife.Power == "off"
		if seen.Silent < patience && !isOff {
			m.mayReturn++
		}
	}
	m.needed = len(m.silent) + len(m.noDaemon) - (voters-1)/2
	return m
}

func (b builder) wordQuorum(c *Card, s Status) {
	m := b.missingVotes(s)
	mayBeElection := len(m.noDaemon) == 0 && m.longest < electionTime
	if m.needed <= 0 || mayBeElection {
		c.Title = "Checking which nodes can elect a leader"
		c.Wait = true
		if m.needed <= 0 {
			c.Steps = []string{"If this persists for a minute: `journalctl -u keeponed` on the nodes that respond."}
		}
		return
	}
	c.Title = "No quorum: " + s.Seen.By + " can't reach " + terminal.Names(slices.Concat(m.silent, m.noDaemon), "and")
	c.Text = "Nothing can be started or moved, and running services may be paused."
	if down, _ := heldBy(s, s.Seen.By); len(down) > 0 && downOrPaused(down) == ConditionPaused {
		c.Text = downText(down) + " here, and continues when the quorum returns. Nothing can be started or moved."
	} else if len(down) > 0 {
		c.Text = downText(down) + " here, and nothing can be started."
	}
	c.MayPass = m.mayReturn >= m.needed
	if len(m.noDaemon) > 0 {
		c.Steps = append(c.Steps, "On "+terminal.Names(m.noDaemon, "and")+": `systemctl start keeponed`.")
	}
	if needed := m.needed - len(m.noDaemon); needed > 0 {
		c.Steps = append(c.Steps, "If they are off, "+powerOnText(m.silent, needed)+b.powerOnExample(m.silent),
			"If they are on, check their status: they may still be working without "+s.Seen.By+".", "Then check the cables and the switch of "+s.Seen.By+".")
		c.Manual = &Manual{When: "Only if they are permanently lost", Page: "how-to/recover.md", Section: "Quorum lost permanently"}
	}
}

// powerOnExample returns a sentence with the command for the first of the nodes that keepone can power on, or "".
func (b builder) powerOnExample(nodes []string) string {
	for _, node := range nodes {
		if b.state.CanPowerOn(core.NodeName(node)) {
			return WithPowerOn(" For "+node, node, true) + "."
		}
	}
	return ""
}

func powerOnText(silent []string, needed int) string {
	switch needed {
	case len(silent):
		return "power on " + terminal.Names(silent, "and") + "."
	case 1:
		return "power on " + terminal.Names(silent, "or") + "."
	}
	return fmt.Sprintf("power on %d of %s.", needed, terminal.Names(silent, "and"))
}
