package requests

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Request is one request for a service or a node while it is carried out.
type Request struct {
	api.Request
	Server   *Server
	By       string // for the history
	Token    string // identifies the request in State
	Within   string // token of the enclosing operation
	Progress *Progress

	quiescing *quiescing // nil: the request does not wait
}

// Do carries out a request for a service or a node, such as a switchover:
//
//  1. keepone manages the cluster: commit the request, and follow it until the leader has answered it.
//     Another manager runs the services: Server.Manager carries the request out.
//  2. A refused request counts as done if the cluster is already as the request wants it.
//  3. After a drain, wait until the services run on other nodes.
//
// A request that was committed continues if the caller hangs up.
func (s *Server) Do(ctx context.Context, c Caller, ask api.Request, send func(any) error) (api.Answer, error) {
	return s.DoWithin(ctx, c, ask, "", send)
}

// DoWithin is Do for a request that is a part of an operation.
func (s *Server) DoWithin(ctx context.Context, c Caller, ask api.Request, within string, send func(any) error) (api.Answer, error) {
	r := Request{Request: ask, Server: s, By: c.Name + " on " + string(s.Node), Token: s.Token(), Within: within, Progress: NewProgress(ctx, send)}
	r.quiescing = &quiescing{}
	if ask.Drill {
		r.By += core.DrillSuffix
	}
	before := s.Cluster.State()
	if err := CheckShown(before, ask); err != nil {
		return api.Answer{}, err
	}
	var remarks []func(error) string
	for _, begin := range s.Remarks {
		if remark := begin(ctx, c, ask); remark != nil {
			remarks = append(remarks, remark)
		}
	}
	answer, err := r.carryOut(ctx, before.Spec.Manager)
	if rpc.IsRefused(err) {
		now := s.Cluster.State()
		if same, ok := alreadyDone(now, ask); ok {
			answer, err = same, nil
		} else if changed := CheckShown(now, ask); changed != nil {
			err = changed
		}
	}
	for _, remark := range remarks {
		if text := remark(err); text != "" {
			answer.Text += ". " + text
		}
	}
	isDrained := err == nil && ask.Kind == core.RequestDrain && answer.State == core.RequestDone
	if held := HeldBy(before, ask.Node); isDrained && !ask.NoWait && len(held) > 0 {
		answer, err = r.awaitMoved(ctx, answer, held)
	}
	if ask.Kind == core.RequestDrain && err == nil && answer.State == core.RequestDone {
		facts := s.Facts(ctx) // another node may have been lost during the drain
		if risk := facts.QuorumRisk(s.Cluster.State(), ask.Node); risk != "" {
			answer.Text += ". " + risk
		}
	}
	if text := r.quiescing.text(); text != "" && err == nil && answer.State != core.RequestRefused {
		answer.Interrupted = text
		if answer.Text != "" {
			answer.Text += ". "
		}
		answer.Text += text
	}
	return answer, err
}

func (r Request) carryOut(ctx context.Context, manager core.Manager) (api.Answer, error) {
	if manager == "" || manager == core.ManagerKeepone {
		if r.wouldBeAccepted() {
			if _, err := r.Quiesce(ctx); err != nil {
				return api.Answer{}, err
			}
		}
		return r.CommitAndFollow(ctx)
	}
	return r.Server.Manager(ctx, r)
}

// CommitAndFollow is the whole path of a request where keepone manages the cluster.
func (r Request) CommitAndFollow(ctx context.Context) (api.Answer, error) {
	if err := r.Commit(ctx, r.Kind); err != nil {
		return api.Answer{}, err
	}
	return r.Follow(ctx)
}

// Commit adds the request to State. The leader carries it out.
func (r Request) Commit(ctx context.Context, kind core.RequestKind) error {
	add := r.command(kind)
	// This node's State may be behind, so the leader compares again.
	if state := r.Server.Cluster.State(); r.Shown.Holder != "" || r.Shown.Epoch != 0 {
		if err := CheckShown(state, r.Request); err != nil {
			return err
		}
		add.Epoch = state.Services[r.Service].Epoch
	}
	return r.Server.Commit(ctx, add)
}

func (r Request) command(kind core.RequestKind) core.AddRequest {
	return core.AddRequest{RequestKind: kind, Service: r.Service, Node: r.Node, For: r.For, Token: r.Token, By: r.By, Operation: r.Within, Basis: r.Basis}
}

// Follow waits for the result of a committed request, and returns it.
func (r Request) Follow(ctx context.Context) (api.Answer, error) {
	for {
		state, changed := r.Server.Cluster.Watch()
		now, known := r.Progress.Look(state, r.Token)
		if known && (now.State != core.RequestOpen || r.NoWait) {
			return api.Answer{Request: now.ID, State: now.State, Text: now.Answer}, nil
		}
		which, err := clock.Wait(ctx, FollowEvery, changed)
		if err != nil {
			return api.Answer{}, fmt.Errorf("request %d continues: %w", now.ID, err)
		}
		if which == clock.None && r.Server.Cluster.Leader() == "" {
			r.Progress.say(now.ID, "no leader: the request continues when there is a quorum")
		}
	}
}

