package opennebula

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// VMs counts the VMs of each front-end by their present state. Missing if keepone knows no VM.
const VMs api.Field[[]VMCounts] = "vms"

// VMCounts counts the VMs of one front-end that are meant to run.
type VMCounts struct {
	Service   string `json:"service"`
	Running   int    `json:"running"`
	Down      int    `json:"down"`      // including those that keepone is restarting
	MayBeDown int    `json:"mayBeDown"` // their host is silent
	ShutDown  int    `json:"shutDown"`  // by keepone, because of an outage
	NotKnown  int    `json:"notKnown"`  // such as while the front-end is down, or while they boot

	names   []string // of the first VMs that are missed
	picture *Picture
	// untracked contains the VMs of each machine that are missed, and in no row of a loss.
	untracked map[core.NodeName]*missedVMs
	// conditions contains the condition of each VM.
	conditions map[int]VMCondition
}

type missedVMs struct {
	count  int
	names  []string
	mayRun bool
}

// ConditionOf returns the condition of a VM that is counted, and otherwise VMOff.
func (c VMCounts) ConditionOf(vm int) VMCondition {
	if condition, isCounted := c.conditions[vm]; isCounted {
		return condition
	}
	return VMOff
}

func (c *VMCounts) add(vm int, condition VMCondition) {
	c.conditions[vm] = condition
	switch condition {
	case VMRunning:
		c.Running++
	case VMDown, VMRestarting:
		c.Down++
	case VMMayBeDown:
		c.MayBeDown++
	case VMShutDown:
		c.ShutDown++
	case VMNotKnown:
		c.NotKnown++
	case VMOff:
	}
}

func describeVMs(snapshot api.Snapshot, s *status.Status) {
	var all []VMCounts
	for _, service := range snapshot.State.ServiceNames() {
		if counts := countVMs(snapshot, s, service); len(counts.conditions) > 0 {
			all = append(all, counts)
		}
	}
	VMs.Set(&s.Extra, all)
}

func countVMs(snapshot api.Snapshot, s *status.Status, service core.ServiceName) VMCounts {
	census, hasCensus := Censuses.Get(&snapshot.State, string(service))
	if _, isSetUp := Setups.Get(&snapshot.State, string(service)); !hasCensus && !isSetUp {
		return VMCounts{}
	}
	p := NewPicture(snapshot, s, service)
	counts := VMCounts{Service: string(service), picture: p, untracked: map[core.NodeName]*missedVMs{}, conditions: map[int]VMCondition{}}
	for vm, now := range p.tracked {
		counts.add(vm, now.Condition)
	}
	for _, lost := range LostHosts.Of(s.Extra) {
		if lost.Service == counts.Service && lost.IsUnfinished() && lost.Down > 0 {
			counts.names = append(counts.names, lost.DownNames()...)
		}
	}
	counts.names = append(counts.names, namesOfCrashes(CrashedOf(&snapshot.State, service).Down)...)
	for _, host := range census.Value {
		counts.addListed(host, host.Running, VMRunning)
		counts.addListed(host, host.Unsure, VMNotKnown)
	}
	return counts
}

// addListed adds some VMs of the census, except those that keepone is to start.
func (c *VMCounts) addListed(host CensusHost, vms []int, listed VMCondition) {
	for _, vm := range vms {
		if _, isTracked := c.picture.tracked[vm]; isTracked {
			continue
		}
		now := c.picture.Of(Sighting{ID: vm, Host: host.Name, Listed: listed})
		c.add(vm, now.Condition)
		if !now.Condition.IsMissed() {
			continue
		}
		machine := c.picture.MachineOf(now.Host)
		if c.untracked[machine] == nil {
			c.untracked[machine] = &missedVMs{mayRun: now.Condition == VMMayBeDown}
		}
		missed := c.untracked[machine]
		missed.count++
		if name, isNamed := host.Names[vm]; isNamed {
			missed.names = AddName(missed.names, terminal.Printable(name))
			c.names = AddName(c.names, terminal.Printable(name))
		}
	}
}

// SumOfVMs returns the counts of all front-ends together.
func SumOfVMs(s status.Status) VMCounts {
	var sum VMCounts
	for _, c := range VMs.Of(s.Extra) {
		sum.Running += c.Running
		sum.Down += c.Down
		sum.MayBeDown += c.MayBeDown
		sum.ShutDown += c.ShutDown
		sum.NotKnown += c.NotKnown
		sum.names = append(sum.names, c.names...)
	}
	return sum
}

// MissedText returns a headline such as "2 VMs may be down: ldap, wiki", or "" if no VM is missed.
func (c VMCounts) MissedText() string {
	switch {
	case c.Down > 0 && c.MayBeDown > 0:
		text := fmt.Sprintf("%s, and %d more may be", DownText(c.Down, nil, false), c.MayBeDown)
		if len(c.names) > 0 {
			text += ": " + listNames(c.names[:min(len(c.names), maxNames)], c.Down+c.MayBeDown)
		}
		return text
	case c.Down+c.MayBeDown > 0:
		return DownText(c.Down+c.MayBeDown, c.names, c.Down == 0)
	}
	return ""
}

