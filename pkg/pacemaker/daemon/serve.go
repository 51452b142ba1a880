package daemon

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/cluster/wire/format1"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
)

// serve adds the methods of the resource agents and of fence_keepone to the daemon's socket.
func serve(local *rpc.Local, n *Node, f Fencing) {
	local.Handle(pacemaker.MethodHealth, rpc.AccessRead, func(ctx context.Context, _ rpc.Caller, _ json.RawMessage, _ func(any) error) (any, error) {
		return n.Health(ctx), nil
	})
	change(local, pacemaker.MethodClaim, func(ctx context.Context, _ rpc.Caller, ask pacemaker.Claim, send func(any) error) (any, error) {
		began := time.Now()
		return n.Claim(ctx, ask, func(text string) error { return send(api.Progress{After: time.Since(began), Text: text}) })
	})
	change(local, pacemaker.MethodWake, func(_ context.Context, _ rpc.Caller, ask pacemaker.Wake, _ func(any) error) (any, error) {
		n.Wake(ask)
		return struct{}{}, nil
	})
	change(local, pacemaker.MethodProbe, func(ctx context.Context, _ rpc.Caller, ask pacemaker.Probe, _ func(any) error) (any, error) {
		return n.Probe(ctx, ask)
	})
	change(local, pacemaker.MethodPublish, func(ctx context.Context, _ rpc.Caller, ask pacemaker.Publish, _ func(any) error) (any, error) {
		return struct{}{}, n.Publish(ctx, ask)
	})
	change(local, pacemaker.MethodFence, func(ctx context.Context, c rpc.Caller, ask pacemaker.Fence, send func(any) error) (any, error) {
		ask.By = fmt.Sprintf("%s (%s on %s)", ask.By, c.Name(), n.Name)
		return f.Run(ctx, ask, rand.Text(), f.Follow(send))
	})
}

func change[In any](local *rpc.Local, method string, h func(context.Context, rpc.Caller, In, func(any) error) (any, error)) {
	local.Handle(method, rpc.AccessChange, rpc.Typed(h))
}

// serveNodes adds the methods that other members call, by the node protocol.
func serveNodes(node *rpc.Node, f Fencing, m *Maintenance) {
	// fence_keepone calls other members if its own keeponed does not respond. This method sends no progress.
	node.Handle(pacemaker.MethodFence, func(ctx context.Context, peer core.NodeName, body json.RawMessage) (any, error) {
		var ask pacemaker.Fence
		if err := format1.Unmarshal(body, &ask); err != nil {
			return nil, rpc.Refuse("read request: %v", err)
		}
		ask.By = fmt.Sprintf("%s (root on %s)", ask.By, peer)
		return f.Run(ctx, ask, rand.Text(), f.Follow(func(any) error { return nil }))
	})
	// If no member knows a leader, fence_keepone may have to power the node off by itself.
	node.Handle(pacemaker.MethodLeader, func(context.Context, core.NodeName, json.RawMessage) (any, error) {
		return pacemaker.Leads{Leader: f.Replica.Leader()}, nil
	})
	node.Handle(MethodMaintenance, func(ctx context.Context, peer core.NodeName, body json.RawMessage) (any, error) {
		var ask SetMode
		if err := format1.Unmarshal(body, &ask); err != nil {
			return nil, rpc.Refuse("read request: %v", err)
		}
		return struct{}{}, m.Serve(ctx, peer, ask)
	})
}
