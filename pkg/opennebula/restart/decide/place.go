package decide

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// InOrder returns the VMs of the plan, those with the highest priority first.
func (s *Inventory) InOrder(p Plan) []int {
	return slices.SortedFunc(maps.Keys(p), func(a, b int) int {
		return cmp.Or(cmp.Compare(s.Details[b].Needs.Priority, s.Details[a].Needs.Priority), cmp.Compare(a, b))
	})
}

// placer chooses hosts as OpenNebula's scheduler would, because a migration does not check the scheduler's rules.
type placer struct {
	*Inventory
	plan    Plan
	records Records
	offers  map[int]*oned.Offer // of the hosts that can take VMs, with the VMs that this pass has given them
	where   map[int]int         // host of each VM that counts for the rules of VM groups
	given   map[int]int         // number of VMs that start on each host, or are to
}

// RequirementResults caches whether hosts meet requirements, because most VMs have the same ones. It is valid for one
// inventory.
type RequirementResults map[requirementKey]requirementResult

type requirementKey struct {
	host        int
	requirement string
}

type requirementResult struct {
	met bool
	err error
}

// maxResults limits the memory of the cache if each VM has a requirement of its own.
const maxResults = 50_000

// meets returns offer.Meets(requirement).
func (results RequirementResults) meets(offer *oned.Offer, requirement string) (bool, error) {
	key := requirementKey{offer.ID, requirement}
	if result, isCached := results[key]; isCached {
		return result.met, result.err
	}
	met, err := offer.Meets(requirement)
	if results != nil && len(results) < maxResults && !oned.MayDependOnVMs(requirement) {
		results[key] = requirementResult{met, err}
	}
	return met, err
}

// Place assigns a host to each VM of the plan that needs one. A VM that can't start yet reserves its capacity against VMs
// with a lower priority. place also withdraws the commands that would exceed atOnce starts on one host. If atOnce is 0, the
// limit follows from each host's size.
func (s *Inventory) Place(p Plan, known Records, atOnce int) {
	placing := newPlacer(s, p, known)
	starting := map[int]int{}
	for vm, d := range p {
		isBeingStarted := d.Outcome == InProgress && d.Command == vmstate.None && !d.Moves && !d.NeedsHosts && !d.IsWatched
		if isBeingStarted {
			own := s.Details[vm].Last().HostID
			starting[own]++
			placing.given[own]++
		}
	}
	for _, vm := range s.InOrder(p) {
		d, destination := p[vm], s.Details[vm].Last().HostID
		if d.Moves {
			d = placing.choose(vm, d)
		}
		if d.Target != nil {
			destination = d.Target.ID
		}
		if d.holdsTurn {
			starting[destination]++
		}
		if d.Command.Starts() {
			starting[destination]++
			if starting[destination] > cmp.Or(atOnce, s.Host(destination).startsAtOnce()) {
				d.Command = vmstate.None
			}
		}
		p[vm] = d
	}
}

// A host starts one VM at a time for every coresPerStart of its processor cores, because a start keeps about that many busy.
// OpenNebula's drivers have 15 threads by default, so more than maxStartsAtOnce would only wait there.
const (
	coresPerStart   = 2
	maxStartsAtOnce = 15
)

// startsAtOnce returns how many VMs may start on the host at the same time, unless the cluster document sets a number.
func (h *Host) startsAtOnce() int {
	return min(max(h.Cores/coresPerStart, core.DefaultStartsPerHost), maxStartsAtOnce)
}

func newPlacer(s *Inventory, p Plan, known Records) placer {
	placing := placer{
		Inventory: s, plan: p, records: known,
		offers: map[int]*oned.Offer{}, where: make(map[int]int, len(s.VMs)), given: map[int]int{},
	}
	isOff := map[int]bool{}
	for _, h := range s.Hosts {
		// A host is usable only if OpenNebula monitors it.
		libvirtResponds := !s.Asked || h.Domains != nil
		if h.IsUp() && h.State == oned.HostMonitored && libvirtResponds {
			offer := h.Offer
			offer.VMs = slices.Clone(offer.VMs)
			placing.offers[h.ID] = &offer
		}
		if h.IsOff() {
			isOff[h.ID] = true
			continue
		}
		// Like the scheduler, this counts VMs that are powered off or suspended: they will start on their host.
		for _, vm := range h.VMs {
			placing.where[vm] = h.ID
		}
	}
	for _, vm := range s.VMs {
		if vm.State == oned.StateActive && !isOff[vm.HostID] {
			placing.where[vm.ID] = vm.HostID
		}
	}
	return placing
}

