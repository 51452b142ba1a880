// Package steward carries out the plans of package planned. The leader takes each step and commits it. What
// only a node can do, such as its reboot, the node does when State shows that it is its turn.
package steward

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/ceph"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/api"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/nut"
	"github.com/keepone-ha/keepone/pkg/node/worker"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/operate/report"
	"github.com/keepone-ha/keepone/pkg/operate/requests"
	"github.com/keepone-ha/keepone/pkg/planned"
)

const (
	lookEvery = time.Second // while a plan is carried out
	// callLimit bounds one request of a step. The next look repeats it.
	callLimit = 30 * time.Second
	maxReason = 400 // bytes
)

// Machine is the machine of this node.
type Machine interface {
	// Run starts a command, unless it has started one with this name since its boot. It returns the result, or nil
	// while the command runs. The command outlives this daemon.
	Run(ctx context.Context, name string, command []string, limit time.Duration) *planned.Result
	// ShutDown orders a reboot or a power-off, and does not wait for it.
	ShutDown(ctx context.Context, reboot bool) error
	// Keep stores a text that outlasts a boot, and Kept returns it. Nil removes it.
	Keep(text []byte) error
	Kept() []byte
}

// UPSes are the batteries.
type UPSes interface {
	Read(context.Context, core.UPSSpec) (nut.Reading, error)
	CutAndReturn(context.Context, core.UPSSpec) error
}

// Steward is this feature in one daemon.
type Steward struct {
	*requests.Server
	Boot    core.BootID
	Leads   func() bool
	View    func(core.State) core.View // of this node
	AskCeph func(context.Context, worker.Request) (worker.Response, error)
	// PowerOn switches a node on. known has the nodes if State may not have them.
	PowerOn func(ctx context.Context, node core.NodeName, known []core.NodeSpec) error
	Machine Machine
	UPSes   UPSes

	mu       sync.Mutex
	readings []reading // of the leader
	forced   bool      // an operator does not want to wait for the charge
}

// Handle adds the requests.
func (s *Steward) Handle() {
	requests.Handle(s.Server, planned.MethodRoll, api.AccessChange, s.startRoll)
	requests.Handle(s.Server, planned.MethodResumeRoll, api.AccessChange, s.resumeRoll)
	requests.Handle(s.Server, planned.MethodStopRoll, api.AccessChange, s.stopRoll)
	requests.Handle(s.Server, planned.MethodPowerOff, api.AccessChange, s.powerOff)
	requests.Handle(s.Server, planned.MethodPowerOn, api.AccessChange, s.powerOn)
}

// Loops returns what runs once State is current. Wake runs from the start.
func (s *Steward) Loops() []func(context.Context) {
	rolls := func(state *core.State) bool { return planned.CurrentRoll(state).Active() }
	powers := func(state *core.State) bool {
		p := planned.CurrentPower(state)
		return state.Spec.Power != nil || p.Order != nil || len(p.Asleep) > 0
	}
	return []func(context.Context){s.while(rolls, s.leadRoll), s.while(rolls, s.takeTurn), s.while(powers, s.readUPSes), s.while(powers, s.leadPower), s.while(powers, s.goDark)}
}

// while returns a loop that looks at State again and again while there is work, and otherwise waits for a change.
func (s *Steward) while(work func(*core.State) bool, look func(context.Context, *core.State)) func(context.Context) {
	return func(ctx context.Context) {
		for ctx.Err() == nil {
			state, changed := s.Cluster.Watch()
			if !work(&state) {
				_, _ = clock.Wait(ctx, clock.Ever, changed)
				continue
			}
			if look(ctx, &state); s.Cluster.State().TablesVersion == state.TablesVersion { // otherwise the next step is due
				_ = clock.Pause(ctx, lookEvery)
			}
		}
	}
}

// put commits a row unless it is unchanged. It is refused if the row has changed since state: the step is then
// looked at again.
func put[T any](ctx context.Context, s *Steward, state *core.State, t table.Table[T], value T, e core.Event) bool {
	command, err := t.Put(state, planned.Key, value)
	if err == nil && command.Value == state.Rows(t.Name)[planned.Key].Value && e.Reason == "" {
		return true
	}
	if e.Reason != "" {
		command.EventKind, command.Reason, command.Node, command.Phases = e.Kind, core.Truncate(e.Reason, core.MaxText/2), e.Node, e.Phases
	}
	if err == nil {
		err = s.Commit(ctx, command)
	}
	if err != nil && ctx.Err() == nil {
		s.Log.Debug("a step was not committed", "table", string(t.Name), "err", err)
	}
	return err == nil
}

