package opennebula

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
)

// What State has about the restart of virtual machines. A front-end's next holder continues with it.
var (
	// Setups has a row for each service for which `keepone opennebula setup` has been run.
	Setups = table.Table[Setup]{Name: "opennebula-setups"}
	// Guards has a row for each [[host]] on which `keepone host add` has installed keepone-guard.
	Guards = table.Table[Guard]{Name: "host-guards"}
	// Losses has the newest loss of each machine, by LossKey.
	Losses = table.Table[Loss]{Name: "lost-hosts"}
)

// Setup is what keepone knows about a front-end since its setup.
type Setup struct {
	Since       core.Time // of the first setup. Earlier losses are left to `keepone opennebula reconcile`
	Pools       []string  `json:",omitempty"` // of its datastores on Ceph
	MonitorPort int       `json:",omitempty"`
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
	Boot   core.BootID `json:",omitempty"` // the newest one that was heard
	Booted core.Time   `json:",omitempty"` // when it was heard first. 0: it is the first one
}

// LossKey returns the key of a row in Losses.
func LossKey(service core.ServiceName, machine core.NodeName) string {
	return string(service) + "/" + string(machine)
}

// Loss is what has become of the virtual machines of a machine that was lost.
type Loss struct {
	// Down is the proof or boot that this row is about. 0: the machine is silent, and not proven off.
	Down  core.Time      `json:",omitempty"`
	Open  bool           `json:",omitempty"` // the machine is not back in OpenNebula yet
	Proof core.ProofKind `json:",omitempty"`
	Times LossTimes

	Pending []int            `json:",omitempty"` // VMs that are to run again. Stored before the first command for them
	Left    []int            `json:",omitempty"` // VMs that are not, whatever state they get
	Running map[string][]int `json:",omitempty"` // VMs that run again, by their host in OpenNebula
	Waits   []Wait           `json:",omitempty"` // of Pending, those that can't start now
	// Obstacle is why nothing can be done about the machine as a whole, and Advice what an operator can do.
	Obstacle, Advice string `json:",omitempty"`
	// Uncut is why the locks of its clients were left in Ceph.
	Uncut string `json:",omitempty"`
	Told  Told   `json:",omitzero"`
}

// LossTimes are the ends of the phases of a loss. 0: not reached.
type LossTimes struct {
	Heard    core.Time // last heartbeat
	Noticed  core.Time `json:",omitempty"` // its fence was ordered, or its BMC was read
	Proven   core.Time `json:",omitempty"`
	Answered core.Time `json:",omitempty"` // OpenNebula did, after that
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

// Told is the last event about a loss.
type Told struct {
	At            core.Time
	Running, Down int
	Obstacle      bool `json:",omitempty"`
}

// Wait is a group of virtual machines that can't start for the same reason.
type Wait struct {
	For    WaitsFor `json:"for"`    // "capacity", "host" (the lost one) or "operator"
	Reason string   `json:"reason"` // why they can't start now
	VMs    []int    `json:"vms"`    // their IDs
	Names  []string `json:"names"`  // of the first five
}

// WaitsFor is what ends a Wait.
type WaitsFor string

// The values of WaitsFor.
const (
	ForCapacity WaitsFor = "capacity"
	ForHost     WaitsFor = "host"
	ForOperator WaitsFor = "operator"
)

// Text names the virtual machines with their reason.
func (w Wait) Text() string {
	names := strings.Join(w.Names, ", ")
	if more := len(w.VMs) - len(w.Names); more > 0 {
		names += fmt.Sprintf(" and %d more", more)
	}
	return fmt.Sprintf("%s %s: %s", plural(len(w.VMs), "VM", "VMs"), names, w.Reason)
}

// Counts returns how many virtual machines run again, and how many can't start now.
func (l Loss) Counts() (running, waiting int) {
	for _, vms := range l.Running {
		running += len(vms)
	}
	for _, w := range l.Waits {
		waiting += len(w.VMs)
	}
	return running, waiting
}

// Summary returns one sentence without a full stop, such as "5 VMs of n1 run again on n2 and n3 after 9 s, 1 waits
// for capacity". It returns "" if the machine had none.
func (l Loss) Summary(machine core.NodeName) string {
	running, waiting := l.Counts()
	var parts []part
	if running > 0 {
		where := fmt.Sprintf(" again on %s after %s", enumerate(slices.Sorted(maps.Keys(l.Running))), lasted(l.Times.Ran.Sub(l.Times.Heard)))
		parts = append(parts, part{running, "runs" + where, "run" + where})
	}
	switch rest := len(l.Pending) - waiting; {
	case rest > 0 && l.Obstacle != "" && l.Down == 0:
		parts = append(parts, part{rest, "may be down", "may be down"})
	case rest > 0 && l.Obstacle != "":
		parts = append(parts, part{rest, "can't start", "can't start"})
	case rest > 0 && l.Down == 0:
		parts = append(parts, part{rest, "waits for its fence", "wait for its fence"})
	case rest > 0:
		parts = append(parts, part{rest, "is being started", "are being started"})
	}
	return sentence(machine, append(parts, waitParts(machine, l.Waits, "waits", "wait")...))
}

// part is a number of virtual machines, and what is said about one and about several.
type part struct {
	count     int
	one, many string
}

func waitParts(machine core.NodeName, waits []Wait, one, many string) (parts []part) {
	for _, kind := range []WaitsFor{ForCapacity, ForHost, ForOperator} {
		p := part{}
		for _, w := range waits {
			if w.For == kind {
				p.count += len(w.VMs)
			}
		}
		what := cmp.Or(map[WaitsFor]string{ForHost: string(machine), ForOperator: "an operator"}[kind], string(kind))
		if p.one, p.many = one+" for "+what, many+" for "+what; p.count > 0 {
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
			subject += fmt.Sprintf(" %s of %s", plural(p.count, "VM", "VMs"), machine)
		}
		texts = append(texts, subject+" "+plural(p.count, p.one, p.many))
	}
	return strings.Join(texts, ", ")
}

// Reason returns the text of an event. It has a second sentence if something is left, see
// core.Event.LeavesGuestsDown.
func (l Loss) Reason(machine core.NodeName) string {
	text := cmp.Or(l.Summary(machine), fmt.Sprintf("%s stays disabled in OpenNebula", machine))
	switch {
	case l.Obstacle != "":
		text += ". " + l.Obstacle
		if l.Advice != "" {
			text += ". " + l.Advice
		}
	case len(l.Waits) > 0:
		text += ". " + l.Waits[0].Text()
	case len(l.Pending) > 0:
		text += ". OpenNebula has not started all of them yet"
	}
	return core.Truncate(text, core.MaxText)
}

func plural(n int, one, many string) string {
	if n == 1 {
		return one
	}
	return many
}

// enumerate returns "a, b and c". Of a long list it returns only the number.
func enumerate(hosts []string) string {
	const most = 4
	switch n := len(hosts); {
	case n > most:
		return fmt.Sprintf("%d hosts", n)
	case n > 1:
		return strings.Join(hosts[:n-1], ", ") + " and " + hosts[n-1]
	}
	return strings.Join(hosts, "")
}

func lasted(d time.Duration) string {
	if d < 2*time.Minute {
		return fmt.Sprintf("%.0f s", max(d, time.Second).Seconds())
	}
	return fmt.Sprintf("%.0f min", d.Minutes())
}
