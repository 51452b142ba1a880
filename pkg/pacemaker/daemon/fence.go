package daemon

import (
	"context"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
)

const (
	// proofMaxAge is the age up to which a proof that a node is off is accepted without reading the BMC again. No
	// machine joins corosync sooner than that after a power-on.
	proofMaxAge = 20 * time.Second
	// bmcReadTimeout applies to one reading of a BMC.
	bmcReadTimeout = 2 * time.Second
)

// Fencing serves the requests of fence_keepone. It requests a fence once and follows its progress in State.
type Fencing struct {
	Replica     Replica
	Commit      func(context.Context, core.Command) error
	Power       func(context.Context, core.NodeName) (ipmi.State, error)
	ClientScope func(context.Context, core.Spec, core.NodeName) (enough bool, reason string) // see Monitor.ClientScopeEnough
	Follow      func(send func(any) error) Follower
	Patience    *Patience // nil: no request waits
}

// Follower reports the progress of one request.
type Follower interface {
	Say(text string)
	// Look reports what is new about the request with the token. It returns false if the request is
	// not in State yet.
	Look(state core.State, token string) (core.Request, bool)
}

// Run commits the request and waits for a proof. core merges several requests for the same node into one fence.
// The fence continues if the caller disconnects.
func (f Fencing) Run(ctx context.Context, ask pacemaker.Fence, token string, follow Follower) (pacemaker.Fenced, error) {
	if f.Replica.Leader() == "" {
		return pacemaker.Fenced{}, errNoLeader()
	}
	follow.Say(fmt.Sprintf("asking the cluster to fence %s", ask.Node)) // fence_keepone knows now that this daemon works
	if ask.SpareVMs && f.Patience != nil {
		if fenced, err := f.holdBack(ctx, ask.Node, follow); err != nil || fenced.Proof != "" {
			return fenced, err
		}
	}
	if err := f.Commit(ctx, core.AddRequest{RequestKind: core.RequestFence, Node: ask.Node, Token: token, By: ask.By}); err != nil {
		return pacemaker.Fenced{}, err
	}
	for {
		state, changed := f.Replica.Watch()
		r, known := follow.Look(state, token)
		switch {
		case known && r.State == core.RequestDone:
			return f.nodeProof(ctx, state, r)
		case known:
			if fenced, ok := f.clientProof(ctx, state, r); ok {
				return fenced, nil
			}
			if r.State != core.RequestOpen {
				return pacemaker.Fenced{}, rpc.Refuse("%s is not fenced: %s%s", r.Node, r.Answer, f.clientScopeNote(ctx, state, r))
			}
		}
		if _, err := clock.Wait(ctx, followEvery, changed); err != nil {
			return pacemaker.Fenced{}, &rpc.Error{Code: rpc.CodeUnknown, Message: fmt.Sprintf("%s is not fenced yet, and the cluster continues to try: %v%s",
				ask.Node, context.Cause(ctx), f.clientScopeNote(context.WithoutCancel(ctx), state, r))}
		}
	}
}

func errNoLeader() error {
	return &rpc.Error{Code: rpc.CodeNoQuorum, Message: "there is no leader, so nothing was done"}
}

// holdBack returns when a request may be committed. It returns a proof if one of client scope has made that unnecessary.
// Nothing is committed meanwhile, so no order outlasts the return of the node.
func (f Fencing) holdBack(ctx context.Context, node core.NodeName, follow Follower) (pacemaker.Fenced, error) {
	held := heldRequest{Patience: f.Patience, node: node}
	for ctx.Err() == nil {
		state, changed := f.Replica.Watch()
		verdict, err := held.check(ctx, &state)
		if err != nil {
			return pacemaker.Fenced{}, err
		}
		if verdict.Rule == core.RuleUnchecked {
			held.readImpact(ctx, state)
			continue // the node may have returned meanwhile
		}
		held.record(node, verdict)
		if verdict.Allows() {
			return pacemaker.Fenced{}, nil
		}
		if held.presence == isSilent {
			if fenced, ok := f.clientProof(ctx, state, core.Request{Node: node, BootID: state.Nodes[node].BootID}); ok {
				return fenced, nil
			}
		}
		follow.Say(fmt.Sprintf("%s is not powered off, because %s", node, verdict.Reason))
		_, _ = clock.Wait(ctx, followEvery, changed)
	}
	return pacemaker.Fenced{}, &rpc.Error{Code: rpc.CodeUnknown, Message: fmt.Sprintf("%s is not fenced yet: `keepone status` shows why", node)}
}

// nodeProof returns the proof that completed a request. It reads the BMC again if the proof is old, because an
// operator may have powered the node on since, and keepone does not know what runs there.
func (f Fencing) nodeProof(ctx context.Context, state core.State, r core.Request) (pacemaker.Fenced, error) {
	p, known := state.NodeProof(r.BootID)
	isFresh := p.At > r.At || state.AgeOf(p.At, r.At, clock.Now(ctx)) <= proofMaxAge
	if known && isFresh {
		return pacemaker.Fenced{Proof: p.Kind, Scope: core.ScopeNode, Text: r.Answer}, nil
	}
	ctx, cancel := clock.WithTimeout(ctx, bmcReadTimeout)
	defer cancel()
	power, err := f.Power(ctx, r.Node)
	if err == nil && power == ipmi.On {
		return pacemaker.Fenced{}, rpc.Refuse(
			"%s, but its BMC reports that it is on now, and it sends no heartbeats: start keepone-guard there or power it off, then try again", r.Answer)
	}
	text := r.Answer
	if err == nil {
		text += "; its BMC reports that it is off now"
	}
	return pacemaker.Fenced{Proof: p.Kind, Scope: core.ScopeNode, Text: text}, nil
}

// clientProof returns a proof that the node's storage clients are cut off, if Pacemaker may accept that as a
// fence.
func (f Fencing) clientProof(ctx context.Context, state core.State, r core.Request) (pacemaker.Fenced, bool) {
	proofs, all := state.ClientProofs(r.BootID)
	if !all {
		return pacemaker.Fenced{}, false
	}
	enough, reason := f.ClientScope(ctx, state.Spec, r.Node)
	if !enough {
		return pacemaker.Fenced{}, false
	}
	text := "it held no service"
	if len(proofs) > 0 {
		text = proofs[0].Reading
	}
	if reason != "" {
		text += "; " + reason
	}
	return pacemaker.Fenced{Proof: core.ProofStorage, Scope: core.ScopeClient, Text: text + "; that is enough because client_scope is enabled"}, true
}

// clientScopeNote says why a fence of client scope is not enough. It is empty if there is no such
// proof.
func (f Fencing) clientScopeNote(ctx context.Context, state core.State, r core.Request) string {
	for _, name := range state.ServiceNames() {
		g, writes := state.Services[name].Grant, state.OutsideWrites(name)
		isHeldThere := g != nil && g.BootID == r.BootID
		if isHeldThere && writes.Any() && state.Spec.ClientScope {
			return fmt.Sprintf("; client scope is not enough, because %s also writes to %s", name, writes)
		}
	}
	if _, all := state.ClientProofs(r.BootID); !all || r.BootID == "" {
		return ""
	}
	_, reason := f.ClientScope(ctx, state.Spec, r.Node)
	return "; only its storage clients are cut off (client scope), which is not enough: " + reason
}
