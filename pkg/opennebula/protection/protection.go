package protection

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/storagefence"
	"github.com/keepone-ha/keepone/pkg/opennebula/trial"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// Forecast is what the restart would do with each VM, provided that its host is fenced and the front-end runs.
type Forecast struct {
	Hosts []Host
	VMs   []VM
}

// Host is a host of OpenNebula.
type Host struct {
	oned.Offer
	Machine      hoststate.Machine // has no name if keepone receives no heartbeats from the host
	SharesNameOf core.NodeName     // the machine whose name fits this host and another one
}

// VM is a VM with its outcome for each kind of fence.
type VM struct {
	oned.VM
	Details                *oned.Details
	Priority               int
	NoRestart              bool
	IfPoweredOff, IfCutOff Outcome
}

// Outcome is the host on which a VM would start, or else the reason why it would wait.
type Outcome struct {
	Target    string
	Trial     libvirt.TrialResult // on Target
	HasTrials bool                // the stored results contain the VM
	Kind      opennebula.ReasonKind
	Text      string
}

// Input is all that the protection of a front-end's VMs depends on.
type Input struct {
	Service   core.ServiceName
	Snapshot  api.Snapshot // with the facts of a settled leader
	Features  []status.Feature
	Ceph      ceph.Survey
	Forecast  Forecast
	Inspected Inspected
	// CopyFailures contains why the files of a VM were not copied from its host.
	CopyFailures map[int]string
	// Unmanaged replaces Service, Snapshot and Features for a cloud that keepone does not run.
	Unmanaged *Unmanaged

	// Assess sets these.
	crashed         []int // the VMs that can't start after a crash
	missed          []int // the VMs that a storage fence might not cover, sorted
	missingLinks    MissingLinks
	hasTooManyKinds bool
}

// Unmanaged is what is known about a cloud without keepone. Its hosts are assumed to have a BMC and a storage fence.
type Unmanaged struct {
	CephStops map[int]string        // why Ceph would accept no writes without a host, by its ID
	Machines  map[int]core.NodeSpec // the names and addresses of each host
	HasTried  bool                  // otherwise each host is assumed to pass its trials
}

const (
	maxName          = 128 // bytes of a name in OpenNebula
	maxDetail        = 200 // bytes of another program's message
	maxCriticalNames = 4
)

// Assess returns the protection of all VMs and hosts. It leaves Summary.Age and Summary.AtRisk to the Monitor.
func Assess(in Input) (opennebula.ProtectionReport, error) {
	out := opennebula.ProtectionReport{Summary: opennebula.ProtectionSummary{Service: string(in.Service), CriticalNames: []string{}}}
	out.ViewBasis = opennebula.ViewBasis(in.Snapshot, in.Service)
	obstacles := opennebula.FenceObstacles(&in.Snapshot.State, in.Service)
	for _, wait := range opennebula.CrashedOf(&in.Snapshot.State, in.Service).Waits {
		in.crashed = append(in.crashed, wait.VMs...)
	}
	in.missingLinks = MissingLinksOf(&in.Snapshot.State, in.Service)
	in.hasTooManyKinds = trial.Of(&in.Snapshot.State, in.Service).IsCut
	in.missed = in.Forecast.Missed(&in.Snapshot.State)
	hosts := map[int]*hostLoss{}
	for _, h := range in.Forecast.Hosts {
		loss, err := in.assessHost(h, obstacles[h.Machine.Name])
		if err != nil {
			return out, err
		}
		hosts[h.ID] = loss
	}
	for _, vm := range in.Forecast.VMs {
		host := hosts[vm.HostID]
		assessed := in.assessVM(vm, host)
		assessed.Reasons = append(slices.Clip(assessed.Reasons), invalidAttributes(vm)...)
		out.VMs = append(out.VMs, assessed)
		out.Summary.VMs.Add(assessed.Protection)
		if host != nil {
			host.count(assessed)
		}
	}
	slices.SortFunc(out.VMs, func(a, b opennebula.VMProtection) int { return cmp.Compare(a.ID, b.ID) })

	byName := func(a, b Host) int { return terminal.CompareNames(a.Name, b.Name) }
	for _, h := range slices.SortedFunc(slices.Values(in.Forecast.Hosts), byName) {
		host := hosts[h.ID]
		if h.HasLibvirt() {
			out.Hosts = append(out.Hosts, host.HostProtection)
		}
		if !host.isCritical {
			continue
		}
		out.Summary.CriticalHosts++
		if out.Summary.CriticalHosts <= maxCriticalNames {
			out.Summary.CriticalNames = append(out.Summary.CriticalNames, host.Name)
		}
	}
	return out, nil
}

