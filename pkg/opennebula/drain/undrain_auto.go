package drain

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// This file enables the hosts whose undrain has not reached OpenNebula, for example because the front-end was stopped.

const (
	// returnEvery is longer than a drain needs to continue with the next holder of the front-end.
	returnEvery = 5 * time.Second
	// abandonedAfter is how long a host stays disabled after a migration of its VMs that has not led to a drain. An operator
	// may be removing an obstacle meanwhile.
	abandonedAfter = 10 * time.Minute
	// readHostsTimeout limits the reading of OpenNebula's hosts.
	readHostsTimeout = 20 * time.Second
)

// KeepHostsEnabled enables each host that has the mark of a drain, and whose node is in use. It reads OpenNebula only after
// a change.
func (s *Server) KeepHostsEnabled(ctx context.Context) {
	seen, done := map[core.ServiceName]string{}, map[core.ServiceName]string{}
	for clock.Pause(ctx, returnEvery) == nil {
		state := s.Cluster.State()
		for _, service := range state.ServiceNames() {
			nodes := s.nodesInUse(ctx, &state, service)
			situation := fmt.Sprint(state.Services[service].Epoch, nodes)
			if seen[service] != situation {
				seen[service] = situation
				delete(done, service)
				continue
			}
			if len(nodes) == 0 || done[service] == situation {
				continue
			}
			if err := s.enableMarkedHosts(ctx, service); err != nil {
				s.Log.Debug("enable the hosts that a drain has disabled", "service", string(service), "err", err)
				continue
			}
			done[service] = situation
		}
	}
}

// nodesInUse returns the nodes whose hosts nothing keeps disabled on purpose. It returns none unless this node may change
// the front-end now.
func (s *Server) nodesInUse(ctx context.Context, state *core.State, service core.ServiceName) []core.NodeName {
	if s.RunningFrontEnds()[service] != s.Node || s.whyHandsOff(state, service) != "" {
		return nil
	}
	return slices.DeleteFunc(state.NodeNames(), func(name core.NodeName) bool {
		node := state.Nodes[name]
		loss, _ := opennebula.Losses.Get(state, opennebula.LossKey(service, name))
		isLost := node.State != core.NodeOnline || loss.Value.Open
		return node.Standby || isLost || s.isBeingEvacuated(ctx, state, evacuationKey{service, name})
	})
}

// isBeingEvacuated reports whether VMs were recently migrated from a node, and no undrain has followed. That migration
// precedes the drain.
func (s *Server) isBeingEvacuated(ctx context.Context, state *core.State, key evacuationKey) bool {
	idle := s.evacuations.idleFor(key, clock.Now(ctx))
	isLaterUndrain := func(r core.Request) bool {
		return r.Kind == core.RequestUndrain && r.Node == key.node && s.Cluster.Now().Sub(r.At) < idle
	}
	return idle < abandonedAfter && !slices.ContainsFunc(state.Requests, isLaterUndrain)
}

func (s *Server) enableMarkedHosts(ctx context.Context, service core.ServiceName) error {
	client, err := s.Client(service)
	if err != nil {
		return err
	}
	reading, cancel := clock.WithTimeout(ctx, readHostsTimeout)
	defer cancel()
	marked, err := client.DrainedHosts(reading)
	if err != nil || len(marked) == 0 {
		return err
	}
	hosts, err := client.Hosts(reading)
	for _, host := range hosts {
		state := s.Cluster.State() // the previous host may have taken minutes
		node, _ := opennebula.MachineOf(&state, host.Name)
		if !marked[host.ID] || !slices.Contains(s.nodesInUse(ctx, &state, service), node) {
			continue
		}
		s.Log.Info("enabling a host that a drain has left disabled", "service", string(service), "host", host.Name)
		_, failure := s.enableHostHere(ctx, "", vmOrder{Service: service, Node: node}, func(string) {})
		err = errors.Join(err, failure)
	}
	return err
}

// whyHandsOff returns why keepone leaves the hosts and VMs of a front-end as they are now, or "".
func (s *Server) whyHandsOff(state *core.State, service core.ServiceName) string {
	switch {
	case state.Maintenance.On:
		return "maintenance mode is on"
	case s.IsPlanActive(state):
		return "a roll or a shutdown is in progress"
	case state.Services[service].TurnedBack.Pending():
		return "keepone has not compared the older database with the hosts yet"
	}
	return ""
}
