package restart

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/internal/power"
)

// refusalValid is how long a host is left out for a VM after OpenNebula has refused to move it there.
const refusalValid = time.Minute

// plan has the verdict about each VM.
type plan map[int]verdict

// inOrder returns the VMs of the plan, those with the highest priority first.
func (s *survey) inOrder(p plan) []int {
	return slices.SortedFunc(maps.Keys(p), func(a, b int) int {
		return cmp.Or(cmp.Compare(s.details[b].Needs.Priority, s.details[a].Needs.Priority), cmp.Compare(a, b))
	})
}

// placer chooses hosts as OpenNebula's scheduler would. A migration does not check that.
type placer struct {
	*survey
	plan   plan
	memory map[int]*vmMemory
	offers map[int]*oned.Offer // of the hosts that can take VMs, with those that this pass has given them
	where  map[int]int         // host of each VM that is active, or is to be
	given  map[int]int         // number of VMs that start on each host, or are to
}

// place gives a host to each VM of the plan that needs one. A VM that can't start yet keeps its room from those
// with a lower priority. Then it takes the order from those that would be more than atOnce starts on their host.
func (s *survey) place(p plan, memory map[int]*vmMemory, atOnce int) {
	all := placer{survey: s, plan: p, memory: memory, offers: map[int]*oned.Offer{}, where: map[int]int{}, given: map[int]int{}}
	for _, h := range s.hosts {
		if h.isUp() && h.State == oned.HostMonitored && (!s.asked || h.domains != nil) {
			offer := h.Offer
			offer.VMs = slices.Clone(offer.VMs)
			all.offers[h.ID] = &offer
		}
	}
	for _, vm := range s.vms {
		if vm.State == oned.StateActive && !p[vm.ID].moves && !s.host(vm.HostID).isOff() {
			all.where[vm.ID] = vm.HostID
		}
	}
	starting := map[int]int{}
	for vm, v := range p {
		if on := s.details[vm].Last().HostID; v.fate == fateWorking && v.order == "" && !v.moves && !v.unsure {
			starting[on]++
			all.given[on]++
		}
	}
	for _, vm := range s.inOrder(p) {
		v, on := p[vm], s.details[vm].Last().HostID
		if v.moves {
			if v = all.choose(vm, v); v.target != nil {
				on = v.target.ID
			}
		}
		if v.order.starts() {
			if starting[on]++; starting[on] > atOnce {
				v.order = ""
			}
		}
		p[vm] = v
	}
}

// choose returns the verdict with a target, or with the reason why there is none.
func (p placer) choose(vm int, v verdict) verdict {
	var fitting []*host
	why, rank := "no other host of its cluster is in use and answers", 0
	for _, h := range p.hosts {
		switch text, far := p.objection(vm, h); {
		case text == "":
			fitting = append(fitting, h)
		case far > rank:
			why, rank = text, far
		}
	}
	if len(fitting) == 0 {
		v.fate, v.waits, v.reason = fateWaits, opennebula.ForCapacity, why
		if rank <= rankRules {
			v.waits = opennebula.ForHost
		}
		if v.order == orderMigrate || v.order == orderRevive {
			v.order = ""
		}
		return v
	}
	// The test of the login may be wrong, so it keeps no VM down.
	if reached := slices.DeleteFunc(slices.Clone(fitting), func(h *host) bool { return h.noLogin }); len(reached) > 0 {
		fitting = reached
	}
	together := p.together(vm)
	v.target = slices.MinFunc(fitting, func(a, b *host) int {
		roomA, roomB := p.offers[a.ID].Free, p.offers[b.ID].Free
		return cmp.Or(cmp.Compare(lacks(roomA, together), lacks(roomB, together)), cmp.Compare(p.given[a.ID], p.given[b.ID]), cmp.Compare(roomB.Memory, roomA.Memory))
	})
	offer, needs := p.offers[v.target.ID], p.details[vm].Needs
	offer.Free, offer.VMs = oned.Size{Memory: offer.Free.Memory - needs.Memory, CPU: offer.Free.CPU - needs.CPU}, append(offer.VMs, vm)
	p.where[vm] = v.target.ID
	p.given[v.target.ID]++
	return v
}