// SharedDiskText is why a VM of Forecast.Missed would wait after a pulled plug.
const SharedDiskText = "it shares a disk with a VM on another host, whose lock a storage fence can't tell from its own"

// Missed returns the VMs that a storage fence of their host might not cover, sorted.
func (f Forecast) Missed(state *core.State) []int { return storagefence.Missed(state, f.vmsToFence()) }

// vmsToFence returns the active VMs as a storage fence of their hosts would get them.
func (f Forecast) vmsToFence() []storagefence.VM {
	machines := map[int]core.NodeName{}
	for _, h := range f.Hosts {
		machines[h.ID] = h.Machine.Name
	}
	var vms []storagefence.VM
	for _, vm := range f.VMs {
		if vm.State == oned.StateActive && vm.Details != nil {
			vms = append(vms, storagefence.VM{
				ID: vm.ID, Images: vm.Details.Needs.WritableImages(), CanMove: vm.IfCutOff.Target != "", MayRunOn: []core.NodeName{machines[vm.HostID]},
			})
		}
	}
	return vms
}

// assessVM returns the protection of a VM. host is nil if OpenNebula lists no such host.
func (in *Input) assessVM(vm VM, host *hostLoss) opennebula.VMProtection {
	state := vmstate.OfListed(vm.VM)
	out := opennebula.VMProtection{
		Service: string(in.Service), ID: vm.ID, Name: core.Truncate(vm.Name, maxName), State: state.Name, Priority: vm.Priority,
		Condition: state.Condition(), Reasons: []opennebula.Reason{},
	}
	if slices.Contains([]int{oned.StateActive, oned.StatePoweroff, oned.StateSuspended}, vm.State) {
		out.Host = core.Truncate(vm.Host, maxName)
	}
	switch {
	case vm.State != oned.StateActive || !state.IsMeantToRun():
		out.Protection = opennebula.ProtectionNotRunning
		return out
	case vm.NoRestart:
		out.Protection = opennebula.ProtectionExcluded
		return out
	case state.Failed:
		out.Protection = opennebula.ProtectionNone
		out.Reasons = because(opennebula.ReasonDown, "it is down, in the state "+state.Name, "`onevm show` names the cause. After the repair: `onevm recover --retry`")
		return out
	case slices.Contains(in.crashed, vm.ID):
		out.Protection = opennebula.ProtectionNone
		out.Reasons = because(opennebula.ReasonDown, "it is down after a crash", "`keepone status` shows what it waits for")
		return out
	case host == nil || vm.IfPoweredOff == Outcome{}:
		out.Protection = opennebula.ProtectionUnknown
		return out
	}

	unplugged := vm.IfCutOff
	if _, isMissed := slices.BinarySearch(in.missed, vm.ID); isMissed {
		unplugged = Outcome{Kind: opennebula.ReasonSharedDisk, Text: SharedDiskText}
	}
	if slices.Contains(host.Fencing, opennebula.FenceByPDU) && unplugged.Kind != opennebula.ReasonJustRestarted {
		unplugged = vm.IfPoweredOff
	}
	obstacles, doubts := in.Inspected.VMs[vm.ID].reasons(vm)
	if !hasKind(doubts, opennebula.ReasonNotInspected) {
		doubts = append(doubts, in.doubtsAboutTargets(vm)...)
	}
	if !hasKind(doubts, opennebula.ReasonNotInspected) {
		doubts = append(doubts, in.doubtsAboutTrials(vm)...)
	}
	doubts = slices.Concat(doubts, in.doubtsAboutPlacement(vm), in.doubtsAboutFrontEnd())
	ofOutcome := in.reasonsOf(vm.IfPoweredOff)
	if failure := in.CopyFailures[vm.ID]; failure != "" {
		uncopied := because(opennebula.ReasonNotCopied, "keepone can't copy its UEFI variables, its TPM or its kernel: "+failure,
			"repair the cause. keepone tries again every 10 seconds")
		doubts = append(doubts, uncopied...) // an earlier copy may be outdated
		if hasKind(ofOutcome, opennebula.ReasonUEFI, opennebula.ReasonTPM, opennebula.ReasonLocalFiles, opennebula.ReasonDoubtfulCopy) {
			ofOutcome = uncopied
		}
	}
	always := slices.Concat(ofOutcome, obstacles, in.linksThatTargetsLack(vm), in.monitorsLostWithHost(vm, host), host.always)
	ifUnplugged := in.reasonsOf(unplugged)
	if len(ifUnplugged) == 0 { // otherwise a repair of the host would not help
		ifUnplugged = host.ifUnplugged
	}
	switch {
	case host.Lost: // the status shows the advice for a VM that may be down already
		out.Protection = opennebula.ProtectionNone
		out.Reasons = host.always
	case len(always) > 0:
		out.Protection = opennebula.ProtectionNone
		out.Reasons = always
	case hasKind(host.ofDevice, opennebula.ReasonFenceUntested):
		out.Protection = opennebula.ProtectionUnknown
		out.Reasons = host.ofDevice
	case len(host.ofDevice) > 0 && len(ifUnplugged) > 0:
		out.Protection = opennebula.ProtectionNone
		out.Reasons = slices.Concat(host.ofDevice, ifUnplugged)
	case len(doubts) > 0:
		out.Protection = opennebula.ProtectionUnknown
		out.Reasons = doubts
	case len(host.ofDevice) > 0:
		out.Protection = opennebula.ProtectionStorageOnly
		out.Reasons = host.ofDevice
		out.UnpluggedTarget = unplugged.Target
	case len(ifUnplugged) > 0:
		out.Protection = opennebula.ProtectionBMCOnly
		out.Reasons = ifUnplugged
		out.Target = vm.IfPoweredOff.Target
	default:
		out.Protection = opennebula.ProtectionFull
		out.Target = vm.IfPoweredOff.Target
		out.UnpluggedTarget = unplugged.Target
	}
	return out
}

