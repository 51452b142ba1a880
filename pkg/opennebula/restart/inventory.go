package restart

import (
	"context"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/cloud"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/protection"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
	"github.com/keepone-ha/keepone/pkg/opennebula/trial"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// cloudReader builds the inventory of a pass from OpenNebula and State.
type cloudReader struct {
	*run
	connections *connections

	selection selection
	copies    knownCopies
	rules     placementRules

	trials    trial.ByVM
	trialsRow string // from which trials was decoded
}

// readTrials decodes the results only when they have changed, because passes follow each other quickly.
func (r *cloudReader) readTrials(state *core.State) trial.ByVM {
	if row := state.Rows(trial.Table.Name)[string(r.Service)].Value; row != r.trialsRow {
		r.trials = trial.Of(state, r.Service).ByVM()
		r.trialsRow = row
	}
	return r.trials
}

// read returns OpenNebula's hosts and the short form of its VMs. With losses it may leave out the VMs that they don't concern.
func (r *cloudReader) read(ctx context.Context, state *core.State, machines []hoststate.Machine, losses ...*loss) (*decide.Inventory, error) {
	s := &decide.Inventory{
		Now: clock.Now(ctx), At: r.Cluster.Now(), Started: r.started, History: state.History,
		Unconfirmed:  opennebula.UnconfirmedOf(state, r.Service),
		MissingLinks: protection.MissingLinksOf(state, r.Service), Writes: opennebula.WritesOf(state, r.Service),
	}
	s.Trials = r.readTrials(state)
	log := opennebula.RestartLogOf(state, r.Service)
	s.Restarts = log.Counts(s.Instant())
	s.NewestRestarts = log.Newest()
	s.Suspects = opennebula.SuspectsOf(state, r.Service, s.Instant())
	s.LacksVoter = lacksVoter(state)
	s.Requirements = decide.RequirementResults{}
	if spec := state.Spec.Service(r.Service); spec != nil {
		s.StartsPerHost = spec.Guests.StartsPerHost
	}
	if turn := state.Services[r.Service].TurnedBack; turn.Cause != "" {
		s.Turned = s.Wall(turn.At)
	}
	offers, err := r.Cloud.Offers(ctx)
	if err != nil {
		return nil, err
	}
	s.Inventory = cloud.Inventory{Details: map[int]oned.Details{}}
	s.Hosts = matchHosts(state, offers, machines)
	r.selection.isPartial = false
	r.selection.isReused = nil
	if err := r.listVMs(ctx, state, s, losses); err != nil {
		return nil, err
	}
	r.selection.took = clock.Since(ctx, s.Now)
	for _, h := range s.Hosts {
		h.Quiet = r.connections.logins[h.ID].quietPeriodOf(h)
		h.LoginsEndedAt = r.connections.logins[h.ID].endedAt
	}
	s.Stopped = r.readStopped(state, s)
	s.DriversAreBusy = r.selection.isPartial || r.countOperations(s) >= vmstate.BusyDrivers
	return s, nil
}

// matchHosts pairs each host of OpenNebula with its machine.
func matchHosts(state *core.State, offers []oned.Offer, machines []hoststate.Machine) []*decide.Host {
	names := make([]core.NodeName, len(offers))
	hostsNamed := map[core.NodeName]int{}
	for i, offer := range offers {
		names[i], _ = opennebula.MachineOf(state, offer.Name)
		hostsNamed[names[i]]++
	}
	var hosts []*decide.Host
	for i, offer := range offers {
		h := &decide.Host{Offer: offer}
		at := slices.IndexFunc(machines, func(m hoststate.Machine) bool { return m.Name == names[i] })
		switch {
		case at < 0:
		case hostsNamed[names[i]] > 1: // I3: the machine's proof does not say which of them is off
			h.SharesNameOf = names[i]
		default:
			h.Machine = machines[at]
		}
		hosts = append(hosts, h)
	}
	return hosts
}

// countOperations returns how many VMs occupy a thread of a driver. It leaves out those on dead hosts, whose
// connections keepone closes, and keepone's own starts, which are queued after the operations that the loss has hit.
func (r *cloudReader) countOperations(s *decide.Inventory) int {
	count := 0
	for _, vm := range s.VMs {
		record := r.vms[vm.ID]
		isOwnStart := record != nil && record.Started
		if vmstate.OfListed(vm).HasDriver() && !isOwnStart && !s.Host(vm.HostID).IsOff() {
			count++
		}
	}
	return count
}