// together returns the size of the VM and of those that have to follow it to its new host.
func (p placer) together(vm int) oned.Size {
	size := p.details[vm].Needs.Size
	for _, other := range slices.Compact(slices.Sorted(slices.Values(p.rules[vm].With))) {
		if _, placed := p.where[other]; other != vm && !placed && p.plan[other].moves {
			size.Memory += p.details[other].Needs.Memory
			size.CPU += p.details[other].Needs.CPU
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
	rankRules
	rankCapacity
	rankRefused
)

// objection returns why the VM can't start on the host, or "".
func (p placer) objection(vm int, h *host) (text string, rank int) {
	d, offer := p.details[vm], p.offers[h.ID]
	if from := p.host(d.Last().HostID); offer == nil || h.ID == from.ID || h.Cluster != from.Cluster || h.Driver != from.Driver {
		return "it is not in use", rankNone
	}
	for _, requirement := range d.Needs.Requirements {
		switch met, err := offer.Meets(requirement); {
		case err != nil:
			return fmt.Sprintf("its requirement %s can't be read: %s", core.Truncate(requirement, maxReason/2), core.Truncate(err.Error(), maxReason/2)), rankRequirements
		case !met:
			return "no other host meets its requirement " + core.Truncate(requirement, maxReason), rankRequirements
		}
	}
	if !p.groupAllows(vm, h.ID) {
		return "its VM group allows no other host", rankRules
	}
	switch refused := p.memory[vm].refused[h.ID]; {
	case offer.Free.Memory < d.Needs.Memory:
		return "no host that it may use has enough free memory", rankCapacity
	case offer.Free.CPU < d.Needs.CPU:
		return "no host that it may use has enough free CPU", rankCapacity
	case refused.text != "" && p.now.Sub(refused.at) < refusalValid:
		return refused.text, rankRefused
	}
	return "", rankNone
}

// groupAllows reports whether the rules of the VM's group allow the host.
func (p placer) groupAllows(vm, host int) bool {
	rules := p.rules[vm]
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

// maxWaits limits the groups of a row in State. namesShown VMs of a group are named.
const (
	maxWaits   = 8
	namesShown = 5
)

// waitsOf groups the VMs that wait by their reason.
func (s *survey) waitsOf(p plan, vms []int) (all []opennebula.Wait) {
	for _, vm := range s.vms {
		v := p[vm.ID]
		if v.fate != fateWaits || !slices.Contains(vms, vm.ID) {
			continue
		}
		same := func(w opennebula.Wait) bool { return w.For == v.waits && w.Reason == v.reason }
		if !slices.ContainsFunc(all, same) && len(all) >= maxWaits {
			v.reason = "there are further reasons"
		}
		at := slices.IndexFunc(all, same)
		if at < 0 {
			at, all = len(all), append(all, opennebula.Wait{For: v.waits, Reason: v.reason})
		}
		if all[at].VMs = append(all[at].VMs, vm.ID); len(all[at].Names) < namesShown {
			all[at].Names = append(all[at].Names, core.Truncate(vm.Name, maxReason/4))
		}
	}
	return all
}

// Forecast returns what would become of the running VMs of a node if it were proven off now. It changes nothing.
func (r *Restarter) Forecast(ctx context.Context, node core.NodeName) (opennebula.Forecast, error) {
	forecast := opennebula.Forecast{Service: string(r.Service), Starts: map[string][]int{}, Waits: []opennebula.Wait{}}
	state, _ := r.Cluster.Watch()
	view, err := r.Cluster.LeaderView(ctx)
	if err != nil {
		return forecast, err
	}
	s, err := r.read(ctx, &state, r.powerReader().Machines(ctx, &state, view))
	if err != nil || s.hostOf(node) == nil {
		return forecast, err
	}
	lost := s.hostOf(node)
	lost.machine.State = power.Off
	if err := r.readDetails(ctx, s, func(vm oned.VM) bool { return vm.HostID == lost.ID && vm.State == oned.StateActive }); err != nil {
		return forecast, err
	}
	p, memory := plan{}, map[int]*vmMemory{}
	for vm := range s.details {
		memory[vm] = &vmMemory{since: s.now}
		p[vm] = s.judge(vm, *memory[vm])
	}
	s.place(p, memory, len(p))
	for _, vm := range s.inOrder(p) {
		if target := p[vm].target; target != nil {
			forecast.Starts[target.Name] = append(forecast.Starts[target.Name], vm)
		}
	}
	forecast.Waits = append(forecast.Waits, s.waitsOf(p, s.inOrder(p))...)
	return forecast, nil
}