// invalidAttributes returns a reason for each attribute of a VM that keepone ignores. None of them changes its protection.
func invalidAttributes(vm VM) []opennebula.Reason {
	if vm.Details == nil {
		return nil
	}
	var reasons []opennebula.Reason
	for _, text := range vm.Details.Needs.Invalid {
		reasons = append(reasons, because(opennebula.ReasonInvalidAttribute, text, "Correct it with `onevm update`")...)
	}
	return reasons
}

// doubtsAboutTargets returns a reason if the VM's host or one of its targets has not responded to the inspection.
func (in *Input) doubtsAboutTargets(vm VM) []opennebula.Reason {
	for i := range in.Forecast.Hosts {
		h := &in.Forecast.Hosts[i]
		isInvolved := h.ID == vm.HostID || h.Name == vm.IfPoweredOff.Target || h.Name == vm.IfCutOff.Target
		if _, isRead := in.Inspected.Links[h.ID]; isInvolved && !isRead {
			return because(opennebula.ReasonNotInspected, "keepone can't read the interfaces and mounts of "+h.Name, in.adviceOnHosts())
		}
	}
	return nil
}

// linksThatTargetsLack checks the chosen targets against the newest inspection. The placement knows only the stored
// MissingLinks, which are limited in number and missing during an upgrade.
func (in *Input) linksThatTargetsLack(vm VM) []opennebula.Reason {
	if len(vm.Details.Needs.NICs) == 0 || vm.Details.Needs.Vouches("network") {
		return nil
	}
	own := in.Inspected.Links[vm.HostID]
	for i := range in.Forecast.Hosts {
		h := &in.Forecast.Hosts[i]
		if h.Name != vm.IfPoweredOff.Target && h.Name != vm.IfCutOff.Target {
			continue
		}
		target, isRead := in.Inspected.Links[h.ID]
		for _, nic := range vm.Details.Needs.NICs {
			if isRead && hasLinkOf(own, nic) && !slices.Contains(target.All, nic.Link()) {
				return because(opennebula.ReasonNetwork, fmt.Sprintf("it would start on %s, which lacks the interface %s", h.Name, nic.Link()), "configure that interface there")
			}
		}
	}
	return nil
}

