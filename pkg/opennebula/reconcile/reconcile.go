package reconcile

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// Settle is how long after its start OpenNebula may still correct the state of a host or VM. Hosts
// report all VMs every 3 minutes.
const Settle = 4 * time.Minute

// Facts are what Find decides from.
type Facts struct {
	State core.State
	View  core.View // of a leader
	Now   core.Time
	Wall  time.Time // the wall clock at Now
	// Started is when the front-end was started last. Earlier operations have lost their driver.
	Started time.Time
	Settle  time.Duration
	// Off records, for each machine with a proof, whether the proof still counts after a reading of its BMC. A host without
	// a guard is off only with such a reading.
	Off   map[core.NodeName]bool
	Reach Reach

	Hosts   []oned.Host
	VMs     []oned.VM
	Details map[int]oned.Details // of the VMs that NeedDetails returns
	Shared  map[int]bool         // datastores that every host can use
	// BeforeVersion7 and Offers refine which VMs can start on another host. Without them the VM's own template decides.
	BeforeVersion7 bool
	Offers         map[int]oned.Offer // by host

	Inherited Inherited
	Evidence  Evidence // about the VMs that Suspects returns
	Jobs      []oned.BackupJob
	Flows     []oned.Flow
}

// Finding is a finding with the order that carries out its command.
type Finding struct {
	opennebula.Finding
	Order  Order // empty: none is safe
	HostID int
	// InStatus means that the status names the VM in a problem of its own.
	InStatus bool

	// ifAbsent means that the finding holds only if the VM's host reports that it does not run the VM.
	ifAbsent bool
	// IsInterrupted means that the finding is about an operation that OpenNebula will never finish by itself.
	IsInterrupted bool
	// isVerified means that the order follows from what the hosts have just shown of the VM.
	isVerified bool
	// leavesHost means that the order returns a VM from the target of a migration to its source.
	leavesHost bool
	// isForReboot means that the order starts a VM in POWEROFF or UNKNOWN because its host has rebooted.
	isForReboot bool
	// StalledMove has to be stopped before the VM can get an order.
	StalledMove *StalledMove
	// SecurityGroups have to be applied after the order, because that is the last step of the interrupted driver.
	SecurityGroups []int
	// ObjectID is the ID of the backup job or the service, and objectTime the time of its newest change.
	ObjectID   int
	objectTime time.Time
}

// Order is what Command does.
type Order string

// The orders.
const (
	OrderFence       Order = "fence"        // keepone fences the host
	OrderEnable      Order = "enable"       // OpenNebula monitors the host again
	OrderResched     Order = "resched"      // OpenNebula moves the VM to another host
	OrderResume      Order = "resume"       // OpenNebula starts the VM on its host
	OrderRetry       Order = "retry"        // OpenNebula repeats the operation
	OrderSuccess     Order = "success"      // OpenNebula continues as if the operation had succeeded
	OrderFailure     Order = "failure"      // OpenNebula continues as if it had failed
	OrderRecreate    Order = "recreate"     // OpenNebula deletes the VM's disks and deploys it from the beginning
	OrderRetryJob    Order = "retry job"    // OpenNebula repeats the failed backups of a job
	OrderRecoverFlow Order = "recover flow" // OneFlow continues its work on a service
	// OrderShow changes nothing. It stands for a choice that only an operator can make.
	OrderShow Order = "show"
)

// orders maps each command of the table of states to its order. A repair leaves the choice of a host to the scheduler.
var orders = map[vmstate.Command]Order{
	vmstate.Migrate: OrderResched, vmstate.Resume: OrderResume, vmstate.Retry: OrderRetry,
	vmstate.Succeed: OrderSuccess, vmstate.Fail: OrderFailure, vmstate.Recreate: OrderRecreate,
}

// Starts reports whether the order creates a process for its VM.
func (o Order) Starts() bool { return o == OrderResched || o == OrderResume || o == OrderRetry }

// command returns the order as an operator types it.
func (o Order) command(vm int, host host) string {
	switch o {
	case OrderFence:
		return "keepone fence " + string(host.machine)
	case OrderEnable:
		return fmt.Sprintf("onehost enable %d", host.ID)
	case OrderResched, OrderResume, OrderShow:
		return fmt.Sprintf("onevm %s %d", o, vm)
	case OrderRetry, OrderSuccess, OrderFailure, OrderRecreate:
		return fmt.Sprintf("onevm recover --%s %d", o, vm)
	}
	return ""
}

