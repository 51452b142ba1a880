package opennebula

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

// What State has about the restart of virtual machines. A front-end's next holder continues with it.
var (
	// Setups contains a row for each service for which `keepone opennebula setup` has been run.
	Setups = table.Table[Setup]{Name: core.TableOpenNebulaSetups}
	// Guards contains a row for each [[host]] on which `keepone host add` has installed keepone-guard.
	Guards = table.Table[Guard]{Name: "host-guards"}
	// Losses contains the newest loss of each machine, by LossKey.
	Losses = table.Table[Loss]{Name: "lost-hosts"}
)

// Setup is what keepone knows about a front-end since its setup.
type Setup struct {
	Since       core.Time // of the first setup. Earlier losses are left to `keepone opennebula reconcile`
	Pools       []string  `json:",omitempty"` // of its datastores on Ceph
	DataPools   []string  `json:",omitempty"` // the erasure-coded pools with the data of the images in Pools
	MonitorPort int       `json:",omitempty"`
	// StorageFence is false if the last setup ran below level 17.
	StorageFence bool `json:",omitempty"`
	// CrashesSince is the time of the first setup from level 20 on. keepone handles the crashes of VMs after it.
	CrashesSince time.Time `json:",omitzero"`
}

// Restarts returns the setup of a service, and whether keepone restarts its virtual machines.
func Restarts(s *core.State, service core.ServiceName) (Setup, bool) {
	row, has := Setups.Get(s, string(service))
	spec := s.Spec.Service(service)
	return row.Value, has && spec != nil && !spec.Guests.ByHook
}

