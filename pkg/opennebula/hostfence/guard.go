package hostfence

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
)

// This file is about KVM hosts that run keepone-guard alone.

// workHostView is the work by which any node reports the heartbeats that it receives from one host.
const workHostView = "host-view"

const (
	// firstHeartbeatTimeout is how long a new guard has to reach every node that is online.
	firstHeartbeatTimeout = 10 * time.Second
	// viewTimeout limits the query to the other nodes.
	viewTimeout = 2 * time.Second
)

// hostGuard carries out a step of `keepone host add` or `keepone host remove`.
func (s *Server) hostGuard(ctx context.Context, _ requests.Caller, ask opennebula.HostGuardRequest, _ func(any) error) (opennebula.HostGuard, error) {
	state := s.Cluster.State()
	name, err := hostNamed(state.Spec, ask.Names)
	if err != nil {
		return opennebula.HostGuard{}, err
	}
	answer := opennebula.HostGuard{Name: name}
	switch ask.Action {
	case opennebula.GuardConf:
		answer.Conf, err = s.guardConf(state, name)
	case opennebula.GuardAdd:
		err = s.addGuard(ctx, name)
	case opennebula.GuardRemove:
		err = s.removeGuard(ctx, name)
	default:
		err = rpc.Refuse("unknown step %q", ask.Action)
	}
	return answer, err
}

// removeGuard stops expecting the heartbeats of a host, and then revokes its key. In the other order the host would count
// as silent. keyIsValid is true if the cluster's level is too low for a revocation.
func (s *Server) removeGuard(ctx context.Context, host core.NodeName) error {
	err := s.CommitChange(ctx, func(s *core.State) (core.Command, error) {
		if _, has := opennebula.Guards.Get(s, string(host)); !has {
			return nil, nil
		}
		return opennebula.Guards.Remove(s, string(host)), nil
	})
	if err != nil {
		return err
	}
	err = s.CommitChange(ctx, func(s *core.State) (core.Command, error) { return s.RevokeHostKey(host), nil })
	if err != nil {
		return fmt.Errorf("revoke the key of %s: %w", host, err)
	}
	return nil
}

// hostNamed returns the first [[host]] that has one of the names.
func hostNamed(spec core.Spec, names []string) (core.NodeName, error) {
	for _, name := range names {
		machine, known := spec.MachineOf(name)
		switch {
		case spec.Host(core.NodeName(name)) != nil:
			return core.NodeName(name), nil
		case known && spec.Host(machine) != nil:
			return machine, nil
		case known:
			return "", rpc.Refuse("%s is a node of the cluster, so it has a guard already", machine)
		}
	}
	if len(names) == 0 {
		return "", rpc.Refuse("the request names no host")
	}
	last := core.Truncate(names[len(names)-1], access.MaxHostName)
	return "", rpc.Refuse("the cluster document has no [[host]] with the name %s. Add these lines to the output of `keepone config show --document`, load it with `keepone config apply`, then repeat the command:\n\n"+
		"[[host]]\nname = %q\nhost_name = %q    # as in `onehost list`\n[host.bmc]\naddress = \"…\"\nuser = \"…\"\npassword = \"…\"",
		core.Truncate(strings.Join(slices.Compact(names), " or "), access.MaxHostName), core.NodeFromHostName(last), last)
}

// guardConf returns the configuration with which the guard of a host sends heartbeats to every node. It sends from
// any address of the host.
func (s *Server) guardConf(state core.State, host core.NodeName) (string, error) {
	key, err := s.Guards.KeyOf(host)
	if err != nil {
		return "", err
	}
	timing := state.Spec.Timing.OfHosts()
	conf := guard.Conf{Cluster: state.Cluster, Node: host, Heartbeat: timing.Heartbeat, Lease: timing.Lease}
	if state.Level >= core.LevelSafeDefaults { // a node of an older version would install a guard that refuses the key
		conf.GuestsAfter = storageFenceAfter(&state)
	}
	for _, node := range state.Spec.Nodes {
		peer := guard.Peer{Node: node.Name, Key: guard.Key(key)}
		for i, link := range node.Links {
			peer.Links = append(peer.Links, netip.AddrPortFrom(link, s.Guards.Port))
			if i < len(conf.Links) {
				continue
			}
			own := netip.IPv4Unspecified()
			if link.Is6() {
				own = netip.IPv6Unspecified()
			}
			conf.Links = append(conf.Links, netip.AddrPortFrom(own, 0))
		}
		conf.Peers = append(conf.Peers, peer)
	}
	return string(conf.Marshal()), nil
}

// addGuard records that a host has a guard, once every online node receives its heartbeats.
func (s *Server) addGuard(ctx context.Context, host core.NodeName) error {
	for began := clock.Now(ctx); ; {
		views := s.hostViews(ctx, host)
		var deaf []string
		var boot core.BootID
		for node, view := range views {
			if view.Live != core.LiveOnline {
				deaf = append(deaf, string(node))
			} else {
				boot = view.BootID
			}
		}
		slices.Sort(deaf)
		switch {
		case len(deaf) == 0 && boot != "":
			return s.CommitChange(ctx, func(s *core.State) (core.Command, error) {
				if _, has := opennebula.Guards.Get(s, string(host)); has { // a Restarter notes a new boot
					return nil, nil
				}
				return opennebula.Guards.Put(s, string(host), opennebula.Guard{Boot: boot})
			})
		case clock.Since(ctx, began) >= firstHeartbeatTimeout || clock.Pause(ctx, hostFenceAgain/2) != nil:
			return fmt.Errorf("the heartbeats of %s do not reach %s. The host needs a route to a link of each node, and UDP port %d must be open there",
				host, strings.Join(deaf, ", "), s.Guards.Port)
		}
	}
}