// Find returns the findings, by host and VM.
func Find(f Facts) []Finding {
	var all []Finding
	for _, h := range f.Hosts {
		host := f.host(h)
		all = append(all, host.findings()...)
		for _, vm := range host.vms {
			if d, known := f.Details[vm.ID]; known && sameState(vm, d) {
				all = append(all, host.findingsOf(vm, d)...)
			}
		}
	}
	return slices.Concat(all, f.jobFindings(), f.flowFindings())
}

// sameState reports whether the details, which are read later, still describe the VM.
func sameState(vm oned.VM, d oned.Details) bool {
	return vm.State == d.State && vm.LCM == d.LCM && vm.HostID == d.Last().HostID
}

// NeedDetails returns the VMs whose details Find needs: those that do not simply run or rest. Active
// ones come first.
func NeedDetails(f Facts) []int {
	var active, off []int
	for _, h := range f.Hosts {
		host := f.host(h)
		for _, vm := range host.vms {
			switch phase := vmstate.OfListed(vm).Phase; {
			case isColdMigration(vmstate.OfListed(vm)): // its source may be up
				active = append(active, vm.ID)
			case host.power == hoststate.Unknown, phase == vmstate.Running, phase == vmstate.Resting:
			case phase != vmstate.PoweredOff:
				active = append(active, vm.ID)
			case vm.Action == oned.ActionMonitor && !host.downSince.IsZero(), vm.Action == oned.ActionMigrate && host.power == hoststate.Up:
				off = append(off, vm.ID)
			}
		}
	}
	return append(active, off...)
}

// Events returns the events by which a service's holder records orders before it executes them. Find reads these events, so
// that a retried operation does not count as stuck since its first attempt. Equal orders share an event, because the history
// is limited.
func Events(orders []Finding, service core.ServiceName, holder core.NodeName, by string) []core.AddEvent {
	type kind struct {
		order               Order
		host, state, object string
	}
	groups, kinds := map[kind][]Finding{}, []kind{}
	for _, f := range orders {
		k := kind{f.Order, f.Host, f.State, f.Object}
		if len(groups[k]) == 0 {
			kinds = append(kinds, k)
		}
		groups[k] = append(groups[k], f)
	}
	var all []core.AddEvent
	for _, k := range kinds {
		for group := range slices.Chunk(groups[k], core.MaxEventVMs) {
			reason, facts := describeOrders(group)
			all = append(all, core.AddEvent{EventKind: core.EventRepair, Service: service, Node: holder, Reason: reason + "; requested by " + by, Facts: facts})
		}
	}
	return all
}

// describeOrders returns the reason and the facts of the event about orders that differ only in their VMs.
func describeOrders(group []Finding) (string, *core.EventFacts) {
	first := group[0]
	facts := history.RepairOrdered.Facts()
	if first.VM == opennebula.NoVM {
		facts.Command = first.Command
		return fmt.Sprintf("%s: %s was %s", first.Command, cmp.Or(first.Object, "host "+first.Host), first.State), facts
	}
	facts.Command = strings.TrimSuffix(first.Command, " "+strconv.Itoa(first.VM))
	var ids, names []string
	for _, f := range group {
		facts.VMs = append(facts.VMs, f.VM)
		ids = append(ids, strconv.Itoa(f.VM))
		names = append(names, f.Name)
	}
	subject := fmt.Sprintf("VM %s on %s was", first.Name, first.Host)
	if len(group) > 1 {
		subject = fmt.Sprintf("VMs %s on %s were", strings.Join(names, ", "), first.Host)
	}
	return fmt.Sprintf("%s %s: %s %s", facts.Command, strings.Join(ids, ","), subject, first.State), facts
}

// Ordered returns when keepone last ran a command, or the zero time.
func (f Facts) Ordered(command string) time.Time {
	for _, e := range slices.Backward(f.State.History) {
		if e.Kind == core.EventRepair && history.Decode(e).RanCommand(command) {
			return f.wall(e.At)
		}
	}
	return time.Time{}
}

// wall returns the wall clock at a cluster time.
func (f Facts) wall(t core.Time) time.Time { return f.Wall.Add(-f.Now.Sub(t)) }

// settled reports whether OpenNebula has had time to correct what has changed since.
func (f Facts) settled(since time.Time) bool { return f.Wall.Sub(since) >= f.Settle }
