package page

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/text/cases"

	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/status"
)

// vmIndex arranges the VMs of all readings for the sections of the page.
type vmIndex struct {
	all       []*vm            // those that need attention first, then by ID
	byMachine map[string][]*vm // in the same order
	byService map[string][]vm  // by ID
	hosts     map[string]opennebula.HostProtection
	// isCurrent is true if each front-end has a reading, and none of them is out of date.
	isCurrent bool
	active    int // number of VMs that are meant to run
}

// vm is one VM as the page shows it.
type vm struct {
	*opennebula.VMProtection
	machine    string // the name of its host in the cluster document, or else in OpenNebula
	isOutdated bool   // its verdict is
}

func (m *vm) isDown() bool { return m.Condition.IsMissed() }

// isUp reports whether the VM runs, or nothing says that it has stopped.
func (m *vm) isUp() bool {
	return m.Condition == opennebula.VMRunning || m.Condition == opennebula.VMNotKnown
}

// isLacking reports whether the VM would not restart after every kind of failure.
func (m *vm) isLacking() bool { return m.isUp() && m.Protection.IsLacking() }

// rank returns a sort key that is lower for a VM that needs more attention.
func (m *vm) rank() int {
	switch {
	case m.isDown():
		return 0
	case m.isLacking() && m.Protection == opennebula.ProtectionNone:
		return 1
	case m.isLacking():
		return 2
	case m.isUp():
		return 3
	}
	return 4
}

// powerLossTarget returns where the VM would restart after its host has lost power, as `keepone vm list` shows it.
func (m *vm) powerLossTarget() string { return cmp.Or(m.Target, m.UnpluggedTarget) }

// index returns the VMs of the view. Document and Live compute them once.
func (v View) index() *vmIndex {
	if v.vms != nil {
		return v.vms
	}
	index := &vmIndex{byMachine: map[string][]*vm{}, byService: map[string][]vm{}, hosts: map[string]opennebula.HostProtection{}, isCurrent: len(v.Cloud.Readings) > 0}
	for _, reading := range v.Cloud.Readings {
		index.add(reading)
	}
	slices.SortStableFunc(index.all, func(a, b *vm) int { return a.rank() - b.rank() })
	for _, m := range index.all {
		index.byMachine[m.machine] = append(index.byMachine[m.machine], m)
		if m.Condition != opennebula.VMOff {
			index.active++
		}
	}
	return index
}

func (index *vmIndex) add(reading Reading) {
	isOutdated := reading.Problem != "" || reading.At.IsZero()
	index.isCurrent = index.isCurrent && !isOutdated
	machines := map[string]string{}
	for _, h := range reading.Report.Hosts {
		machines[h.Name] = cmp.Or(h.Machine, h.Name)
		index.hosts[machines[h.Name]] = h
	}
	vms := make([]vm, len(reading.Report.VMs))
	index.byService[reading.Service] = vms
	for i := range vms {
		found := &reading.Report.VMs[i]
		vms[i] = vm{VMProtection: found, machine: cmp.Or(machines[found.Host], found.Host), isOutdated: isOutdated}
		index.all = append(index.all, &vms[i])
	}
}

// isOff reports whether a machine is off.
func (v View) isOff(machine string) bool {
	isNode := func(n status.Node) bool { return n.Name == machine && n.Condition == status.ConditionOff }
	isHost := func(h status.Host) bool { return h.Name == machine && h.Condition == status.ConditionOff }
	return slices.ContainsFunc(v.Status.Nodes, isNode) || slices.ContainsFunc(v.Status.Hosts, isHost)
}

// selection returns the VMs that match a query.
func (index *vmIndex) selection(q Query) []*vm {
	candidates := index.all
	if q.Host != "" {
		candidates = index.byMachine[q.Host]
	}
	if q.Search == "" && q.Show == "" {
		return candidates
	}
	search := searchForm(q.Search)
	var found []*vm
	for _, m := range candidates {
		if m.passes(q.Show) && m.matches(search) {
			found = append(found, m)
		}
	}
	return found
}

func (m *vm) passes(filter string) bool {
	switch filter {
	case showDown:
		return m.isDown()
	case showUnprotected:
		return m.isLacking()
	case showRunning:
		return m.Condition == opennebula.VMRunning
	case showStopped:
		return !m.isUp()
	}
	return true
}

// matches reports whether the VM has the ID, or its name or that of its host contains the search, which is in searchForm.
func (m *vm) matches(search string) bool {
	contains := func(name string) bool { return strings.Contains(searchForm(name), search) }
	return contains(m.Name) || contains(m.machine) || strconv.Itoa(m.ID) == search
}

// searchForm returns a text without what a reader can't see or does not type: repeated spaces, and the case of letters.
func searchForm(text string) string {
	return cases.Fold().String(strings.Join(strings.Fields(text), " "))
}