// ask makes an operator's request, and does not wait for its end.
func (s *Steward) ask(ctx context.Context, by string, r op.Request) error {
	ctx, cancel := clock.WithTimeout(ctx, callLimit)
	defer cancel()
	r.NoWait = true
	answer, err := s.Do(ctx, requests.Caller{Name: by, Access: api.AccessChange}, r, func(any) error { return nil })
	if err == nil && (answer.State == core.RequestRefused || answer.State == core.RequestFailed) {
		err = errors.New(answer.Text)
	}
	return err
}

// call runs a method of another feature.
func call[Out any](ctx context.Context, s *Steward, method string, in any) (out Out, err error) {
	ctx, cancel := clock.WithTimeout(ctx, callLimit)
	defer cancel()
	body, err := json.Marshal(in)
	if err != nil {
		return out, fmt.Errorf("encode request: %w", err)
	}
	answer, err := s.Serve(ctx, requests.Caller{Name: "keepone", Access: api.AccessChange}, method, body, func(any) error { return nil })
	out, _ = answer.(Out)
	return out, err
}

// cephOf returns Ceph's health, with the OSDs on some nodes.
func (s *Steward) cephOf(ctx context.Context, state *core.State, names ...core.NodeName) (ceph.Health, error) {
	ask := &worker.Health{}
	for _, node := range state.Spec.Nodes {
		if node.BMC = nil; slices.Contains(names, node.Name) {
			ask.Nodes = append(ask.Nodes, node)
		}
	}
	answer, err := s.AskCeph(ctx, worker.Request{Health: ask})
	if err != nil || answer.Health == nil {
		return ceph.Health{}, fmt.Errorf("ask Ceph: %w", cmp.Or(err, errEmpty))
	}
	return *answer.Health, nil
}

var errEmpty = errors.New("its answer is empty")

func (s *Steward) setNoOut(ctx context.Context, osds []string, set bool) error {
	if len(osds) == 0 {
		return nil
	}
	_, err := s.AskCeph(ctx, worker.Request{NoOut: &worker.NoOut{OSDs: osds, Set: set}})
	return err
}

// needed returns why Raft or Ceph can't do without some nodes, or "".
func (s *Steward) needed(ctx context.Context, state *core.State, view core.View, nodes []core.NodeName) string {
	live, costs := 0, &worker.Costs{}
	for _, voter := range view.Voters {
		if view.CanVote(voter) && !slices.Contains(nodes, voter) {
			live++
		}
	}
	for _, node := range state.Spec.Nodes {
		if slices.Contains(nodes, node.Name) {
			costs.At, costs.Names = append(costs.At, node.Links...), append(costs.Names, cmp.Or(node.HostName, string(node.Name)))
		}
	}
	if live <= len(view.Voters)/2 {
		return "the other nodes would have no quorum"
	}
	answer, err := s.AskCeph(ctx, worker.Request{Costs: costs})
	if err != nil || answer.Cost == nil {
		return "ask Ceph: " + cmp.Or(err, errEmpty).Error()
	}
	return answer.Cost.Reason
}

// expect mutes the loss of a node that is away on purpose, for a time. 0 ends that. A mute of an operator stays.
func (s *Steward) expect(ctx context.Context, node core.NodeName, lasts time.Duration) {
	const by = "keepone"
	for _, id := range []string{report.CardID(report.KindLost, node), report.CardID(report.KindDrained, node)} {
		_ = s.CommitChange(ctx, func(state *core.State) (core.Command, error) { // without it there is one more message
			row, has := report.MuteTable.Get(state, id)
			switch _, holds := report.Mutes(state, s.Cluster.Now())[id]; {
			case holds && row.Value.By != by, !has && lasts == 0, holds && lasts > 0:
				return nil, nil
			case lasts == 0:
				return report.MuteTable.Remove(state, id), nil
			}
			return report.MuteTable.Put(state, id, report.StoredMute{For: lasts, By: by})
		})
	}
}

func reasonOf(err error) string {
	if err == nil {
		return ""
	}
	return core.Truncate(err.Error(), maxReason)
}

// isOnline reports whether a node's daemon works, with the boot that State has.
func isOnline(state *core.State, view core.View, name core.NodeName) bool {
	node := state.Nodes[name]
	return node.State == core.NodeOnline && view.CanVote(name) && view.Nodes[name].BootID == node.BootID
}
