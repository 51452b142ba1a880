package opennebula

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// The members of a status.Status.
const (
	// Each node or host whose virtual machines keepone restarts now, or has restarted in the last day.
	// Missing if there is none.
	LostHosts api.Field[[]LostHost] = "lostHosts"
	// Each "[[host]]" with keepone-guard. Missing if there is none.
	GuardedHosts api.Field[[]GuardedHost] = "guardedHosts"
)

// LostHost is what has become of the virtual machines of a lost node or host.
type LostHost struct {
	Service string `json:"service"` // the front-end
	Name    string `json:"name"`    // of the node or "[[host]]"
	Open    bool   `json:"open"`    // OpenNebula does not use it as a host again yet
	Text    string `json:"text"`    // the numbers below as a sentence
	Running int    `json:"running"` // VMs that run again
	Down    int    `json:"down"`    // VMs that are to run again, and do not
	DownIDs []int  `json:"downIds"` // of those VMs
	// from its last heartbeat until the last of those VMs ran. 0: none runs
	Seconds float64 `json:"seconds"`
	Waits   []Wait  `json:"waits"` // of "down", those that can't start now
	// why keepone can do nothing about the whole host, or empty
	Obstacle string `json:"obstacle"`

	loss                  Loss
	isNode                bool
	awaitsComparison      bool // after a rollback or restore. The row is not updated meanwhile
	awaitsOnlySilentHosts bool
	canPowerOn            bool
}

// GuardedHost is a KVM host that runs keepone-guard alone.
type GuardedHost struct {
	Name   string  `json:"name"`
	Heard  bool    `json:"heard"`         // the leader receives its heartbeats
	Silent float64 `json:"silentSeconds"` // since the last one
}

// SlowStart is the time from OpenNebula's first response until the status reports that VMs are still being started.
const SlowStart = time.Minute

// shownFor is how long a status has a loss that is over.
const shownFor = 24 * time.Hour

// lostHostsOf returns the losses that are not over, and those of the last day.
func lostHostsOf(snapshot api.Snapshot) []LostHost {
	var lost []LostHost
	rows := Losses.All(&snapshot.State)
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		service, machine, _ := strings.Cut(key, "/")
		l := rows[key].Value
		text := l.Summary(core.NodeName(machine))
		isOld := !l.IsUnfinished() && snapshot.Facts.Now.Sub(rows[key].At) > shownFor
		if isOld || (text == "" && l.Obstacle == "") {
			continue
		}
		one := LostHost{
			Service: service, Name: machine, Open: l.Open, Text: text, Down: len(l.DownVMs()),
			DownIDs: append([]int{}, l.DownVMs()...), Waits: append([]Wait{}, l.AllWaits()...), Obstacle: l.Obstacle, loss: l,
		}
		one.awaitsComparison = snapshot.State.Services[core.ServiceName(service)].TurnedBack.Pending()
		one.canPowerOn = snapshot.State.CanPowerOn(core.NodeName(machine))
		_, one.isNode = snapshot.State.Nodes[core.NodeName(machine)]
		one.awaitsOnlySilentHosts = awaitOnlySilentHosts(snapshot, core.ServiceName(service), one.Waits)
		one.Running, _ = l.Counts()
		if one.Running > 0 {
			one.Seconds = status.Seconds(l.Times.Ran.Sub(l.Times.Heard))
		}
		lost = append(lost, one)
	}
	return lost
}

// awaitOnlySilentHosts reports whether each of some waits is for a host that keepone still gives time before it fences it.
func awaitOnlySilentHosts(snapshot api.Snapshot, service core.ServiceName, waits []Wait) bool {
	needsMore := func(w Wait) bool {
		machine, isKnown := MachineOf(&snapshot.State, w.SilentHost)
		return !isKnown || !status.IsGivenTime(snapshot, core.Intervention{Kind: core.PowerOffForVMs, Machine: machine, Service: service})
	}
	return len(waits) > 0 && !slices.ContainsFunc(waits, needsMore)
}

