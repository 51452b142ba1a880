package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// This file says why a host can't take a VM.

// The ranks of objections. That of the host which came furthest is the reason why a VM waits.
const (
	rankNone = iota
	rankRequirements
	rankNetwork
	rankRules
	rankVoter
	rankCapacity
	rankRefused
)

var kindOfRank = map[int]opennebula.ReasonKind{
	rankNone:         opennebula.ReasonNoOtherHost,
	rankRequirements: opennebula.ReasonRequirements,
	rankNetwork:      opennebula.ReasonNetwork,
	rankRules:        opennebula.ReasonVMGroup,
	rankVoter:        opennebula.ReasonSuspect,
	rankCapacity:     opennebula.ReasonCapacity,
	rankRefused:      opennebula.ReasonOperator,
}

// IsPeerOf reports whether the host is another one with the same cluster and hypervisor.
func (h *Host) IsPeerOf(other *Host) bool {
	return h.ID != other.ID && h.Cluster == other.Cluster && h.Driver == other.Driver
}

// objection is why a host can't take a VM. Its text is empty if it can.
type objection struct {
	text string
	rank int
}

// candidate is a VM that needs a host.
type candidate struct {
	vm      int
	details *oned.Details
	Choice
	from       *Host
	keepsRules bool // of its VM group
}

// lacks returns the objection that no host has something.
func (c candidate) lacks(what string, rank int) objection {
	if c.Only != "" {
		return objection{fmt.Sprintf("%s does not have %s", c.Only, what), rank}
	}
	return objection{"no host that it may use has " + what, rank}
}

// objectionTo returns why the VM can't start on a peer of its host.
func (p placer) objectionTo(c candidate, h *Host) objection {
	offer, needs := p.offers[h.ID], &c.details.Needs
	if offer == nil {
		return objection{"it is not in use", rankNone}
	}
	if text := p.unmetRequirement(c, offer); text != "" {
		return objection{text, rankRequirements}
	}
	if link := p.MissingLinks.For(*needs, h.ID); link != "" {
		return c.lacks("the network interface "+link, rankNetwork)
	}
	if c.keepsRules && !p.groupAllows(c.vm, h.ID) {
		if c.Only != "" {
			return objection{"its VM group does not allow " + c.Only, rankRules}
		}
		return objection{"its VM group allows no other host", rankRules}
	}
	if c.avoidsVoters && h.Machine.IsNode { // I11
		return objection{"it may harm its host, and gets no other node while one is missing, unless `keepone vm start --host` names one", rankVoter}
	}
	_, lackInNUMA := offer.NUMA.Reserve(needs.Topology)
	isReallyFull := false
	if c.lacksMemory {
		unused, isKnown := offer.UnusedMemory()
		isReallyFull = isKnown && unused < needs.Memory
	}
	switch refused := p.records.of(c.vm, p.Now).RefusedHosts[h.ID]; {
	case offer.Free.Memory < needs.Memory, isReallyFull:
		return c.lacks("enough free memory", rankCapacity)
	case offer.Free.CPU < needs.CPU:
		return c.lacks("enough free CPU", rankCapacity)
	case lackInNUMA != "":
		return c.lacks("enough free "+lackInNUMA, rankCapacity)
	case c.IsMigration && c.keepsRules && lacks(offer.Free, p.together(c.vm)) > 0:
		return c.lacks("room for all VMs that its VM group keeps together", rankRules)
	case refused.isRecent(p.Now):
		return objection{refused.Text, rankRefused}
	}
	return objection{}
}

// unmetRequirement returns why the VM's template or its owner's permissions exclude a host, or "".
func (p placer) unmetRequirement(c candidate, offer *oned.Offer) string {
	for _, requirement := range c.details.Needs.Requirements {
		switch met, err := p.Requirements.meets(offer, requirement); {
		case err != nil:
			return fmt.Sprintf("keepone can't evaluate its requirement %s: %s", core.Truncate(requirement, MaxReason/2), core.Truncate(err.Error(), MaxReason/2))
		case !met && c.Only != "":
			return c.Only + " does not meet its requirement " + core.Truncate(requirement, MaxReason)
		case !met:
			return "no other host meets its requirement " + core.Truncate(requirement, MaxReason)
		}
	}
	// If no VDC explains the VM's present host, its owner has other permissions, which keepone does not read.
	tenant := p.Tenants[c.details.Tenant]
	isLimited := c.details.Tenant != oned.NoTenant && tenant.MayUse(c.from.Offer)
	if isLimited && !tenant.MayUse(*offer) && !c.isByOperator {
		return "the VDCs of its group do not contain " + cmp.Or(c.Only, "another host")
	}
	return ""
}

// groupAllows reports whether the rules of the VM's group allow the host.
func (p placer) groupAllows(vm, host int) bool {
	rules := p.Rules[vm]
	placed := func(other int) bool { _, is := p.where[other]; return is && other != vm }
	there := func(other int) bool { return placed(other) && p.where[other] == host }
	switch {
	case len(rules.Only) > 0 && !slices.Contains(rules.Only, host), slices.Contains(rules.Never, host), slices.ContainsFunc(rules.Apart, there):
		return false
	case slices.ContainsFunc(rules.With, placed):
		return slices.ContainsFunc(rules.With, there)
	}
	return true
}

// waitsForRank returns what a VM waits for if the highest objection has this rank.
func waitsForRank(rank int) opennebula.WaitsFor {
	switch rank {
	case rankCapacity:
		return opennebula.ForCapacity
	case rankRefused:
		return opennebula.ForOperator
	}
	return opennebula.ForHost
}
