package status

import (
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// This file merges the cards of causes that follow from each other, such as a roll and the reboot of its node.

// includesDrainOf reports whether the drain of a node is part of the planned work.
func (e Expected) includesDrainOf(node string) bool {
	return e.Cluster || slices.Contains(e.Drained, node) || slices.Contains(e.Absent, node)
}

// mergeCauses changes the cause of each problem that belongs to the card of another problem. It returns the former causes
// by the ID of that card.
func (b builder) mergeCauses(s Status) map[string][]string {
	included := map[string][]string{}
	move := func(from, to string, isExpected bool) {
		for i := range s.Problems {
			if p := &s.Problems[i]; p.cause == from && from != to {
				p.cause = to
				p.isExpected = isExpected
				included[to] = append(included[to], from)
			}
		}
	}
	for i := range s.Problems {
		f, cause := s.Problems[i].Finding, s.Problems[i].cause
		lost := CardID(KindLost, f.Subject.Name)
		switch {
		case f.JoinsCard != "" && s.hasCause(f.JoinsCard):
			move(cause, f.JoinsCard, false)
		case !f.FollowsLoss || !s.hasCause(lost):
		case cause == lost:
			included[lost] = append(included[lost], f.CardID())
		case b.waitsForFence(f.Subject.Name, s):
			move(cause, lost, false)
		default:
			move(lost, cause, false)
		}
	}
	for i := range s.Problems {
		expected := s.Problems[i].Expects
		for _, other := range s.Problems {
			if b.isExplained(other.cause, expected, s) {
				move(other.cause, s.Problems[i].cause, true)
			}
		}
	}
	return included
}

func (s Status) hasCause(id string) bool {
	return slices.ContainsFunc(s.Problems, func(p Problem) bool { return p.cause == id })
}

// waitsForFence reports whether services or VMs stay down until a node is proven off. That is more urgent than anything else
// about the node.
func (b builder) waitsForFence(node string, s Status) bool {
	down, _ := heldBy(s, node)
	needsConfirmation := func(p Problem) bool { return p.Subject.Name == node && p.NeedsConfirmation }
	_, isMember := b.state.Nodes[core.NodeName(node)]
	isBeingFenced := isMember && b.openFence(core.NodeName(node)) != nil // the fence of a standalone host has a card of its own
	return len(down) > 0 || isBeingFenced || slices.ContainsFunc(s.Problems, needsConfirmation)
}

// isExplained reports whether planned work explains all problems of a cause.
func (b builder) isExplained(cause string, expected Expected, s Status) bool {
	kind := KindOf(cause)
	_, name, _ := strings.Cut(cause, "/")
	switch {
	case !expected.Cluster && !slices.Contains(expected.Absent, name):
		return false
	case kind == KindQuorum:
		return true
	case kind == KindVMs:
		// Nobody can help a VM while the front-end stops and starts.
		return expected.Cluster
	case kind == kindDown || kind == kindCandidates:
		// Once maintenance mode is off, the start needs the services.
		return expected.Cluster && b.state.Maintenance.On
	case kind == KindLost && b.waitsForFence(name, s):
		return expected.Cluster && b.state.Maintenance.On
	}
	return kind.FollowsAbsence
}
