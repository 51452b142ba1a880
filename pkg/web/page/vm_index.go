package page

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/text/cases"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/status"
)

// vmIndex combines the readings of OpenNebula with the status, which is newer and knows which VMs are down.
type vmIndex struct {
	all       []*vm            // those that need attention first, then by ID
	byMachine map[string][]*vm // in the same order
	hosts     map[string]opennebula.HostProtection
	// isCurrent is true if each front-end has a reading, and none of them is out of date.
	isCurrent bool
	counts    opennebula.ProtectionCounts
	atRisk    int
}

// vm is one VM as the page shows it.
type vm struct {
	*opennebula.VMProtection
	machine    string // the name of its host in the cluster document, or else in OpenNebula
	condition  condition
	isOutdated bool   // its reading is
	waitsFor   string // why it is still down, or empty
}

// condition is what keepone knows about a VM beyond OpenNebula's reading.
type condition int

const (
	asRead condition = iota
	restarted
	shutDown    // by keepone, because of an outage
	offWithHost // and excluded from restarts
	restarting
	maybeDown
	down
)

func (m *vm) isDown() bool { return m.condition >= restarting }

func (m *vm) isRunning() bool {
	return m.condition == restarted || (m.condition == asRead && m.Protection != opennebula.ProtectionNotRunning)
}

// isLacking reports whether the VM runs, and would not restart after every kind of failure.
func (m *vm) isLacking() bool { return m.isRunning() && m.Protection.IsLacking() }

// rank returns a sort key that is lower for a VM that needs more attention.
func (m *vm) rank() int {
	switch {
	case m.isDown():
		return 0
	case m.isLacking() && m.Protection == opennebula.ProtectionNone:
		return 1
	case m.isLacking():
		return 2
	case m.isRunning():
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
	index := &vmIndex{byMachine: map[string][]*vm{}, hosts: map[string]opennebula.HostProtection{}, isCurrent: len(v.Cloud.Readings) > 0}
	for _, reading := range v.Cloud.Readings {
		index.add(reading, v)
	}
	slices.SortStableFunc(index.all, func(a, b *vm) int { return a.rank() - b.rank() })
	for _, m := range index.all {
		index.byMachine[m.machine] = append(index.byMachine[m.machine], m)
		if m.isRunning() {
			index.counts.Add(m.Protection)
		}
	}
	return index
}

func (index *vmIndex) add(reading Reading, v View) {
	isOutdated := reading.Problem != "" || reading.At.IsZero()
	index.isCurrent = index.isCurrent && !isOutdated
	index.atRisk += reading.Report.Summary.AtRisk
	machines := map[string]string{}
	for _, h := range reading.Report.Hosts {
		machines[h.Name] = cmp.Or(h.Machine, h.Name)
		index.hosts[machines[h.Name]] = h
	}
	vms := make([]vm, len(reading.Report.VMs))
	for i := range vms {
		found := &reading.Report.VMs[i]
		vms[i] = vm{VMProtection: found, machine: cmp.Or(machines[found.Host], found.Host), isOutdated: isOutdated}
		if found.Protection == opennebula.ProtectionExcluded && v.isOff(vms[i].machine) { // OpenNebula may not know that yet
			vms[i].condition = offWithHost
		}
		index.all = append(index.all, &vms[i])
	}
	each := func(ids []int, change func(*vm)) {
		for _, id := range ids {
			if at, exists := slices.BinarySearchFunc(vms, id, func(m vm, id int) int { return m.ID - id }); exists {
				change(&vms[at])
			}
		}
	}
	each(v.Cloud.ShutDown[reading.Service], func(m *vm) { m.condition = shutDown })
	crashed := v.Cloud.Crashed[reading.Service]
	each(crashed.DownVMs(), func(m *vm) { m.condition = restarting })
	for _, wait := range crashed.Waits {
		each(wait.VMs, func(m *vm) { m.condition, m.waitsFor = conditionOfWait(wait), wait.Reason })
	}
	for _, lost := range opennebula.LostHosts.Of(v.Status.Extra) {
		if lost.Service != reading.Service || !lost.IsUnfinished() {
			continue
		}
		for host, ids := range lost.RestartedVMs() {
			each(ids, func(m *vm) {
				if m.isOutdated && m.machine == lost.Name { // the reading is from before the loss
					m.machine = cmp.Or(machines[host], host)
				}
				if m.isRunning() {
					m.condition = restarted
				}
			})
		}
		each(lost.DownVMs(), func(m *vm) { m.condition, m.waitsFor = conditionOfLoss(lost), shortObstacle(lost) })
		for _, wait := range lost.Waits {
			each(wait.VMs, func(m *vm) { m.condition, m.waitsFor = max(conditionOfLoss(lost), conditionOfWait(wait)), wait.Reason })
		}
	}
}

// isOff reports whether a machine is proven off.
func (v View) isOff(machine string) bool {
	isFencedNode := func(n status.Node) bool { return n.Name == machine && n.State == string(core.NodeFenced) }
	isFencedHost := func(h status.Host) bool { return h.Name == machine && h.Fenced }
	return slices.ContainsFunc(v.Status.Nodes, isFencedNode) || slices.ContainsFunc(v.Status.Hosts, isFencedHost)
}

// shortObstacle returns why no VM of a host can start, or "". The host's card has the whole reason.
func shortObstacle(lost opennebula.LostHost) string {
	switch {
	case lost.Obstacle == "":
		return ""
	case lost.MayRun():
		return "keepone can't prove that " + lost.Name + " is off"
	}
	return "the recovery of " + lost.Name + " is blocked"
}

func conditionOfLoss(lost opennebula.LostHost) condition {
	switch {
	case lost.MayRun():
		return maybeDown
	case lost.Obstacle != "":
		return down
	}
	return restarting
}

func conditionOfWait(wait opennebula.Wait) condition {
	if wait.For == opennebula.ForProof {
		return maybeDown
	}
	return down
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
		return m.isRunning()
	case showStopped:
		return !m.isRunning()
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
