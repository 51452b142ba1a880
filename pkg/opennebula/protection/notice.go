package protection

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// reportedVMs contains a row for each front-end, so that its next holder reports no VM a second time.
var reportedVMs = table.Table[reported]{Name: "unprotected-vms"}

// reported lists the VMs that an event has reported, and that have not recovered since.
type reported struct {
	VMs []int `json:",omitempty"` // sorted; at most maxReported
	// Through is set if the list is cut. All IDs after the list up to this one count as reported.
	Through int       `json:",omitempty"`
	Warned  core.Time `json:",omitempty"` // when the last warning was added
}

const (
	// noticeDelay is how long a VM must be at risk before it is reported, and safe before it can be reported again. It
	// outlasts the reboot of a BMC and the start of a host's monitoring.
	noticeDelay = 10 * time.Minute
	// warningGap is the least time between two warnings, because every user of OpenNebula can create unprotected VMs.
	warningGap = time.Hour
	// maxReported keeps a row within the size limit of a table, also with IDs of ten digits.
	maxReported = 2500
	// maxNamedReasons limits the length of a warning.
	maxNamedReasons = 3
)

func (r reported) has(vm int) bool {
	at, isListed := slices.BinarySearch(r.VMs, vm)
	isAfterCut := r.Through != 0 && at == len(r.VMs)
	return isListed || (isAfterCut && vm <= r.Through)
}

// risk is what a reading means for the notification about a VM.
type risk int

const (
	undecided risk = iota // it is neither reported nor counted as recovered
	atRisk
	safe
)

// circumstances are what explains missing protection, and is known to the operator already.
type circumstances struct {
	plannedWork bool
	hasDrain    bool // which can last for days, so the status warns meanwhile
	lostMachine bool
	needsSetup  bool // so restarts are not disabled on purpose
}

// circumstancesOf returns the circumstances of a reading. hasPlan is true during a roll or a power plan.
func circumstancesOf(state *core.State, hosts []opennebula.HostProtection, hasPlan bool) circumstances {
	c := circumstances{
		plannedWork: hasPlan || state.Maintenance.On,
		lostMachine: slices.ContainsFunc(hosts, func(h opennebula.HostProtection) bool { return h.Lost }),
	}
	for _, node := range state.Nodes {
		if node.Standby {
			c.hasDrain = true
		}
		if node.State != core.NodeOnline {
			c.lostMachine = true
		}
	}
	return c
}

// riskOf classifies a VM. Partial protection is a risk only if the storage fence is broken: a broken fence device has a
// notification of its own, and the other causes are how the cluster was built.
func (c circumstances) riskOf(vm opennebula.VMProtection) risk {
	isExposed := vm.Protection == opennebula.ProtectionNone ||
		hasKind(vm.Reasons, opennebula.ReasonStorageFenceBroken, opennebula.ReasonUnknownPart, opennebula.ReasonNotCopied)
	switch {
	case vm.Protection == opennebula.ProtectionUnknown && !isExposed, vm.Protection == opennebula.ProtectionNotRunning:
		return undecided
	case !isExposed:
		return safe
	case c.needsSetup:
		return atRisk
	case c.explain(vm), hasKind(vm.Reasons, opennebula.ReasonRestartDisabled, opennebula.ReasonNotKVM):
		return undecided
	case c.hasDrain && !isTiedToHost(vm):
		return undecided
	}
	return atRisk
}

// explain reports whether another card of the status is about the likely cause of a VM's lack of protection.
func (c circumstances) explain(vm opennebula.VMProtection) bool {
	isDisturbed := c.plannedWork || c.lostMachine
	return hasKind(vm.Reasons, opennebula.ReasonHostLost) || (isDisturbed && !isTiedToHost(vm))
}

