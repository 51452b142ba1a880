package opennebula

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// StoppedVMs contains a row for each front-end whose VMs keepone has shut down because of an outage. The leader adds the VMs
// before it shuts them down. The holder of the front-end starts them, and removes those that run. The rows outlast the
// shutdown of the cluster, so no VM is forgotten if the front-end or a host comes back late.
var StoppedVMs = table.Table[Stopped]{Name: "stopped-vms"}

// Stopped lists the VMs that keepone has to start again. All lists are sorted.
type Stopped struct {
	VMs []int `json:",omitempty"`
	// OnNodes contains the VMs that were found while the front-end did not respond. They belong to this front-end if their
	// node is one of its hosts.
	OnNodes map[core.NodeName][]int `json:",omitempty"`
	// ByOpenNebula contains the VMs for which keepone has used `onevm poweroff`. For any other VM that command was a user's.
	ByOpenNebula []int `json:",omitempty"`
	// Doubtful contains the VMs whose records in OpenNebula may be outdated by a rollback or restore. keepone does not start them.
	Doubtful []int `json:",omitempty"`
	// Turn is core.TurnedBack.At when Doubtful was last updated. After a later turn all VMs are doubtful.
	Turn core.Time `json:",omitempty"`
	// Seen contains the VMs that were shut down during an upgrade or a rollback. Such a VM is not doubtful if OpenNebula lists
	// it as it was seen.
	Seen map[int]SeenVM `json:",omitempty"`

	Since core.Time `json:",omitempty"` // when the last VM was added
	Due   core.Time `json:",omitempty"` // since then the VMs are to run again. 0: they stay off
	// Until is how long a VM that still runs is watched, because its guest may be about to obey the shutdown request.
	Until core.Time `json:",omitempty"`
	Waits []Wait    `json:",omitempty"` // the VMs that are due and can't start now
}

// SeenVM is what libvirt has reported about a VM just before its shutdown.
type SeenVM struct {
	Host    string    // its name in the cluster document, or else in OpenNebula
	Created time.Time `json:",omitzero"`
	Disks   []string  `json:",omitempty"`
}

// PutStopped returns the command that stores the row of a front-end. It omits Seen and Waits from a row that is too large,
// because neither may keep a VM from being recorded or started.
func PutStopped(s *core.State, service core.ServiceName, row Stopped) (core.SetRow, error) {
	command, err := StoppedVMs.Put(s, string(service), row)
	if err == nil && len(command.Value) > s.MaxRowSize() {
		row.Seen = nil
		row.Waits = nil
		command, err = StoppedVMs.Put(s, string(service), row)
	}
	return command, err
}

// StoppedOf returns the row of a front-end, or the zero one.
func StoppedOf(s *core.State, service core.ServiceName) Stopped {
	row, _ := StoppedVMs.Get(s, string(service))
	return row.Value
}

// MayHaveVMs reports whether a service is a front-end that has run before, and to which keepone can log in.
func MayHaveVMs(s *core.State, service core.ServiceName) bool {
	spec := s.Spec.Service(service)
	return spec != nil && s.Services[service].Epoch != 0 && spec.HasLogin()
}

// All returns the VMs of VMs and of OnNodes.
func (s Stopped) All() []int {
	return SortedSet(slices.Concat(s.VMs, slices.Concat(slices.Collect(maps.Values(s.OnNodes))...)))
}

// DoubtfulAfter returns the doubtful VMs. turn is the current core.TurnedBack.At of the front-end.
func (s Stopped) DoubtfulAfter(turn core.Time) []int {
	if s.Turn != turn {
		return s.All()
	}
	return slices.Clone(s.Doubtful)
}

// IsEmpty reports whether no VM is left to start.
func (s Stopped) IsEmpty() bool { return len(s.VMs) == 0 && len(s.OnNodes) == 0 }

// IsDue reports whether some VMs are to be started now.
func (s Stopped) IsDue() bool { return s.Due != 0 && !s.IsEmpty() }

// Starting returns the VMs that are in none of the Waits.
func (s Stopped) Starting() []int {
	return slices.DeleteFunc(s.All(), func(vm int) bool {
		return slices.ContainsFunc(s.Waits, func(w Wait) bool { return slices.Contains(w.VMs, vm) })
	})
}

// SortedSet returns the IDs in order, each one once.
func SortedSet(vms []int) []int { return slices.Compact(slices.Sorted(slices.Values(vms))) }

// MethodStopVMs makes one round of a shutdown of VMs: StopVMs → Stopping. It adds the VMs to StoppedVMs, sends the
// requests that are due, and does not wait for the guests.
const MethodStopVMs = "opennebula-stop-guests"

// StopVMs is the request for one round.
type StopVMs struct {
	Began core.Time // identifies the shutdown that the round belongs to
	// Hard means that the guests' time to shut down has expired. The VMs that have ignored the request are powered off.
	Hard  bool
	Shed  *Shed      // nil: all VMs
	Basis RowVersion // see SwitchVMs
}

// Shed selects the VMs that are shut down to save a battery.
type Shed struct {
	Below      int             // KEEPONE_PRIORITY
	Nodes      []core.NodeName // that are on battery
	Standalone bool            // the standalone hosts are on battery too
}

// Stopping is what a round has found.
type Stopping struct {
	// The shutdown waits for these.
	Running          []int
	AwaitedHosts     []string
	AwaitedFrontEnds []core.ServiceName

	// The shutdown continues without these.
	SilentHosts     []string
	AbsentFrontEnds []core.ServiceName
	WithTPM         []int // only a front-end can shut them down

	PoweredOff []int // in this and in earlier rounds, because their time was over
}

// stoppedProblems names the VMs that keepone has shut down, and that can't start although they are due.
func stoppedProblems(snapshot api.Snapshot, list *status.Problems) {
	state := &snapshot.State
	for _, service := range state.ServiceNames() {
		stopped := StoppedOf(state, service)
		f := status.Finding{Kind: kindStoppedVMs, Subject: status.AboutService(service)}
		count := len(stopped.All())
		switch {
		case count == 0:
		case stopped.Due == 0:
			f.Title = status.Fact("keepone has shut down %d %s", count, phrase.Plural(count, "VM", "VMs"))
			f.Steps = []string{"keepone starts them again when the power is back. `keepone power status` shows details"}
			f.JoinsCard = status.KindPower.ID
			list.AddAs(status.RankNotice, f)
		case state.Services[service].Stopped:
			f.JoinsCard = status.KindPower.ID // the start after a shutdown has not reached the front-end yet
			f.Title = status.Fact("%d %s that keepone has shut down can't start, because the front-end is stopped", count, phrase.Plural(count, "VM", "VMs"))
			f.Steps = []string{fmt.Sprintf("run `keepone service start %s`", service)}
			list.Add(f)
		default:
			for _, wait := range stopped.Waits {
				f.Title, f.Cause = status.Fact("not started again after the shutdown"), wait.Text()
				if wait.For == ForOrder {
					f.Steps = []string{"keepone starts VMs in the order of their priority, see KEEPONE_WAIT"}
					list.AddAs(status.RankNotice, f)
					continue
				}
				f.Steps = []string{"keepone starts such a VM as soon as it can. To leave it off, set KEEPONE_RESTART = no in its template"}
				list.Add(f)
			}
		}
	}
}
