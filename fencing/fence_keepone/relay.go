package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/pacemaker/relay"
)

// off fences the node through relay.Relay.
func (a *agent) off(ctx context.Context) (pacemaker.Fenced, error) {
	peers, err := a.openPeers()
	if err != nil {
		a.say("other nodes can't be contacted: %v", err)
	} else {
		defer peers.close()
	}
	settings, noSettings := fence.LoadSettings(a.file.DataDir)
	return relay.Relay{
		Target: a.Plug, Self: a.file.Name, Election: settings.Timing.RaftElection, NoSettings: noSettings,
		AloneDelay: a.AloneDelay, ShellTimeout: a.ShellTimeout, PowerTimeout: a.PowerTimeout,
		Ask:     func(ctx context.Context) (pacemaker.Fenced, bool, error) { return a.ask(ctx, peers) },
		Quorate: a.quorate, Say: a.say,
		PowerOff: func(ctx context.Context) (pacemaker.Fenced, error) { return a.powerOff(ctx, settings) },
	}.Off(ctx)
}

// ask tries this node's daemon, then those of the others that follow a leader. led reports whether any knew one.
func (a *agent) ask(ctx context.Context, peers *peers) (fenced pacemaker.Fenced, led bool, err error) {
	return relay.Daemons{
		Local: a.askDaemon, Say: a.say,
		Led: func(ctx context.Context) []core.NodeName { return peers.led(ctx, a.LoginTimeout, a.Plug) },
		Through: func(ctx context.Context, name core.NodeName) (answer pacemaker.Fenced, err error) {
			err = peers.node.Call(ctx, name, pacemaker.MethodFence, a.request(), &answer)
			return answer, err
		},
	}.Ask(ctx)
}

func (a *agent) request() pacemaker.Fence {
	return pacemaker.Fence{Node: a.Plug, By: core.FenceAgent, SpareVMs: a.SpareVMs}
}

// askDaemon sends the request to this node's daemon, which acknowledges it at once. A daemon that does not
// acknowledge within shell_timeout is hanging, and the agent tries another node's. If the first daemon acts later,
// both requests share one power-off.
func (a *agent) askDaemon(ctx context.Context) (pacemaker.Fenced, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	deaf := time.AfterFunc(a.ShellTimeout, func() { cancel(relay.ErrDeaf) })
	defer deaf.Stop()
	var fenced pacemaker.Fenced
	last := ""
	err := rpc.CallLocal(ctx, a.socket(), pacemaker.MethodFence, a.request(), func(line json.RawMessage) {
		deaf.Stop()
		var p api.Progress
		if json.Unmarshal(line, &p) == nil {
			last = p.Text
			a.say("%s", p.Text)
		}
	}, &fenced)
	switch {
	case err == nil:
	case errors.Is(context.Cause(ctx), relay.ErrDeaf):
		err = relay.ErrDeaf
	case ctx.Err() != nil && last != "": // the whole request timed out, not the daemon
		err = &rpc.Error{Code: rpc.CodeUnknown, Message: "keeponed continues; its last report: " + last}
	}
	return fenced, err
}

// peers are the daemons of the other nodes. The agent authenticates with this node's certificate, whose key only
// root can read.
type peers struct {
	node  *rpc.Node
	mux   *rpc.Mux
	names []core.NodeName
}

// openPeers uses the addresses of the other nodes that the daemon last saved.
func (a *agent) openPeers() (*peers, error) {
	id, err := pki.Load(a.file.DataDir)
	if err != nil {
		return nil, err
	}
	settings, err := fence.LoadSettings(a.file.DataDir)
	if err != nil {
		return nil, err
	}
	roster, err := pki.LoadRoster(a.file.DataDir)
	if err != nil {
		return nil, err
	}
	member := func(peer pki.Peer) error {
		if !roster.Whole() {
			return nil // an upgrade is not finalised yet
		}
		return roster.Accepts(peer)
	}
	p := &peers{}
	for _, n := range settings.Nodes {
		if n.Name != id.Name {
			p.names = append(p.names, n.Name)
		}
	}
	quiet := slog.New(slog.DiscardHandler)
	dialer := rpc.NewDialer(id, func(name core.NodeName) []netip.AddrPort {
		var at []netip.AddrPort
		if n := settings.Node(name); n != nil {
			for _, link := range n.Links {
				at = append(at, netip.AddrPortFrom(link, a.file.Ports.API))
			}
		}
		return at
	}, member, a.dial)
	p.mux = rpc.NewMux(id, nil, quiet) // for outgoing calls only
	p.node = rpc.NewNode(id.Name, p.mux, dialer, quiet)
	return p, nil
}

// close closes the connections.
func (p *peers) close() {
	_ = p.node.Close()
	_ = p.mux.Close()
}

// led returns the peers that follow a leader, and queries them in parallel. It waits for the node that is to be
// fenced only while no other peer follows a leader.
func (p *peers) led(ctx context.Context, limit time.Duration, target core.NodeName) []core.NodeName {
	if p == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var mu sync.Mutex
	var found []core.NodeName
	var others, last sync.WaitGroup
	for _, name := range p.names {
		wait := &others
		if name == target {
			wait = &last
		}
		wait.Go(func() {
			var follows pacemaker.Leads
			if err := p.node.Call(ctx, name, pacemaker.MethodLeader, struct{}{}, &follows); err == nil && follows.Leader != "" {
				mu.Lock()
				defer mu.Unlock()
				found = append(found, name)
			}
		})
	}
	others.Wait()
	mu.Lock()
	if len(found) > 0 {
		cancel()
	}
	mu.Unlock()
	last.Wait()
	slices.SortFunc(found, func(x, y core.NodeName) int {
		switch {
		case (x == target) != (y == target) && x == target:
			return 1
		case (x == target) != (y == target):
			return -1
		case x < y:
			return -1
		}
		return 1
	})
	return found
}

// powerOff makes one attempt through the BMC alone. It repeats the power-off until the BMC has reported off twice,
// or until ctx is cancelled.
func (a *agent) powerOff(ctx context.Context, settings fence.Settings) (pacemaker.Fenced, error) {
	var fenced pacemaker.Fenced
	err := a.withBMC(a.Plug, func(b bmc, guid string) error {
		began := time.Now()
		result := fence.Attempt(ctx, fence.Order{
			Node: a.Plug, By: string(a.file.Name), MayPowerOff: a.mayPowerOffAlone(ctx), WholeNode: true, GUID: guid, Gap: settings.Timing.OffReadings, Limit: a.PowerTimeout,
		}, fence.Parts{
			BMC: b, Now: func() core.Time { return core.Time(time.Since(began)) },
			Proved: func(p core.Proof) {
				fenced = pacemaker.Fenced{Proof: p.Kind, Scope: p.Kind.Scope(), Text: p.Reading + ", by this node alone"}
			},
		})
		if !result.Confirmed {
			return fmt.Errorf("power %s off without a leader: %s", a.Plug, result.Note)
		}
		return nil
	})
	return fenced, err
}

// mayPowerOffAlone reports whether the agent may do more than read the BMC. I10: without a leader nobody can tell whether
// the node's VMs work, and no service could start after the power-off.
func (a *agent) mayPowerOffAlone(ctx context.Context) bool {
	if !a.SpareVMs {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, a.ShellTimeout)
	defer cancel()
	status, err := a.readStatus(ctx)
	return err == nil && status.IsFenceDemanded(string(a.Plug))
}