// lackingOf returns the VMs for the card of the status.
func (c circumstances) lackingOf(vms []opennebula.VMProtection) opennebula.Lacking {
	c.hasDrain = false
	var lacking []opennebula.VMProtection
	exposed := 0
	for _, vm := range vms {
		isExposed := c.riskOf(vm) == atRisk
		if isExposed {
			exposed++
		}
		isKnownToLack := vm.Protection.IsLacking() && vm.Protection != opennebula.ProtectionUnknown
		if isExposed || (isKnownToLack && !c.explain(vm)) {
			lacking = append(lacking, vm)
		}
	}
	return opennebula.NewLacking(lacking, exposed)
}

// trend is the risk of a VM, and the first of the consecutive readings that have found it.
type trend struct {
	risk  risk
	since core.Time
}

func (t trend) hasLasted(r risk, now core.Time) bool {
	return t.risk == r && now.Sub(t.since) >= noticeDelay
}

// nextTrends returns the trend of each VM after a reading, and the number of VMs at risk.
func nextTrends(before map[int]trend, vms []opennebula.VMProtection, c circumstances, now core.Time) (trends map[int]trend, count int) {
	trends = make(map[int]trend, len(vms))
	for _, vm := range vms {
		t := before[vm.ID]
		if found := c.riskOf(vm); found != t.risk {
			t = trend{risk: found, since: now}
		}
		if t.risk == atRisk {
			count++
		}
		trends[vm.ID] = t
	}
	return trends, count
}

// noticeCommand returns the command that updates the reported VMs and adds the event that is due, or nil.
func noticeCommand(state *core.State, service core.ServiceName, vms []opennebula.VMProtection, trends map[int]trend, now core.Time) (core.Command, error) {
	row, _ := reportedVMs.Get(state, string(service))
	before := row.Value
	mayWarn := before.Warned == 0 || now.Sub(before.Warned) >= warningGap
	next := reported{Warned: before.Warned}
	var added []opennebula.VMProtection
	for _, vm := range vms {
		switch t := trends[vm.ID]; {
		case before.has(vm.ID) && !t.hasLasted(safe, now):
			next.VMs = append(next.VMs, vm.ID)
		case mayWarn && t.hasLasted(atRisk, now):
			next.VMs = append(next.VMs, vm.ID)
			next.Warned = now
			added = append(added, vm)
		}
	}
	earlier := len(next.VMs) - len(added)
	if len(next.VMs) > maxReported {
		next.Through = slices.Max(next.VMs)
		next.VMs = next.VMs[:maxReported]
	}
	if slices.Equal(next.VMs, before.VMs) && next.Through == before.Through {
		return nil, nil
	}
	put, err := reportedVMs.Put(state, string(service), next)
	put.Service = service
	switch {
	case len(added) > 0:
		put.EventKind = core.EventUnprotected
		put.Reason = warningText(added, earlier)
		put.Facts = opennebula.KindUnprotected.Raised(core.SeverityWarning, opennebula.ProtectionAdvice)
	case len(next.VMs) == 0:
		put.EventKind = core.EventProtected
		put.Reason = "the VMs that were reported as unprotected can restart again, or are excluded or deleted"
		put.Facts = opennebula.KindUnprotected.Over(core.SeverityWarning)
	}
	return put, err
}

// warningText names the VMs that are newly at risk. earlier is the number of those that were reported before.
func warningText(vms []opennebula.VMProtection, earlier int) string {
	sentences := []string{fmt.Sprintf("%d VMs are running, but may stay down if their host fails", len(vms))}
	if len(vms) == 1 {
		sentences[0] = "1 VM is running, but may stay down if its host fails"
	}
	if earlier > 0 {
		sentences[0] += fmt.Sprintf(", in addition to %d reported earlier", earlier)
	}
	for i, group := range opennebula.GroupByReason(vms) {
		if i == maxNamedReasons {
			sentences = append(sentences, "There are further reasons")
			break
		}
		sentences = append(sentences, group.Text())
	}
	// The owner of a VM writes its requirements, which a reason quotes.
	oneLine := strings.Join(strings.Fields(strings.Join(sentences, ". ")), " ")
	return core.Truncate(terminal.Printable(oneLine), core.MaxText)
}
