package decide

import (
	"cmp"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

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
// with a lower priority. Place also withdraws the commands that would exceed atOnce starts on one host. If atOnce is 0, the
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
	for vm, d := range p {
		if d.IsMigration {
			delete(placing.where, vm)
		}
	}
	return placing
}

// choose returns the decision with a target, or with the reason why there is none.
func (p placer) choose(vm int, d Decision) Decision {
	fitting, closest := p.fittingHosts(vm, d, !d.isByOperator)
	mayStart := func(h *Host) bool { return p.Trials[vm].On(h.ID).Outcome != libvirt.TrialFailed }
	if !slices.ContainsFunc(fitting, mayStart) && p.Rules[vm].IsSoft && !d.KeepsSoftRules {
		fitting, closest = p.fittingHosts(vm, d, false)
	}
	if len(fitting) == 0 {
		return p.withoutHost(vm, d, closest)
	}
	// The test of the login may be wrong, so it keeps no VM down.
	if reached := slices.DeleteFunc(slices.Clone(fitting), func(h *Host) bool { return h.NoLogin }); len(reached) > 0 {
		fitting = reached
	}
	together, needs := p.together(vm), p.Details[vm].Needs
	d.Target = slices.MinFunc(fitting, func(a, b *Host) int {
		roomA, roomB := p.offers[a.ID].Free, p.offers[b.ID].Free
		return cmp.Or(
			cmp.Compare(p.trialRank(vm, a), p.trialRank(vm, b)),
			cmp.Compare(lacks(roomA, together), lacks(roomB, together)),
			cmp.Compare(p.rivalsOn(vm, a.ID), p.rivalsOn(vm, b.ID)),
			cmp.Compare(p.given[a.ID], p.given[b.ID]),
			cmp.Compare(roomB.Memory, roomA.Memory),
		)
	})
	offer := p.offers[d.Target.ID]
	offer.Free.Memory -= needs.Memory
	offer.Free.CPU -= needs.CPU
	offer.NUMA, _ = offer.NUMA.Reserve(needs.Topology)
	offer.VMs = append(offer.VMs, vm)
	p.where[vm] = d.Target.ID
	p.given[d.Target.ID]++
	d.BreaksSoftRule = p.Rules[vm].IsSoft && !p.groupAllows(vm, d.Target.ID)
	return d
}

// trialRank is lowest for a host on which the VM's trial has passed. One on which it has failed is the last resort, because its
// cause may have been repaired since.
func (p placer) trialRank(vm int, h *Host) int {
	switch p.Trials[vm].On(h.ID).Outcome {
	case libvirt.TrialPassed:
		return 0
	case libvirt.TrialFailed:
		return 2
	default:
		return 1
	}
}

// fittingHosts returns the hosts that can take the VM, and the objection of the host that came closest.
func (p placer) fittingHosts(vm int, d Decision, keepsRules bool) (fitting []*Host, closest objection) {
	closest.text = "no other host of its cluster is in use and responds"
	if d.Only != "" {
		closest.text = d.Only + " is not another host of its cluster that is in use and responds"
	}
	details := p.Details[vm]
	c := candidate{vm: vm, details: &details, Choice: d.Choice, from: p.Host(details.Last().HostID), keepsRules: keepsRules}
	record := p.records.of(vm, p.Now)
	for _, h := range p.Hosts {
		hasFailedThere := d.otherwise != nil && !d.isByOperator && record.hasFailedOn(h, p.Now)
		isExcluded := d.Only != "" && h.Name != d.Only
		if !h.IsPeerOf(c.from) || hasFailedThere || isExcluded {
			continue
		}
		found := p.objectionTo(c, h)
		if found.text == "" {
			fitting = append(fitting, h)
		} else if found.rank > closest.rank {
			closest = found
		}
	}
	return fitting, closest
}

// withoutHost returns the decision for a VM that no host can take.
func (p placer) withoutHost(vm int, d Decision, closest objection) Decision {
	if d.IsMigration { // it stays, and counts there for the others
		p.where[vm] = p.Details[vm].Last().HostID
	}
	if d.otherwise != nil && !d.isByOperator {
		return *d.otherwise
	}
	d.Kind = kindOfRank[closest.rank]
	if !p.HostIsReturning || closest.rank != rankNone { // otherwise the wait is too short to report
		d.Outcome = Waiting
		d.WaitsFor = waitsForRank(closest.rank)
		d.Reason = closest.text
	}
	if d.Command == vmstate.Migrate || d.Command == vmstate.ReportRunning {
		d.Command = vmstate.None
	}
	return d
}

// rivalsOn returns how many VMs on a host should not share it with the VM.
func (p placer) rivalsOn(vm, host int) int {
	count := 0
	for _, rivals := range [][]int{p.Rules[vm].Apart, p.Replicas[vm]} {
		for _, other := range rivals {
			if on, isPlaced := p.where[other]; isPlaced && on == host && other != vm {
				count++
			}
		}
	}
	return count
}

// BreakingSoftRules returns those of some VMs whose soft VM groups do not allow their present hosts.
func (s *Inventory) BreakingSoftRules(vms []int) []int {
	soft := slices.DeleteFunc(slices.Clone(vms), func(vm int) bool { return !s.Rules[vm].IsSoft })
	if len(soft) == 0 {
		return nil
	}
	placing := newPlacer(s, nil, nil)
	return slices.DeleteFunc(soft, func(vm int) bool { return placing.groupAllows(vm, s.Details[vm].Last().HostID) })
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