// Pools returns the pools of all front-ends' datastores, sorted.
func Pools(s *core.State) []string {
	var all []string
	for _, row := range Setups.All(s) {
		all = append(all, row.Value.Pools...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// Guard is what is known of the boots of a host with keepone-guard.
type Guard struct {
	Boot   core.BootID `json:",omitempty"` // from the newest heartbeat
	Booted core.Time   `json:",omitempty"` // when a heartbeat first carried it. 0: it is the first one
}

// LossKey returns the key of a row in Losses.
func LossKey(service core.ServiceName, machine core.NodeName) string {
	return string(service) + "/" + string(machine)
}

// Loss is what has become of the virtual machines of a machine that was lost.
type Loss struct {
	// Down is the proof or boot that this row is about. 0: the machine is silent, and not proven off.
	Down core.Time `json:",omitempty"`
	// Booted means that Down is a boot, so VMs may have been started on the machine since.
	Booted bool           `json:",omitempty"`
	Open   bool           `json:",omitempty"` // the machine is not back in OpenNebula yet
	Proof  core.ProofKind `json:",omitempty"`
	Times  LossTimes

	Pending []int            `json:",omitempty"` // VMs that are to run again. Stored before the first command for them
	Left    []int            `json:",omitempty"` // VMs that are not, whatever state they get
	Running map[string][]int `json:",omitempty"` // VMs that run again, by their host in OpenNebula
	Waits   []Wait           `json:",omitempty"` // of Pending, those that can't start now
	// Names contains the names of the first VMs that are down without being in a Wait.
	Names []string `json:",omitempty"`
	// RunningNames contains the names of the first VMs in Running.
	RunningNames []string `json:",omitempty"`
	// Released is when VMs last stopped waiting, such as for a host or for a VM with a higher priority.
	Released core.Time `json:",omitempty"`
	// Migrating lists the VMs of Pending that may never have stopped: they were being migrated, or their host was only
	// cut off from Ceph.
	Migrating []int `json:",omitempty"`
	// Unreachable lists the VMs of a machine that is silent again before it is back in use, and that can't be fenced.
	// It also lists those of a machine that has rebooted, and whose libvirt does not respond.
	Unreachable []int `json:",omitempty"`
	// Remaining contains the VMs that were still down when the machine was back in use.
	Remaining Remaining `json:",omitzero"`
	// Return is how far a machine that has booted is back in use.
	Return ReturnStep `json:",omitempty"`
	// Obstacle is why nothing can be done about the machine as a whole, and Advice what an operator can do.
	Obstacle, Advice string `json:",omitempty"`
	// MayPass means that the Obstacle is a wait, or looks like a disturbance of the network that is not old yet.
	MayPass bool `json:",omitempty"`
	// NeedsConfirmation means that `keepone fence confirm` removes the Obstacle.
	NeedsConfirmation bool `json:",omitempty"`
	// Uncut is why the locks of its clients were left in Ceph.
	Uncut string `json:",omitempty"`
	// Told is the last report about the loss. The field name is part of the stored format.
	Told LastReport `json:",omitzero"`
}

// Remaining lists VMs of a closed loss. keepone keeps trying to start them, and names them, until they run or are deleted.
type Remaining struct {
	Down  core.Time // of that loss
	VMs   []int
	Waits []Wait `json:",omitempty"`
}

// ReturnStep is a step in the return of a host to OpenNebula. It is empty until the host is fit for use.
type ReturnStep string

// The steps.
const (
	ReturnAgentDue ReturnStep = "agent-due" // keepone is about to set it offline and to enable it
	ReturnEnabled  ReturnStep = "enabled"   // OpenNebula has not monitored it yet
	ReturnDone     ReturnStep = "done"
)

// LossTimes contains the times at which the phases of a loss finished. 0 means that a phase was not reached.
type LossTimes struct {
	Heard    core.Time // last heartbeat
	Noticed  core.Time `json:",omitempty"` // its fence was requested, or its BMC was read
	Proven   core.Time `json:",omitempty"`
	Answered core.Time `json:",omitempty"` // OpenNebula responded, after the proof
	Ready    core.Time `json:",omitempty"` // for the first start
	Ran      core.Time `json:",omitempty"` // the last VM so far
}

// Phases returns how long each phase took, or nil if no VM runs again.
func (t LossTimes) Phases() *core.Phases {
	if t.Ran == 0 {
		return nil
	}
	last := t.Heard
	until := func(end core.Time) time.Duration {
		end = min(max(end, last), t.Ran)
		took := end.Sub(last)
		last = end
		return took
	}
	return &core.Phases{Detect: until(t.Noticed), Fence: until(t.Proven), Probe: until(t.Answered), Storage: until(t.Ready), Start: until(t.Ran)}
}

// LastReport records what the last event about a loss has reported, and when.
type LastReport struct {
	At            core.Time
	Running, Down int
	Obstacle      bool `json:",omitempty"`
	MayPass       bool `json:",omitempty"`
	// Unexplained means that the event has reported VMs as slow to start, without a cause.
	Unexplained bool `json:",omitempty"`
}

// Wait is a group of virtual machines that can't start for the same reason.
type Wait struct {
	For    WaitsFor `json:"for"`    // "capacity", "host" (the lost one), "proof" (that it is off), "order" (a VM with a higher priority) or "operator"
	Reason string   `json:"reason"` // why they can't start now
	VMs    []int    `json:"vms"`    // their IDs
	Names  []string `json:"names"`  // of the first five
	// `keepone vm start` starts them
	NeedsRequest bool `json:"needsRequest,omitempty"`
	// the host whose fence or return ends the wait
	SilentHost string `json:"silentHost,omitempty"`
}

// WaitsFor is the condition that the VMs of a Wait are waiting for.
type WaitsFor string

// The values of WaitsFor.
const (
	ForCapacity WaitsFor = "capacity"
	ForHost     WaitsFor = "host"
	ForProof    WaitsFor = "proof"
	ForOperator WaitsFor = "operator"
	ForOrder    WaitsFor = "order"
)

// These limits keep a row within the size limit of a table.
const (
	maxWaits   = 8 // groups with a reason of their own
	maxNames   = 5 // of one group
	maxNameLen = 40
)

// AddWait adds a VM to the group that has its reason, or to a new group.
func AddWait(groups []Wait, waitsFor WaitsFor, reason string, vm int, name string) []Wait {
	hasReason := func(w Wait) bool { return w.For == waitsFor && w.Reason == reason }
	if len(groups) >= maxWaits && !slices.ContainsFunc(groups, hasReason) {
		reason = "there are further reasons"
	}
	at := slices.IndexFunc(groups, hasReason)
	if at < 0 {
		at = len(groups)
		groups = append(groups, Wait{For: waitsFor, Reason: reason})
	}
	groups[at].VMs = append(groups[at].VMs, vm)
	groups[at].Names = AddName(groups[at].Names, name)
	return groups
}

// AddName adds the name of a VM to a list, unless the list has five.
func AddName(names []string, name string) []string {
	if len(names) >= maxNames {
		return names
	}
	return append(names, core.Truncate(name, maxNameLen))
}

// Text names the virtual machines with their reason.
func (w Wait) Text() string { return w.vms() + ": " + w.Reason }

// vms names the VMs of the group.
func (w Wait) vms() string { return nameVMs(w.Names, len(w.VMs)) }

// nameVMs returns a string such as "VMs db, mail and 3 more".
func nameVMs(names []string, count int) string {
	if len(names) == 0 { // an older version has stored none
		return fmt.Sprintf("%d %s", count, phrase.Plural(count, "VM", "VMs"))
	}
	return phrase.Plural(count, "VM ", "VMs ") + listNames(names, count)
}

// listNames returns a string such as "db, mail and 3 more". Backquotes are replaced, because they mark commands in messages.
func listNames(names []string, count int) string {
	text := strings.ReplaceAll(strings.Join(names, ", "), "`", "'")
	if more := count - len(names); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

// DownVMs returns the VMs that should run again but are still down, sorted.
func (l Loss) DownVMs() []int {
	return SortedSet(slices.Concat(l.Pending, l.Unreachable, l.Remaining.VMs))
}

// AllWaits returns the groups of VMs that can't start now, also those that remain from an earlier loss.
func (l Loss) AllWaits() []Wait { return slices.Concat(l.Waits, l.Remaining.Waits) }

// IsSlow reports whether the VMs that wait for nothing have had more than SlowStart.
func (l Loss) IsSlow(now core.Time) bool {
	return now.Sub(max(l.Times.Answered, l.Released)) > SlowStart
}

// WaitsOnlyForOrder reports whether some VMs wait for one with a higher priority, and none waits for anything else.
func (l Loss) WaitsOnlyForOrder() bool {
	waits := l.AllWaits()
	return len(waits) > 0 && !slices.ContainsFunc(waits, func(w Wait) bool { return w.For != ForOrder })
}

// StartingVMs returns the VMs that are down, and that wait for nothing but a fence or OpenNebula.
func (l Loss) StartingVMs() []int {
	waits := l.AllWaits()
	return slices.DeleteFunc(l.DownVMs(), func(vm int) bool {
		return slices.ContainsFunc(waits, func(w Wait) bool { return slices.Contains(w.VMs, vm) })
	})
}

// IsUnfinished reports whether the machine is not back in use, or one of its VMs is still down.
func (l Loss) IsUnfinished() bool { return l.Open || len(l.Remaining.VMs) > 0 }

// Counts returns how many virtual machines run again, and how many can't start now.
func (l Loss) Counts() (running, waiting int) {
	for _, vms := range l.Running {
		running += len(vms)
	}
	for _, w := range l.AllWaits() {
		waiting += len(w.VMs)
	}
	return running, waiting
}

// Summary returns one sentence without a full stop, such as "5 VMs of n1 run again on n2 and n3 after 9 s, 1 waits
// for capacity". It returns "" if the machine had none.
func (l Loss) Summary(machine core.NodeName) string {
	running, _ := l.Counts()
	var parts []part
	if running > 0 {
		hosts, took := enumerate(slices.Sorted(maps.Keys(l.Running))), phrase.Whole.Format(max(l.Times.Ran.Sub(l.Times.Heard), time.Second))
		where := fmt.Sprintf(" again on %s after %s", hosts, took)
		if l.Booted && l.Times.Heard == l.Down { // no leader has seen the machine go down
			where = fmt.Sprintf(" again on %s, %s after the boot", hosts, took)
		}
		parts = append(parts, part{running, "runs" + where, "run" + where})
	}
	isSilent := l.Down == 0 || len(l.Unreachable) > 0
	switch rest := len(l.StartingVMs()); {
	case rest > 0 && l.Obstacle != "" && isSilent:
		parts = append(parts, part{rest, "may be down", "may be down"})
	case rest > 0 && l.Obstacle != "":
		parts = append(parts, part{rest, "can't start", "can't start"})
	case rest > 0 && l.Open && l.Down == 0:
		parts = append(parts, part{rest, "waits for its fence", "wait for its fence"})
	case rest > 0:
		parts = append(parts, part{rest, "is being started", "are being started"})
	}
	return sentence(machine, append(parts, waitParts(machine, l.AllWaits(), "waits", "wait")...))
}

// part is a number of virtual machines, and what is said about one and about several.
type part struct {
	count     int
	one, many string
}

func waitParts(machine core.NodeName, waits []Wait, one, many string) (parts []part) {
	for _, kind := range []WaitsFor{ForOrder, ForCapacity, ForHost, ForProof, ForOperator} {
		p := part{}
		for _, w := range waits {
			if w.For == kind {
				p.count += len(w.VMs)
			}
		}
		texts := map[WaitsFor]string{
			ForHost: string(machine), ForProof: fmt.Sprintf("proof that %s is off", machine), ForOperator: "an operator",
			ForOrder: "a VM with a higher priority",
		}
		what := cmp.Or(texts[kind], string(kind))
		p.one, p.many = one+" for "+what, many+" for "+what
		if p.count > 0 {
			parts = append(parts, p)
		}
	}
	return parts
}

func sentence(machine core.NodeName, parts []part) string {
	var texts []string
	for i, p := range parts {
		subject := fmt.Sprint(p.count)
		if i == 0 {
			subject += fmt.Sprintf(" %s of %s", phrase.Plural(p.count, "VM", "VMs"), machine)
		}
		texts = append(texts, subject+" "+phrase.Plural(p.count, p.one, p.many))
	}
	return strings.Join(texts, ", ")
}

// Reason returns the text of an event.
func (l Loss) Reason(machine core.NodeName) string {
	facts := l.Facts(machine)
	text := facts.Summary
	if facts.Detail != "" {
		text += ". " + facts.Detail
	}
	return core.Truncate(text, core.MaxText)
}

// Facts returns the facts of an event about the loss.
func (l Loss) Facts(machine core.NodeName) *core.EventFacts {
	summary, whyDown := l.Summary(machine), ""
	switch {
	case summary == "" && l.Obstacle == "":
		summary = fmt.Sprintf("no VM of %s waits for a restart any more", machine)
	case l.Obstacle != "":
		summary = cmp.Or(summary, fmt.Sprintf("%s is not back in use in OpenNebula", machine))
		whyDown = l.Obstacle
		if l.Advice != "" {
			whyDown += ". " + l.Advice
		}
	case len(l.AllWaits()) > 0:
		whyDown = l.AllWaits()[0].Text()
	case len(l.DownVMs()) > 0:
		whyDown = l.notStartedYet()
	}
	facts := history.VMsRunAgain.Facts()
	if whyDown != "" {
		facts = history.VMsStillDown.Facts()
	}
	facts.Summary, facts.Detail = summary, whyDown
	facts.Running, _ = l.Counts()
	return facts
}

func (l Loss) notStartedYet() string {
	return fmt.Sprintf("OpenNebula has not started %s yet", nameVMs(l.Names, len(l.StartingVMs())))
}

// enumerate returns "a, b and c". Of a long list it returns only the number.
func enumerate(hosts []string) string {
	const most = 4
	if len(hosts) > most {
		return phrase.Count(len(hosts), "host")
	}
	return phrase.Enumerate(hosts, "and")
}