func describe(snapshot api.Snapshot, s *status.Status) {
	LostHosts.Set(&s.Extra, lostHostsOf(snapshot))
	describeVMs(snapshot, s)
	describeStorageFences(snapshot, s)
	var guarded []GuardedHost
	for _, host := range snapshot.State.Spec.Hosts {
		if _, has := Guards.Get(&snapshot.State, string(host.Name)); has {
			view := snapshot.Facts.View.Hosts[host.Name]
			guarded = append(guarded, GuardedHost{Name: string(host.Name), Heard: view.Live == core.LiveOnline, Silent: status.Seconds(view.Silent)})
		}
	}
	GuardedHosts.Set(&s.Extra, guarded)
}

func lossProblems(snapshot api.Snapshot, s status.Status, list *status.Problems) {
	named := map[string]bool{}
	for _, h := range LostHosts.Of(s.Extra) {
		if h.loss.IsUnfinished() {
			named[h.Name] = h.Open && h.explainsAbsence()
			h.addProblems(snapshot.Facts.Now, list)
		}
	}
	untrackedProblems(snapshot, s, list)
	storageFenceProblems(snapshot, s, list)
	leftRunningProblems(snapshot, list)
	unconfirmedProblems(snapshot, list)
	rollbackProblems(snapshot, list)
	for _, h := range GuardedHosts.Of(s.Extra) {
		host := s.Hosts[slices.IndexFunc(s.Hosts, func(host status.Host) bool { return host.Name == h.Name })]
		_, awaitsPowerOn := snapshot.State.PendingPowerOn(core.NodeName(h.Name)) // that has a finding of its own
		isExplained := (named[h.Name] && host.Spared == nil) || awaitsPowerOn
		if !isExplained && snapshot.Facts.View.Hosts[core.NodeName(h.Name)].Live == core.LiveDown {
			list.AddAs(status.RankAtRisk, h.lostProblem(host).WithVerdict(snapshot, host.Spared))
		}
	}
}

// lostProblem returns the finding for a host that sends no heartbeats. It stays after all its VMs have moved.
func (h GuardedHost) lostProblem(host status.Host) status.Finding {
	f := status.Finding{Kind: status.KindLost, Subject: status.AboutHost(h.Name), Mutable: true}
	if host.State == status.HostFenced || host.State == status.HostOff {
		f.Title = status.It("is powered off, and takes no VMs")
		f.Steps = []string{status.WithPowerOn("when it is ready for use, power it on", h.Name, host.CanPowerOn)}
		return f
	}
	f.Title = status.Its("guard has sent no heartbeat to the leader").For(h.Silent)
	f.Steps = []string{
		fmt.Sprintf("if it runs, check its network, and run `keepone host add root@%s` again", h.Name),
		status.WithPowerOn("If it is off, power it on", h.Name, host.CanPowerOn),
	}
	return f
}

func printLosses(p *terminal.Printer, s status.Status) {
	lines := terminal.Printer{Style: p.Style}
	if guarded := GuardedHosts.Of(s.Extra); len(guarded) > 0 {
		heard := len(slices.DeleteFunc(slices.Clone(guarded), func(h GuardedHost) bool { return !h.Heard }))
		lines.Line("Hosts with keepone-guard: %d of %d send heartbeats.", heard, len(guarded))
	}
	printMissedVMs(&lines, s)
	printRestarts(&lines, s)
	printStorageFences(&lines, s)
	p.Paragraph(&lines)
}

var vmsDown = status.Metric{
	Name: "guests_down", Help: "Virtual machines of a lost node or host that do not run again yet. Missing once the host is in use and none of them is down.", Labels: []string{"service", "host"},
	Collect: func(_ api.Snapshot, s status.Status, gauge status.Gauge) {
		for _, h := range LostHosts.Of(s.Extra) {
			if h.loss.IsUnfinished() {
				gauge(float64(h.Down), h.Service, h.Name)
			}
		}
	},
}