// choose returns the decision with a target, or with the reason why there is none.
func (p placer) choose(vm int, d Decision) Decision {
	var fitting []*Host
	reason, rank := "no other host of its cluster is in use and responds", rankNone
	details := p.Details[vm]
	from := p.Host(details.Last().HostID)
	for _, h := range p.Hosts {
		hasFailedThere := d.otherwise != nil && p.records.of(vm, p.Now).hasFailedOn(h, p.Now)
		if !h.IsPeerOf(from) || hasFailedThere {
			continue
		}
		text, reached := p.objection(vm, &details, h)
		if text == "" {
			fitting = append(fitting, h)
		} else if reached > rank {
			reason, rank = text, reached
		}
	}
	if len(fitting) == 0 && d.otherwise != nil {
		return *d.otherwise
	}
	if len(fitting) == 0 {
		d.Kind = kindOfRank[rank]
		if !p.HostIsReturning || rank != rankNone { // otherwise the wait is too short to report
			d.Outcome = Waiting
			d.WaitsFor = waitsForRank(rank)
			d.Reason = reason
		}
		if d.Command == vmstate.Migrate || d.Command == vmstate.ReportRunning {
			d.Command = vmstate.None
		}
		return d
	}
	// The test of the login may be wrong, so it keeps no VM down.
	if reached := slices.DeleteFunc(slices.Clone(fitting), func(h *Host) bool { return h.NoLogin }); len(reached) > 0 {
		fitting = reached
	}
	together := p.together(vm)
	d.Target = slices.MinFunc(fitting, func(a, b *Host) int {
		roomA, roomB := p.offers[a.ID].Free, p.offers[b.ID].Free
		return cmp.Or(
			cmp.Compare(lacks(roomA, together), lacks(roomB, together)),
			cmp.Compare(p.given[a.ID], p.given[b.ID]),
			cmp.Compare(roomB.Memory, roomA.Memory),
		)
	})
	offer, needs := p.offers[d.Target.ID], p.Details[vm].Needs
	offer.Free.Memory -= needs.Memory
	offer.Free.CPU -= needs.CPU
	offer.NUMA, _ = offer.NUMA.Reserve(needs.Topology)
	offer.VMs = append(offer.VMs, vm)
	p.where[vm] = d.Target.ID
	p.given[d.Target.ID]++
	return d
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

// together returns the size of the VM and of those that have to follow it to its new host.
func (p placer) together(vm int) oned.Size {
	size := p.Details[vm].Needs.Size
	for _, other := range slices.Compact(slices.Sorted(slices.Values(p.Rules[vm].With))) {
		if _, placed := p.where[other]; other != vm && !placed && p.plan[other].Moves {
			size.Memory += p.Details[other].Needs.Memory
			size.CPU += p.Details[other].Needs.CPU
		}
	}
	return size
}

// lacks returns 1 if the room is too small, and otherwise 0.
func lacks(room, size oned.Size) int {
	if room.Memory < size.Memory || room.CPU < size.CPU {
		return 1
	}
	return 0
}

// The ranks of objections. That of the host which came furthest is the reason why a VM waits.
const (
	rankNone = iota
	rankRequirements
	rankNetwork
	rankRules
	rankCapacity
	rankRefused
)

var kindOfRank = map[int]opennebula.ReasonKind{
	rankNone:         opennebula.ReasonNoOtherHost,
	rankRequirements: opennebula.ReasonRequirements,
	rankNetwork:      opennebula.ReasonNetwork,
	rankRules:        opennebula.ReasonVMGroup,
	rankCapacity:     opennebula.ReasonCapacity,
	rankRefused:      opennebula.ReasonOperator,
}

// IsPeerOf reports whether the host is another one with the same cluster and hypervisor.
func (h *Host) IsPeerOf(other *Host) bool {
	return h.ID != other.ID && h.Cluster == other.Cluster && h.Driver == other.Driver
}

// objection returns why the VM can't start on a peer of its host, or "".
func (p placer) objection(vm int, d *oned.Details, h *Host) (text string, rank int) {
	offer := p.offers[h.ID]
	if offer == nil {
		return "it is not in use", rankNone
	}
	for _, requirement := range d.Needs.Requirements {
		switch met, err := p.Requirements.meets(offer, requirement); {
		case err != nil:
			return fmt.Sprintf("keepone can't evaluate its requirement %s: %s", core.Truncate(requirement, MaxReason/2), core.Truncate(err.Error(), MaxReason/2)), rankRequirements
		case !met:
			return "no other host meets its requirement " + core.Truncate(requirement, MaxReason), rankRequirements
		}
	}
	if link := p.MissingLinks.For(d.Needs, h.ID); link != "" {
		return "no host that it may use has the network interface " + link, rankNetwork
	}
	if !p.groupAllows(vm, h.ID) {
		return "its VM group allows no other host", rankRules
	}
	_, lackInNUMA := offer.NUMA.Reserve(d.Needs.Topology)
	switch refused := p.records.of(vm, p.Now).RefusedHosts[h.ID]; {
	case offer.Free.Memory < d.Needs.Memory:
		return "no host that it may use has enough free memory", rankCapacity
	case offer.Free.CPU < d.Needs.CPU:
		return "no host that it may use has enough free CPU", rankCapacity
	case lackInNUMA != "":
		return "no host that it may use has enough free " + lackInNUMA, rankCapacity
	case refused.isRecent(p.Now):
		return refused.Text, rankRefused
	}
	return "", rankNone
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
