package cephrotate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/cluster/wire/format1"
	"github.com/keepone-ha/keepone/pkg/core"
)

// The methods of the node protocol. Both respond with a Report.
const (
	peerTest   = "ceph-key-test"
	peerFollow = "ceph-key-follow"
)

const (
	// peerTimeout allows for a node's test of a key, which sends several requests to Ceph.
	peerTimeout = 2 * time.Minute
	// applyTimeout races a committed entry on its way to a node.
	applyTimeout = 10 * time.Second
)

// testRequest asks a node to test a key. The node changes nothing.
type testRequest struct {
	User      string
	SealedKey string
}

// followRequest asks a node to follow the rotation at once.
type followRequest struct {
	Version uint64 // of the rotation; the node first waits until it has this version
}

func (n *node) serveTest(ctx context.Context, _ core.NodeName, body json.RawMessage) (any, error) {
	var in testRequest
	if err := format1.Unmarshal(body, &in); err != nil {
		return nil, rpc.Refuse("read request: %v", err)
	}
	state, _ := n.cluster.Watch()
	report := Report{User: n.userInUse(&state)}
	if report.User == "" {
		return report, nil
	}
	key, err := n.unseal(in.SealedKey)
	if err == nil {
		err = n.test(ctx, &state, in.User, key)
	}
	if err != nil {
		report.Problem = err.Error()
	}
	return report, nil
}

func (n *node) serveFollow(ctx context.Context, _ core.NodeName, body json.RawMessage) (any, error) {
	var in followRequest
	if err := format1.Unmarshal(body, &in); err != nil {
		return nil, rpc.Refuse("read request: %v", err)
	}
	state, err := awaitVersion(ctx, n.cluster, in.Version)
	if err != nil {
		return nil, err
	}
	_ = n.follow(ctx, &state) // the report contains the error
	return n.report(n.userInUse(&state)), nil
}

// awaitVersion returns State once it contains at least this version of the rotation.
func awaitVersion(ctx context.Context, cluster table.Cluster, atLeast uint64) (core.State, error) {
	ctx, cancel := clock.WithTimeout(ctx, applyTimeout)
	defer cancel()
	for {
		state, changed := cluster.Watch()
		if version(&state) >= atLeast {
			return state, nil
		}
		if _, err := clock.Wait(ctx, clock.Ever, changed); err != nil {
			return state, errors.New("the node lags behind the cluster's log: see `keepone status`")
		}
	}
}

// response is the result of a request to one node.
type response struct {
	node core.NodeName
	Report
	down bool  // the cluster has given the node up, so it was not asked
	err  error // the node should be running, but has not responded
}

// askAll sends a request to all members that are not down, and returns the results sorted by name.
func (s *server) askAll(ctx context.Context, state *core.State, method string, request any) []response {
	ctx, cancel := clock.WithTimeout(ctx, peerTimeout)
	defer cancel()
	names := state.NodeNames()
	all := make([]response, len(names))
	var calls sync.WaitGroup
	for i, name := range names {
		all[i].node = name
		switch state.Nodes[name].State {
		case core.NodeDown, core.NodeFenced, core.NodeNew:
			all[i].down = true
		case core.NodeOnline, core.NodeSuspect:
			calls.Go(func() { all[i].err = s.Call(ctx, name, method, request, &all[i].Report) })
		}
	}
	calls.Wait()
	return all
}

// absence returns why the missing response of a node stops the rotation, or "".
func (r response) absence(allowDown bool) string {
	switch {
	case r.err != nil:
		return fmt.Sprintf("%s does not respond (%v): check its keeponed", r.node, r.err)
	case r.down && !allowDown:
		return fmt.Sprintf("%s is down: start it, or add --allow-down, with which it switches when it returns", r.node)
	}
	return ""
}
