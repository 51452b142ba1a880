package requests

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/core"
)

const (
	// leaderTimeout is how long a daemon that has just started may need to learn its leader. Raft takes some
	// seconds to contact a member that was offline.
	leaderTimeout = 5 * time.Second
	// stateTimeout is the time that a node which has just booted needs to read its log. Other members
	// are milliseconds behind.
	stateTimeout = 3 * time.Second
)

// snapshot returns State and what the leader sees, without secrets.
func (s *Server) snapshot(ctx context.Context, _ Caller, _ json.RawMessage, _ func(any) error) (any, error) {
	s.awaitLeader(ctx)
	facts := s.Facts(ctx)
	state := s.AwaitState(ctx, facts.StateTime)
	s.AddLocal(ctx, &facts, state.Spec)
	return api.Snapshot{State: s.Public(state), Facts: facts}, nil
}

// awaitLeader waits until a leader is known, until leaderTimeout after the start of this daemon.
func (s *Server) awaitLeader(ctx context.Context) {
	for s.Cluster.Leader() == "" && clock.Since(ctx, s.Started) < leaderTimeout {
		if clock.Pause(ctx, 50*time.Millisecond) != nil {
			return
		}
	}
}

// AwaitState returns State once it is as new as the facts. A node that has just booted reaches the leader before it
// has the leader's State. After stateTimeout it returns the current State anyway.
func (s *Server) AwaitState(ctx context.Context, facts core.Time) core.State {
	ctx, cancel := clock.WithTimeout(ctx, stateTimeout)
	defer cancel()
	for {
		state, changed := s.Cluster.Watch()
		if state.Spec.Cluster != "" && state.Now >= facts {
			return state
		}
		if _, err := clock.Wait(ctx, clock.Ever, changed); err != nil {
			return state
		}
	}
}

// Public returns a copy of State that all callers with read access may see.
func (s *Server) Public(state core.State) core.State {
	state = WithoutSecrets(state) // it copies the tables
	for _, hide := range s.HideInRows {
		hide(&state)
	}
	return state
}

// WithoutSecrets returns a copy of State without secret rows, and without the secrets of the cluster document.
func WithoutSecrets(state core.State) core.State {
	state = state.WithoutSecretRows()
	state.Document.Text = ""
	state.Tokens = nil
	state.Spec.HeartbeatURL = ""
	if state.Spec.Power != nil {
		power := *state.Spec.Power
		power.UPSes, state.Spec.Power = slices.Clone(power.UPSes), &power
		for i := range power.UPSes {
			power.UPSes[i].Password = ""
		}
	}
	state.Spec.Notify = slices.Clone(state.Spec.Notify)
	for i := range state.Spec.Notify {
		state.Spec.Notify[i].URL = ""
	}
	state.Spec.Nodes = slices.Clone(state.Spec.Nodes)
	for i, n := range state.Spec.Nodes {
		if n.BMC != nil {
			state.Spec.Nodes[i].BMC = n.BMC.WithoutSecrets()
		}
	}
	state.Spec.Hosts = slices.Clone(state.Spec.Hosts)
	for i, host := range state.Spec.Hosts {
		state.Spec.Hosts[i].BMC = host.BMC.WithoutSecrets()
	}
	state.Spec.Services = slices.Clone(state.Spec.Services)
	for i, service := range state.Spec.Services {
		probes := slices.Clone(service.Probes)
		for j := range probes {
			probes[j].Password = ""
			probes[j].Command = shell.HideArguments(probes[j].Command)
		}
		state.Spec.Services[i].Probes = probes
		state.Spec.Services[i].Backup.Place.To = service.Backup.Place.String()
		state.Spec.Services[i].Backup.Place.Environment = ""
	}
	hideInHistory(&state)
	return state
}

// hideInHistory removes the passwords from addresses that older versions have recorded.
func hideInHistory(state *core.State) {
	cloned := false
	for i, event := range state.History {
		hidden := core.HidePasswords(event.Reason)
		if hidden == event.Reason {
			continue
		}
		if !cloned {
			state.History, cloned = slices.Clone(state.History), true
		}
		state.History[i].Reason = hidden
	}
}

// SettleTimeout is the time for an election, and for the first reports to a new leader.
const SettleTimeout = 5 * time.Second

// SettledFacts returns the facts of a leader that has received heartbeats from every live node. A new leader may
// mistake healthy nodes for dead ones.
func (s *Server) SettledFacts(ctx context.Context) api.Facts {
	for began := clock.Now(ctx); ; {
		seen := s.Facts(ctx)
		if seen.View.Settled || clock.Since(ctx, began) >= SettleTimeout || clock.Pause(ctx, 50*time.Millisecond) != nil {
			return seen
		}
	}
}

// forecastTimeout is the time that Pacemaker's scheduler needs for the loss of each of 15 nodes, on a busy node.
const forecastTimeout = 20 * time.Second

// WithForecast returns the facts, or newer ones if Pacemaker's scheduler has not finished its forecast yet.
func (s *Server) WithForecast(ctx context.Context, seen api.Facts) api.Facts {
	const interval = 200 * time.Millisecond
	for began := clock.Now(ctx); seen.AwaitsForecast() && clock.Since(ctx, began) < forecastTimeout; {
		if clock.Pause(ctx, interval) != nil {
			break
		}
		seen = s.Facts(ctx)
	}
	return seen
}