func (s *Server) hostViewHere(_ context.Context, _ string, host core.NodeName, _ func(string)) (core.HostView, error) {
	return s.OwnView(s.Cluster.State()).Hosts[host], nil
}

// hostViews returns each responding node's view of a host's heartbeats.
func (s *Server) hostViews(ctx context.Context, host core.NodeName) map[core.NodeName]core.HostView {
	ctx, cancel := clock.WithTimeout(ctx, viewTimeout)
	defer cancel()
	state := s.Cluster.State()
	views := map[core.NodeName]core.HostView{s.Node: s.OwnView(state).Hosts[host]}
	var mu sync.Mutex
	var asked clock.Group
	for _, name := range state.NodeNames() {
		if name == s.Node || state.Nodes[name].State != core.NodeOnline {
			continue
		}
		asked.Go(ctx, func(ctx context.Context) {
			if view, err := requests.Ask[core.HostView](ctx, s.Server, requests.Caller{Name: "keepone"}, name, workHostView, host, func(string) {}); err == nil {
				mu.Lock()
				defer mu.Unlock()
				views[name] = view
			}
		})
	}
	asked.Wait()
	return views
}

// checkGuardedLost returns an error if a host with a guard may be well. OpenNebula's monitoring does not count for it.
// A device that reports off may be the wrong one, so the other nodes and the login count against it too (I3).
func (s *Server) checkGuardedLost(ctx context.Context, service core.ServiceName, host core.HostSpec) error {
	login := s.loginFor(ctx, service, host.Name)
	off, err := s.IsOff(ctx, host.Name)
	if err == nil && off {
		return s.checkReportedOff(ctx, host, login)
	}
	state := s.Cluster.State()
	after := state.GuestsAfter(service)
	views := s.hostViews(ctx, host.Name)
	for _, node := range state.NodeNames() {
		view, answered := views[node]
		// A node that has never received a heartbeat from the host may have been listening for only a short time.
		hasListened := answered && (view.BootID != "" || node == s.Node)
		switch {
		case view.Live == core.LiveOnline:
			return rpc.Refuse("%s is not fenced, because it runs: %s receives its heartbeats", host.Name, node)
		case hasListened && view.Silent+viewTimeout < after:
			return rpc.Refuse("%s is not fenced, because %s has missed its heartbeats for only %s", host.Name, node, view.Silent.Round(time.Second))
		}
	}
	advice := fmt.Sprintf("Only its guard is silent: run `keepone host add root@%s` again", host.Name)
	if err := s.checkLoginFails(ctx, service, host.Name, login, advice); err != nil {
		return err
	}
	return s.checkGate(ctx, service, host.Name)
}

// checkReportedOff returns an error if a host runs although its device reports off. Otherwise the fence reads the
// device again, and only commits the proof.
func (s *Server) checkReportedOff(ctx context.Context, host core.HostSpec, login *loginAttempt) error {
	const wrongDevice = "%s is not fenced, because it runs: %s. Its BMC or fence device reports off, so that device belongs to another machine. Correct it in the cluster document"
	hearer := s.hearerOf(ctx, host.Name)
	if hearer != "" { // that node may only have received one heartbeat more than this one
		if err := clock.Pause(ctx, s.Cluster.State().Spec.Timing.OfHosts().Suspect); err != nil {
			return err
		}
		hearer = s.hearerOf(ctx, host.Name)
	}
	if hearer != "" {
		return rpc.Refuse(wrongDevice, host.Name, string(hearer)+" receives its heartbeats")
	}
	wait := offLoginTimeout
	if host.BMC.GUID != "" && len(host.BMC.Devices) == 0 { // the BMC has proven whose it is, as that of a node does
		wait = 0
	}
	if login.succeedsWithin(ctx, wait) {
		return rpc.Refuse(wrongDevice, host.Name, "the front-end can log in there")
	}
	return nil
}

// hearerOf returns a node that receives the heartbeats of a host, or "".
func (s *Server) hearerOf(ctx context.Context, host core.NodeName) core.NodeName {
	ctx, cancel := clock.WithTimeout(ctx, offLoginTimeout)
	defer cancel()
	views := s.hostViews(ctx, host)
	for _, node := range slices.Sorted(maps.Keys(views)) {
		if views[node].Live == core.LiveOnline {
			return node
		}
	}
	return ""
}

// forgetGuards removes the rows of hosts that the cluster document does not have any more. A new host with such a
// name may have no guard. Only the leader does it.
func (s *Server) forgetGuards(ctx context.Context) {
	for {
		state, changed := s.Cluster.Watch()
		for name := range state.Rows(opennebula.Guards.Name) {
			if state.Spec.Host(core.NodeName(name)) == nil && s.Cluster.Leader() == s.Node {
				_ = s.Commit(ctx, opennebula.Guards.Remove(&state, name)) // the next change of State repeats it
			}
		}
		if _, err := clock.Wait(ctx, clock.Ever, changed); err != nil {
			return
		}
	}
}
