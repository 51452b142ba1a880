package restart

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/cloud"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/protection"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// maxReason limits a message of another program in a reason.
const maxReason = 160

// inventory is what one pass knows about OpenNebula and its hosts.
type inventory struct {
	cloud.Inventory
	missingLinks protection.MissingLinks
	writes       opennebula.Writes
	now          time.Time // by the clock of this node, which is also OpenNebula's
	at           core.Time // the same moment
	started      time.Time // of the front-end. Operations that began before have lost their driver
	history      []core.Event
	hosts        []*host
	rules        map[int]oned.Rules
	asked        bool // the hosts have been queried for their running VMs
	// isPartial means that VMs contains only those that concern the losses.
	isPartial   bool
	isReused    map[int]bool // VMs whose details are those of an earlier pass
	readingTook time.Duration

	turned      time.Time // when the front-end's volume was last rolled back, restored or claimed; zero: never
	unconfirmed opennebula.Unconfirmed
	stopped     stoppedSet
	crashes     crashSet
	restarts    restartCounts
	restarted   []int // VMs that run again since this pass
	// order is the start order before this pass, and nextOrder after it. Both are nil if the level does not allow it.
	order, nextOrder startOrder
	// driversAreBusy means that an operation may be waiting for a free thread of its driver.
	driversAreBusy bool
	// hostIsReturning means that a host will take VMs in a few seconds.
	hostIsReturning bool
}

// host is a host of OpenNebula.
type host struct {
	oned.Offer
	machine hoststate.Machine // has no name if keepone receives no heartbeats from the host
	// sharesNameOf is the machine whose name fits this host and another one. Neither host counts as that machine.
	sharesNameOf core.NodeName
	removed      bool // OpenNebula has no host with this ID any more
	response
	noLogin bool // the front-end can't reach its libvirt over SSH, so OpenNebula's drivers would fail there
	quiet   quietPeriod
	// loginsEndedAt is when keepone last closed the front-end's connections to it.
	loginsEndedAt time.Time
}

// isUp reports whether the host runs. Only OpenNebula knows that about a host without heartbeats.
func (h *host) isUp() bool {
	if h.machine.Name != "" {
		return h.machine.State == hoststate.Up
	}
	return h.State == oned.HostMonitored || h.State == oned.HostDisabled
}

func (h *host) isOff() bool { return h.machine.State == hoststate.Off }

// lacks reports whether the host has responded, and has no process for the VM.
func (h *host) lacks(vm int) bool { return h.domains != nil && !h.domains.Has(vm) }

// wall returns the wall clock at a cluster time. The result is too late if the whole cluster was off since.
func (s *inventory) wall(t core.Time) time.Time { return s.now.Add(-s.at.Sub(t)) }

// earliestWall is wall with the time that cluster time has skipped while the whole cluster was off. The result is too
// early if the leader's clock was behind.
func (s *inventory) earliestWall(t core.Time) time.Time {
	state := core.State{History: s.history}
	return s.now.Add(-state.AgeOf(t, s.at, s.now))
}

// host returns the host with an ID, or a placeholder if OpenNebula has none.
func (s *inventory) host(id int) *host {
	if at := slices.IndexFunc(s.hosts, func(h *host) bool { return h.ID == id }); at >= 0 {
		return s.hosts[at]
	}
	return &host{Offer: oned.Offer{Host: oned.Host{ID: id, Name: fmt.Sprintf("host %d", id)}}, removed: true}
}

// hostOf returns the host that is the machine, or nil. Hosts without libvirt are left to the host hook.
func (s *inventory) hostOf(name core.NodeName) *host {
	if at := slices.IndexFunc(s.hosts, func(h *host) bool { return h.machine.Name == name && h.HasLibvirt() }); at >= 0 {
		return s.hosts[at]
	}
	return nil
}

// read returns OpenNebula's hosts and the short form of its VMs. With losses it may leave out the VMs that they don't concern.
func (r *Restarter) read(ctx context.Context, state *core.State, machines []hoststate.Machine, losses ...*loss) (*inventory, error) {
	s := &inventory{
		now: clock.Now(ctx), at: r.Cluster.Now(), started: r.started, history: state.History,
		unconfirmed:  opennebula.UnconfirmedOf(state, r.Service),
		missingLinks: protection.MissingLinksOf(state, r.Service), writes: opennebula.WritesOf(state, r.Service),
	}
	s.restarts = r.countRestarts(state, s.at)
	if turn := state.Services[r.Service].TurnedBack; turn.Cause != "" {
		s.turned = s.wall(turn.At)
	}
	offers, err := r.Cloud.Offers(ctx)
	if err != nil {
		return nil, err
	}
	s.Inventory = cloud.Inventory{Hosts: offers, Details: map[int]oned.Details{}}
	s.hosts = matchHosts(state, s.Hosts, machines)
	if err := r.listVMs(ctx, state, s, losses); err != nil {
		return nil, err
	}
	s.readingTook = clock.Since(ctx, s.now)
	for _, h := range s.hosts {
		h.quiet = r.logins[h.ID].quietPeriodOf(h)
		h.loginsEndedAt = r.logins[h.ID].endedAt
	}
	s.stopped = r.readStopped(state, s)
	s.driversAreBusy = s.isPartial || r.countOperations(s) >= vmstate.BusyDrivers
	return s, nil
}

// matchHosts pairs each host of OpenNebula with its machine.
func matchHosts(state *core.State, offers []oned.Offer, machines []hoststate.Machine) []*host {
	names := make([]core.NodeName, len(offers))
	hostsNamed := map[core.NodeName]int{}
	for i, offer := range offers {
		names[i], _ = opennebula.MachineOf(state, offer.Name)
		hostsNamed[names[i]]++
	}
	var hosts []*host
	for i, offer := range offers {
		h := &host{Offer: offer}
		at := slices.IndexFunc(machines, func(m hoststate.Machine) bool { return m.Name == names[i] })
		switch {
		case at < 0:
		case hostsNamed[names[i]] > 1: // I3: the machine's proof does not say which of them is off
			h.sharesNameOf = names[i]
		default:
			h.machine = machines[at]
		}
		hosts = append(hosts, h)
	}
	return hosts
}

// countOperations returns how many VMs occupy a thread of a driver. It leaves out those on dead hosts, whose
// connections keepone closes, and keepone's own starts, which are queued after the operations that the loss has hit.
func (r *Restarter) countOperations(s *inventory) int {
	count := 0
	for _, vm := range s.VMs {
		record := r.vms[vm.ID]
		isOwnStart := record != nil && record.started
		if vmstate.OfListed(vm).HasDriver() && !isOwnStart && !s.host(vm.HostID).isOff() {
			count++
		}
	}
	return count
}