// doubtsAboutFrontEnd returns a reason while the fences of silent hosts would be refused.
func (in *Input) doubtsAboutFrontEnd() []opennebula.Reason {
	lost := core.MaybeCutOff(in.Snapshot.State, in.Snapshot.Facts.View, in.Service)
	if lost == "" {
		return nil
	}
	return because(opennebula.ReasonFrontEnd, "keepone fences no host while the front-end may have lost its network: "+core.Truncate(lost, maxDetail),
		"if that lasts, `keepone doctor` checks the network of each node")
}

// reasonsOf returns the reason of an outcome with its advice, or nothing if the VM would start.
func (in *Input) reasonsOf(o Outcome) []opennebula.Reason {
	if o.Target != "" {
		return nil
	}
	const accept = "set KEEPONE_RESTART = no in its template to leave it off after a failure"
	advice := ""
	switch o.Kind {
	case opennebula.ReasonLocalDisks:
		advice = "move it to a datastore on Ceph, or " + accept
	case opennebula.ReasonPCI, opennebula.ReasonHostDevice:
		advice = "remove the device, or " + accept
	case opennebula.ReasonTPM:
		advice = "keepone needs OpenNebula 7 and an emulated TPM of version 2 for a copy. Otherwise " + accept
	case opennebula.ReasonUEFI, opennebula.ReasonLocalFiles:
		advice = "check that oneadmin can read the file there, or " + accept
	case opennebula.ReasonTrialFailed:
		advice = "repair that on at least one other host. keepone then repeats the trial"
	case opennebula.ReasonOutsideCeph:
		advice = "add a switched PDU as a fence device of its host, or move its disks to Ceph"
	case opennebula.ReasonSharedDisk:
		advice = "add a switched PDU as a fence device of its host"
	case opennebula.ReasonCapacity:
		advice = "free capacity on the other hosts, or add a host. KEEPONE_PRIORITY decides which VMs get the room"
	case opennebula.ReasonRequirements:
		advice = "change its SCHED_REQUIREMENTS or its VDC, or make a second host meet them"
	case opennebula.ReasonNetwork:
		advice = "configure that interface on another host"
	case opennebula.ReasonVMGroup:
		advice = "relax the rules of its VM group, set KEEPONE_SOFT = yes in it, or add a host"
	case opennebula.ReasonNoOtherHost:
		advice = "enable or add another host in its cluster"
	case opennebula.ReasonUnmonitored:
		advice = in.adviceOnHosts()
	case opennebula.ReasonSuspect:
		advice = "if the cause is another one, `keepone vm start` lifts the suspicion. Otherwise it expires after an hour"
	case opennebula.ReasonRestartLimit:
		advice = "find out why it keeps failing: `keepone history` lists its restarts"
	case opennebula.ReasonOperator:
		advice = fmt.Sprintf("if that lasts, run `keepone opennebula reconcile %s`", in.Service)
		if in.Unmanaged != nil {
			advice = "`onevm show` shows its state"
		}
	}
	return because(o.Kind, o.Text, advice)
}

func (in *Input) adviceOnHosts() string {
	if in.Unmanaged != nil {
		return "check `onehost list`, and the login of oneadmin on each host"
	}
	return fmt.Sprintf("`keepone opennebula setup %s --check` tests each host", in.Service)
}

func because(kind opennebula.ReasonKind, text, advice string) []opennebula.Reason {
	return []opennebula.Reason{{Kind: kind, Text: text, Advice: advice}}
}

func hasKind(reasons []opennebula.Reason, kinds ...opennebula.ReasonKind) bool {
	return slices.ContainsFunc(reasons, func(r opennebula.Reason) bool { return slices.Contains(kinds, r.Kind) })
}

// isTiedToHost reports whether the VM could not move in any cluster.
func isTiedToHost(vm opennebula.VMProtection) bool {
	return hasKind(vm.Reasons, opennebula.ReasonLocalDisks, opennebula.ReasonPCI, opennebula.ReasonHostDevice, opennebula.ReasonTPM, opennebula.ReasonUEFI,
		opennebula.ReasonLocalFiles, opennebula.ReasonNotCopied, opennebula.ReasonDoubtfulCopy, opennebula.ReasonNFSLocks)
}
