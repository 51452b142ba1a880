// Package vmstate is keepone's model of a VM: what each of OpenNebula's states means after a host or the front-end
// was lost, and which command leads out of it. It does no I/O.
//
// Two policies decide from this model whether to send the command: package restart, which acts by itself within
// seconds, and package reconcile, which repairs for an operator.
//
//	states.go    the table of states
//	history.go   what a VM's history says: when an operation began, and where else the VM may run
//	obstacle.go  why a VM can run only on its own host
package vmstate

import (
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// Phase groups the states that are treated alike.
type Phase int

// The phases. The table describes each one.
const (
	Unrecognized Phase = iota
	Resting
	Running
	Unknown
	PoweredOff
	Preparing
	Booting
	Restoring
	Migrating
	Busy
	BusyWhileOff
	MovingFiles
	MovingFilesWhileOff
	ShuttingDown
	CleaningUp
	Deleting
)

// Command is what keepone sends to OpenNebula about one VM.
type Command string

// The commands.
const (
	None          Command = ""
	ReportLost    Command = "report as lost"     // RUNNING becomes UNKNOWN
	ReportRunning Command = "report as running"  // POWEROFF becomes RUNNING
	Migrate       Command = "migrate"            // starts a VM in UNKNOWN on the host that keepone has chosen
	Reschedule    Command = "resched"            // the same, on a host that OpenNebula's scheduler chooses
	Resume        Command = "resume"             // starts the VM on its own host
	Retry         Command = "recover --retry"    // repeats the operation on the same host
	Succeed       Command = "recover --success"  // continues as if the driver had succeeded
	Fail          Command = "recover --failure"  // continues as if the driver had failed
	Recreate      Command = "recover --recreate" // deletes the VM's disks, and deploys it from the beginning
	Hold          Command = "hold"               // keeps a pending VM from the scheduler
	PowerOff      Command = "poweroff"           // asks the guest to shut down
	PowerOffHard  Command = "poweroff-hard"      // stops the VM without asking its guest
	Unreschedule  Command = "unresched"          // cancels Reschedule
)

// Starts reports whether the command creates a process for the VM.
func (c Command) Starts() bool {
	return slices.Contains([]Command{Migrate, Reschedule, Resume, Retry}, c)
}

// NeedsUnlock reports whether a lock of the VM can refuse the command. Reports go to monitord, which ignores locks.
func (c Command) NeedsUnlock() bool {
	return c != None && c != ReportLost && c != ReportRunning
}

// row describes some states that are treated alike.
type row struct {
	phase  Phase
	states string // as `onevm show` prints them. Each also stands for its variant with "_FAILURE"
	// hostOff is the next command if the VM's host is proven off. With None, the host has to come back first, or an
	// operator has to decide.
	hostOff Command
	// hostUp is the next command if the host is up, has no process for the VM, and no driver works on the VM.
	hostUp Command
}

// table lists every state of OpenNebula 6 and 7. Any other state is Unrecognized, and gets no command.
//
// OpenNebula starts a VM on another host only from UNKNOWN. So the commands for a host that is off lead to RUNNING,
// from there to UNKNOWN, and from there to the new host.
var table = []row{
	// The VM has no process and no operation.
	{phase: Resting, states: "INIT PENDING HOLD STOPPED SUSPENDED DONE UNDEPLOYED CLONING"},

	// The VM runs, or OpenNebula has not noticed yet that it is gone.
	{phase: Running, states: "RUNNING", hostOff: ReportLost, hostUp: ReportLost},

	// OpenNebula has lost track of the VM.
	{phase: Unknown, states: "UNKNOWN", hostOff: Migrate, hostUp: Resume},

	// The VM was stopped by a user, by its guest, or together with its host. A migration in this state would ask the
	// dead host for the VM's files.
	{phase: PoweredOff, states: "POWEROFF", hostOff: ReportRunning, hostUp: Resume},

	// The VM's disks are created from their images, so they contain no data yet.
	{phase: Preparing, states: "PROLOG", hostOff: Recreate, hostUp: Retry},

	// A driver starts the VM from its disks. PROLOG_MIGRATE_UNKNOWN moves no files.
	{
		phase: Booting, states: "BOOT BOOT_POWEROFF BOOT_UNKNOWN PROLOG_MIGRATE_UNKNOWN BOOT_UNDEPLOY_FAILURE",
		hostOff: Succeed, hostUp: Retry,
	},
	// A retry of this state looks for saved memory. A retry of its failure does not.
	{phase: Booting, states: "BOOT_UNDEPLOY", hostOff: Succeed, hostUp: Fail},

	// A driver loads the VM's saved memory. That is never repeated, because the VM may have changed its disks since.
	// After Succeed the VM boots from its disks.
	{phase: Restoring, states: "BOOT_MIGRATE BOOT_SUSPENDED BOOT_STOPPED", hostOff: Succeed, hostUp: Succeed},

	// The VM is on one of two hosts, and OpenNebula lists it on the target. Fail returns it to the source.
	// I3: the source may still run it, so a migration to a dead host never succeeds.
	{phase: Migrating, states: "MIGRATE", hostOff: Fail, hostUp: Fail},
	// The source saves the VM's memory, and may have stopped the VM already.
	{phase: Migrating, states: "SAVE_MIGRATE", hostUp: Fail},

	// An operation works on the running VM. Fail returns the VM to RUNNING.
	{
		phase: Busy,
		states: "SAVE_STOP SAVE_SUSPEND BACKUP DISK_SNAPSHOT DISK_SNAPSHOT_DELETE DISK_RESIZE " +
			"HOTPLUG HOTPLUG_NIC HOTPLUG_SNAPSHOT HOTPLUG_SAVEAS HOTPLUG_RESIZE",
		hostOff: Fail, hostUp: Fail,
	},

	// An operation works on a VM that does not run. Fail returns the VM to its earlier state.
	{
		phase: BusyWhileOff,
		states: "BACKUP_POWEROFF DISK_RESIZE_POWEROFF DISK_RESIZE_UNDEPLOYED " +
			"DISK_SNAPSHOT_POWEROFF DISK_SNAPSHOT_REVERT_POWEROFF DISK_SNAPSHOT_DELETE_POWEROFF " +
			"DISK_SNAPSHOT_SUSPENDED DISK_SNAPSHOT_DELETE_SUSPENDED " +
			"HOTPLUG_PROLOG_POWEROFF HOTPLUG_EPILOG_POWEROFF HOTPLUG_NIC_POWEROFF " +
			"HOTPLUG_SAVEAS_POWEROFF HOTPLUG_SAVEAS_SUSPENDED HOTPLUG_SAVEAS_UNDEPLOYED HOTPLUG_SAVEAS_STOPPED",
		hostOff: Fail,
	},

	// The VM's files are copied or replaced. Only an operator can tell which copy is complete, and a retry begins by
	// deleting one of them.
	{phase: MovingFiles, states: "PROLOG_MIGRATE PROLOG_RESUME PROLOG_UNDEPLOY"},
	{phase: MovingFilesWhileOff, states: "PROLOG_MIGRATE_POWEROFF PROLOG_MIGRATE_SUSPEND RESTORE"},

	// A user has asked for the VM to stop. Once its process is gone, that has succeeded.
	{phase: ShuttingDown, states: "SHUTDOWN_POWEROFF", hostOff: Succeed, hostUp: Succeed},
	// The next step of these two removes or copies files on the host, so it needs the host.
	{phase: ShuttingDown, states: "SHUTDOWN SHUTDOWN_UNDEPLOY", hostUp: Succeed},

	// The VM has stopped, and its files are removed from the host or copied away.
	{phase: CleaningUp, states: "EPILOG EPILOG_STOP EPILOG_UNDEPLOY"},

	// A user has deleted or recreated the VM with `onevm recover`.
	{phase: Deleting, states: "CLEANUP_DELETE CLEANUP_RESUBMIT"},
}

// State is the state of one VM, with its row of the table.
type State struct {
	Name    string // as `onevm show` prints it
	Phase   Phase
	Failed  bool    // OpenNebula has given up the operation, so no driver works on it
	HostOff Command // see row
	HostUp  Command
}

const failureSuffix = "_FAILURE"

// rowOf finds the row of a state by its name.
var rowOf = indexTable()

func indexTable() map[string]row {
	index := map[string]row{}
	for _, r := range table {
		for _, name := range strings.Fields(r.states) {
			index[name] = r
		}
	}
	return index
}

// Named returns the state with this name.
func Named(name string) State {
	operation, failed := strings.CutSuffix(name, failureSuffix)
	r, listed := rowOf[name]
	if !listed {
		r = rowOf[operation]
	}
	return State{Name: name, Phase: r.phase, Failed: failed, HostOff: r.hostOff, HostUp: r.hostUp}
}

// Of returns the state in a VM's details.
func Of(d oned.Details) State { return Named(oned.StateName(d.State, d.LCM)) }

// OfListed returns the state of a VM in OpenNebula's list.
func OfListed(vm oned.VM) State { return Named(oned.StateName(vm.State, vm.LCM)) }

// Operation returns the name of the state without "_FAILURE".
func (s State) Operation() string { return strings.TrimSuffix(s.Name, failureSuffix) }

// IsMeantToRun reports whether the VM was running or was about to run, as its user wanted. A VM in POWEROFF is not
// included: its history has to show that it stopped together with its host.
func (s State) IsMeantToRun() bool {
	switch s.Phase {
	case Running, Unknown, Booting, Restoring, Migrating, Busy, MovingFiles, Unrecognized:
		return true
	default:
		return false
	}
}

// Condition returns what the state alone says about the VM's process: running, not known, or off.
func (s State) Condition() opennebula.VMCondition {
	hasProcess := s.Phase == Running || s.Phase == Busy || s.Phase == Migrating
	switch {
	case !s.IsMeantToRun():
		return opennebula.VMOff
	case hasProcess && !s.Failed:
		return opennebula.VMRunning
	}
	return opennebula.VMNotKnown
}

// HasDriver reports whether OpenNebula waits for a driver in this state.
func (s State) HasDriver() bool {
	switch s.Phase {
	case Resting, Running, Unknown, PoweredOff:
		return false
	default:
		return !s.Failed
	}
}

// BusyDrivers is the number of operations from which a driver may have no free thread. By default it has 15.
const BusyDrivers = 8