// alreadyDone returns a successful result for a request that was refused because the cluster is already in the
// requested state. A script can therefore request a state without checking the current one.
func alreadyDone(state core.State, ask api.Request) (api.Answer, bool) {
	text := ""
	switch ask.Kind {
	case core.RequestUndrain:
		if node, member := state.Nodes[ask.Node]; member && !node.Standby {
			text = string(ask.Node) + " is not drained"
		}
	case core.RequestMaintenanceOff:
		if !state.Maintenance.On {
			text = "Maintenance is off"
		}
	case core.RequestSwitchover:
		service := state.Services[ask.Service]
		g := service.Grant
		runsOnTarget := g != nil && g.Node == ask.Node && g.Phase == core.PhaseRunning
		if runsOnTarget && service.Move == nil {
			text = fmt.Sprintf("%s is on %s", ask.Service, ask.Node)
		}
	case core.RequestFailover, core.RequestDrain, core.RequestMaintenance, core.RequestFence, core.RequestFenceConfirm, core.RequestStart,
		core.RequestStop, core.RequestRestart, core.RequestRollback: // these succeed when they are repeated, or request more than a state
	}
	return api.Answer{State: core.RequestDone, Text: text + ": nothing to do", Same: true}, text != ""
}

// moveSlack is added to a service's start timeout after a drain, because a fence may come first, or a second
// attempt on another node.
const moveSlack = 30 * time.Second

// awaitMoved waits until each service that a drained node held responds on another node, and returns the result
// with that added.
func (r Request) awaitMoved(ctx context.Context, answer api.Answer, held []core.ServiceName) (api.Answer, error) {
	state, changed := r.Server.Cluster.Watch()
	limit := moveSlack
	for _, name := range held {
		if spec := state.Spec.Service(name); spec != nil {
			limit = max(limit, spec.StartLimit+moveSlack)
		}
	}
	for began := clock.Now(ctx); ; {
		moved, waiting := movedFrom(state, r.Node, held)
		if len(waiting) == 0 {
			if len(moved) > 0 {
				answer.Text += "; " + strings.Join(moved, ", ")
			}
			return answer, nil
		}
		text := strings.Join(waiting, "; ")
		if clock.Since(ctx, began) >= limit {
			answer.State = core.RequestFailed
			answer.Text += fmt.Sprintf("; not every service runs on another node after %s: %s", limit, text)
			return answer, nil
		}
		r.Progress.say(answer.Request, "waiting until the services run on other nodes: "+text)
		if _, err := clock.Wait(ctx, min(FollowEvery, limit-clock.Since(ctx, began)), changed); err != nil {
			return api.Answer{}, fmt.Errorf("request %d is done, and its services still move to other nodes: %w", answer.Request, err)
		}
		state, changed = r.Server.Cluster.Watch()
	}
}

// movedFrom returns where the services that a node held respond now, and what the others are waiting for.
func movedFrom(state core.State, node core.NodeName, held []core.ServiceName) (moved, waiting []string) {
	for _, name := range held {
		service := state.Services[name]
		switch g := service.Grant; {
		case service.Stopped || state.Spec.Service(name) == nil: // an operator stopped or removed it meanwhile
		case g != nil && g.Node != node && g.Phase == core.PhaseRunning:
			moved = append(moved, fmt.Sprintf("%s responds on %s", name, g.Node))
		default:
			waiting = append(waiting, WhereIs(state, name))
		}
	}
	return moved, waiting
}

// WhereIs returns a sentence that says which node holds a service, or why none does.
func WhereIs(state core.State, name core.ServiceName) string {
	service := state.Services[name]
	switch g := service.Grant; {
	case g != nil:
		return fmt.Sprintf("%s on %s: %s", name, g.Node, g.Phase)
	case service.Blocked != "":
		return fmt.Sprintf("%s: %s", name, service.Blocked)
	}
	return fmt.Sprintf("%s is not running on any node", name)
}

// HeldBy returns the services that a node holds.
func HeldBy(state core.State, node core.NodeName) []core.ServiceName {
	return slices.DeleteFunc(state.ServiceNames(), func(name core.ServiceName) bool {
		g := state.Services[name].Grant
		return g == nil || g.Node != node
	})
}

// NoService returns the error that refuses a request for a service that does not exist.
func NoService(name core.ServiceName) error {
	return rpc.Refuse("the cluster document has no service %q: `keepone service list` shows them", name)
}