// headlineOfVMs implements status.Feature.
func headlineOfVMs(s status.Status) status.Headline {
	vms := SumOfVMs(s)
	if text := vms.MissedText(); text != "" {
		return status.Headline{Topic: status.TopicDown, Text: text}
	}
	if vms.Running == 0 {
		return status.Headline{}
	}
	text := phrase.CountWith(vms.Running, "VM runs", "VMs run") + protectedClause(s, vms.Running)
	if vms.NotKnown > 0 {
		text += fmt.Sprintf(". The state of %d more is not known", vms.NotKnown)
	}
	return status.Headline{Topic: status.TopicRunning, Text: text}
}

// protectedClause returns a clause such as ", 23 are protected", or "" if there is no current verdict.
func protectedClause(s status.Status, running int) string {
	counts, isKnown := SumOfProtection(s)
	protected := min(counts.Protected, running)
	switch {
	case !isKnown:
		return ""
	case protected == running && running == 1:
		return ", and is protected"
	case protected == running:
		return ", all are protected"
	case protected == 0 && counts.BMCOnly+counts.StorageOnly > 0:
		return ", none is fully protected"
	case protected == 0 && counts.Unknown > 0:
		return ""
	case protected == 0:
		return ", none is protected"
	}
	return ", " + phrase.CountWith(protected, "is", "are") + " protected"
}

// printMissedVMs writes the VMs that no card names, because keepone still waits for their host.
func printMissedVMs(p *terminal.Printer, s status.Status) {
	for _, counts := range VMs.Of(s.Extra) {
		for _, machine := range slices.Sorted(maps.Keys(counts.untracked)) {
			if _, hasCard := s.Card(status.CardID(status.KindVMs, machine)); !hasCard {
				missed := counts.untracked[machine]
				p.Wrap("", "  ", fmt.Sprintf("On %s, %s.", machine, DownText(missed.count, missed.names, missed.mayRun)), 0)
			}
		}
	}
}

const (
	// censusLag is how long the census may list a VM on a host that it has left.
	censusLag = 30 * time.Second
	// hookTime is how long OpenNebula's own hook may need to restart VMs.
	hookTime = 10 * time.Minute
)

// untrackedProblems adds the VMs of a lost host that no restart has taken up, as while the front-end is down.
func untrackedProblems(snapshot api.Snapshot, s status.Status, list *status.Problems) {
	for _, counts := range VMs.Of(s.Extra) {
		p := counts.picture
		for _, machine := range slices.Sorted(maps.Keys(counts.untracked)) {
			missed := counts.untracked[machine]
			lasts := p.now.Sub(p.lastDown(machine))
			if missed.mayRun {
				lasts = max(snapshot.Facts.View.Nodes[machine].Silent, snapshot.Facts.View.Hosts[machine].Silent) - p.state.GuestsAfter(p.service)
			}
			isEarly := missed.mayRun && lasts < censusLag // the card of the host says why keepone waits
			if !isEarly && len(p.lossOf(machine).DownVMs()) == 0 {
				list.Add(p.untrackedFinding(machine, *missed, lasts))
			}
		}
	}
}

// untrackedFinding returns the finding for VMs that could have been taken up some time ago.
func (p *Picture) untrackedFinding(machine core.NodeName, missed missedVMs, lasts time.Duration) status.Finding {
	f := status.Finding{
		Kind: status.KindVMs, Subject: status.AboutHost(machine), Variant: "down", Pressing: true, FollowsLoss: true,
		Title: status.Complete("%s", DownText(missed.count, missed.names, missed.mayRun)),
	}
	them := itOrThem(missed.count)
	_, restarts := Restarts(p.state, p.service)
	isDue := restarts && !p.state.Services[p.service].Stopped && (missed.mayRun || p.isUnhandled(machine))
	switch {
	case p.state.Maintenance.On && restarts:
		f.Cause = "keepone restarts no VM in maintenance mode"
		f.Steps = []string{"when your work allows it: `keepone maintenance off`"}
	case isDue && p.isBlind && !p.state.Services[p.service].TurnedBack.Pending():
		f.Wait, f.Steps = true, []string{"wait: keepone restarts " + them + " when the front-end runs"}
	case lasts < censusLag || (isDue && !p.isBlind):
		f.Wait, f.Steps = true, []string{"wait: keepone is checking " + them}
	case !restarts && lasts < hookTime:
		f.Wait, f.Steps = true, []string{"wait: keepone leaves " + them + " to OpenNebula's host hook"}
	default:
		f.Steps = []string{fmt.Sprintf("when the front-end runs, `keepone opennebula reconcile %s` shows what to do", p.service)}
	}
	f.Mutable = !f.Wait
	return f
}

var vmsByCondition = status.Metric{
	Name: "vms", Labels: []string{"service", "condition"},
	Help: "VMs that are meant to run, by their present state: running, down, may-be-down, shut-down or not-known. Missing if keepone knows no VM.",
	Collect: func(_ api.Snapshot, s status.Status, gauge status.Gauge) {
		for _, c := range VMs.Of(s.Extra) {
			gauge(float64(c.Running), c.Service, string(VMRunning))
			gauge(float64(c.Down), c.Service, string(VMDown))
			gauge(float64(c.MayBeDown), c.Service, string(VMMayBeDown))
			gauge(float64(c.ShutDown), c.Service, string(VMShutDown))
			gauge(float64(c.NotKnown), c.Service, string(VMNotKnown))
		}
	},
}
