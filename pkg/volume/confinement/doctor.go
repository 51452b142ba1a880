package confinement

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
)

// methodStatus of the node protocol returns a member's status.
const methodStatus = "apparmor"

// statusTimeout is for a call that reads two files.
const statusTimeout = 3 * time.Second

// state says how far a node has prepared. Its values are part of the node protocol.
type state string

const (
	stateUnused    state = "unused" // the kernel or LXC has no AppArmor, or the node may run no service
	stateNoParser  state = "no-parser"
	stateCompiling state = "compiling"
	stateFailed    state = "failed"
	stateReady     state = "ready"
)

type status struct {
	State state
	Error string `json:",omitempty"` // with stateFailed
}

func (k *keeper) serve(context.Context, core.NodeName, json.RawMessage) (any, error) {
	return k.status(), nil
}

// collector collects the status of all members.
type collector struct {
	state func() core.State
	call  func(ctx context.Context, node core.NodeName, method string, request, response any) error
}

// checks returns a line for each node that uses AppArmor. A member that does not respond gets none, because
// doctor has another line for it.
func (d collector) checks(ctx context.Context) []api.Check {
	ctx, cancel := clock.WithTimeout(ctx, statusTimeout)
	defer cancel()
	cluster := d.state()
	nodes := cluster.NodeNames()
	found := make([]status, len(nodes))
	var calls sync.WaitGroup
	for i, node := range nodes {
		calls.Go(func() {
			if err := d.call(ctx, node, methodStatus, struct{}{}, &found[i]); err != nil {
				found[i] = status{State: stateUnused}
			}
		})
	}
	calls.Wait()
	var checks []api.Check
	for i, node := range nodes {
		if found[i].State != stateUnused {
			checks = append(checks, found[i].check(node))
		}
	}
	return checks
}

func (s status) check(node core.NodeName) api.Check {
	check := api.Check{Node: node, What: "AppArmor"}
	switch s.State {
	case stateReady:
		check.OK = true
		check.Text = "the profiles of the containers are compiled"
	case stateCompiling:
		check.OK = true
		check.Note = true
		check.Text = "the profiles of the containers are being compiled, and a start takes longer until then"
	case stateNoParser:
		check.Text = "is enabled, but apparmor_parser is missing, so a container from `keepone volume create` or `keepone adopt` can't start: " +
			"run `apt install apparmor` there"
	case stateFailed:
		check.Text = "the profiles of the containers are not compiled, so a start takes longer or fails: " + s.Error
	default:
		check.Text = "the node reports the unknown state " + string(s.State) + ": run `keepone doctor` there"
	}
	return check
}
