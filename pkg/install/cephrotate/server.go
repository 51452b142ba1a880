package cephrotate

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/admin/plugin"
	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
)

// The requests of the command. Each takes a step, responds with a result, and may be repeated.
const (
	methodBegin  = "ceph-key-begin"
	methodSwitch = "ceph-key-switch"
	methodRetire = "ceph-key-retire"
	methodCancel = "ceph-key-cancel"
	methodFinish = "ceph-key-finish"
)

// step is a request to continue a rotation.
type step struct {
	To        string // identifies the rotation
	Key       string `json:",omitempty"` // of the new user
	AllowDown bool   `json:",omitempty"`
	Keep      bool   `json:",omitempty"` // the user that is not needed any more stays in Ceph
}

// result is the rotation after a step.
type result struct {
	Rotation Rotation
	Waits    []string `json:",omitempty"` // why the old user is still needed, each with what to do
}

// server changes the phase of a rotation. It runs on the node of the command, which need not be the leader.
type server struct {
	*requests.Server
	user *storage.CephUser
}

// Register adds the rotation to keeponed.
func Register(d *plugin.Daemon) {
	n := &node{
		name: d.File.Name, nodeFile: d.File.Path, runDir: d.File.RunDir, saved: d.File.Ceph.User,
		user: d.CephUser, cluster: d.Requests.Cluster, unseal: d.Keys.Unseal, checks: realChecks(d.Helpers, d.Ceph), log: d.Log,
	}
	d.Peers.Handle(peerTest, n.serveTest)
	d.Peers.Handle(peerFollow, n.serveFollow)
	d.WhenCurrent(n.run)
	d.BeforeStart = append(d.BeforeStart, n.beforeStart)
	d.Own = append(d.Own, n.addOwn)
	d.Checks = append(d.Checks, func(ctx context.Context) []api.Check {
		return doctorChecks(api.Snapshot{State: d.Requests.Cluster.State(), Facts: d.Requests.Facts(ctx)})
	})
	(&server{Server: d.Requests, user: d.CephUser}).register()
}

func (s *server) register() {
	requests.Handle(s.Server, methodBegin, rpc.AccessChange, s.begin)
	requests.Handle(s.Server, methodSwitch, rpc.AccessChange, s.switchNodes)
	requests.Handle(s.Server, methodRetire, rpc.AccessChange, s.retire)
	requests.Handle(s.Server, methodCancel, rpc.AccessChange, s.cancel)
	requests.Handle(s.Server, methodFinish, rpc.AccessChange, s.finish)
}

// change commits the rotation that next returns, with an event unless its text is empty, and waits until this node has
// applied it. If another operator changes the rotation first, next is called again.
func (s *server) change(ctx context.Context, next func(Rotation) (changed Rotation, event string, err error)) (result, error) {
	var atLeast uint64
	err := s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		atLeast = version(state)
		before := load(state)
		after, event, err := next(before)
		if err != nil || after.Phase == before.Phase {
			return nil, err
		}
		put, err := rotations.Put(state, rowKey, after)
		if event != "" {
			put.EventKind = core.EventConfig
			put.Reason = event
		}
		atLeast++
		return put, err
	})
	if err != nil {
		return result{}, err
	}
	state, err := awaitVersion(ctx, s.Cluster, atLeast)
	return result{Rotation: load(&state)}, err
}

// expect returns an error unless a rotation is the one of the request, and is in one of the phases.
func expect(r Rotation, in step, phases ...Phase) error {
	if r.To != in.To || !slices.Contains(phases, r.Phase) {
		return rpc.Refuse("another operator has continued or cancelled the rotation to client.%s: see `keepone history`", in.To)
	}
	return nil
}

// begin commits the name of a new user, unless a rotation is in progress. The name is committed before the user is
// created, so that a repeated command and a second operator continue with the same user.
func (s *server) begin(ctx context.Context, c requests.Caller, _ step, _ func(any) error) (result, error) {
	state := s.Cluster.State()
	if err := checkCluster(&state); err != nil {
		return result{}, err
	}
	to := newUserName(clock.Now(ctx), rand.Text())
	return s.change(ctx, func(r Rotation) (Rotation, string, error) {
		if r.Phase != phaseNone {
			return r, "", nil
		}
		r.From, r.FromKeyring = s.user.Get()
		if r.replaces(r.From) {
			return r, "", rpc.Refuse("%s still has client.%s from before the last rotation: run the command on another node", s.Node, r.From)
		}
		r.Phase = phasePreparing
		r.To = to
		return r, fmt.Sprintf("rotation of the Ceph key from client.%s to client.%s started by %s", r.From, r.To, c.Name), nil
	})
}

// checkCluster returns an error if a switch to another user would not work in this cluster.
func checkCluster(state *core.State) error {
	if !state.Spec.UsesCeph() {
		return rpc.Refuse("no service has its volume in Ceph, so there is no key to rotate")
	}
	for _, svc := range state.Spec.Services {
		if place := svc.Backup.Place; place.CephConf != "" && place.CephUser == "" {
			return rpc.Refuse("the backups of %s use the name of keepone's user in the Ceph cluster of %s, and a rotation changes that name: "+
				"set ceph_user in its [service.backup] to the current name", svc.Name, place.CephConf)
		}
	}
	return nil
}

// switchNodes has all nodes test the new key, and then commits it.
func (s *server) switchNodes(ctx context.Context, c requests.Caller, in step, send func(any) error) (result, error) {
	state := s.Cluster.State()
	r := load(&state)
	if err := expect(r, in, phasePreparing, phaseSwitched, phaseRetiring); err != nil || r.Phase != phasePreparing {
		return result{Rotation: r}, err
	}
	if err := checkCluster(&state); err != nil {
		return result{}, err
	}
	if _, err := cephconf.TypeOfKey(in.Key); err != nil {
		return result{}, rpc.Refuse("the key of client.%s: %v", in.To, err)
	}
	sealed, err := s.Keys.Seal(in.Key)
	if err != nil {
		return result{}, err
	}
	progress := requests.NewProgress(ctx, send)
	progress.Say("the nodes test the key of client." + in.To)
	responses := s.askAll(ctx, &state, peerTest, testRequest{User: in.To, SealedKey: sealed})
	if failures := testFailures(r, responses, in.AllowDown); len(failures) > 0 {
		return result{}, rpc.Refuse("no node has switched to client.%s. %s. Then run the command again, or cancel the rotation with --cancel",
			in.To, strings.Join(failures, ". "))
	}
	// The key is committed first, so that every node that sees the next phase has it.
	if err := s.CommitChange(ctx, func(state *core.State) (core.Command, error) { return sealedKeys.Put(state, in.To, sealed) }); err != nil {
		return result{}, err
	}
	progress.Say("the key has passed the test, and the nodes switch to it")
	return s.change(ctx, func(r Rotation) (Rotation, string, error) {
		if err := expect(r, in, phasePreparing, phaseSwitched, phaseRetiring); err != nil || r.Phase != phasePreparing {
			return r, "", err
		}
		return r.switched(), fmt.Sprintf("nodes switched to Ceph's user client.%s by %s", r.To, c.Name), nil
	})
}

// testFailures returns a sentence for each node that has not confirmed the new key.
func testFailures(r Rotation, responses []response, allowDown bool) []string {
	var failures []string
	for _, response := range responses {
		hasOtherUser := response.User != "" && response.User != r.From && response.User != r.To
		switch absence := response.absence(allowDown); {
		case absence != "":
			failures = append(failures, absence)
		case hasOtherUser:
			failures = append(failures, fmt.Sprintf("%s uses client.%s instead of client.%s: give all nodes the same user in [ceph] of their node files",
				response.node, response.User, r.From))
		case response.Problem != "":
			failures = append(failures, fmt.Sprintf("%s can't use the key: %s", response.node, response.Problem))
		}
	}
	return failures
}

// retire commits that the old user is not needed any more. The caller may delete the user if the result has no Waits.
func (s *server) retire(ctx context.Context, _ requests.Caller, in step, _ func(any) error) (result, error) {
	if found, err := s.findUses(ctx, in); err != nil || len(found.Waits) > 0 {
		return found, err
	}
	_, err := s.change(ctx, func(r Rotation) (Rotation, string, error) {
		err := expect(r, in, phaseSwitched, phaseRetiring)
		r.Phase = phaseRetiring
		return r, "", err
	})
	if err != nil {
		return result{}, err
	}
	// A node that was down may have returned and mapped a volume with the old user before that commit.
	return s.findUses(ctx, in)
}

// findUses makes all running nodes switch, and lists what still needs the old user.
func (s *server) findUses(ctx context.Context, in step) (result, error) {
	state := s.Cluster.State()
	r := load(&state)
	if err := expect(r, in, phaseSwitched, phaseRetiring); err != nil {
		return result{}, err
	}
	responses := s.askAll(ctx, &state, peerFollow, followRequest{Version: version(&state)})
	return result{Rotation: r, Waits: uses(&state, responses, in)}, nil
}

// uses returns a sentence for everything that may need the old user.
func uses(state *core.State, responses []response, in step) []string {
	r := load(state)
	var waits []string
	for _, response := range responses {
		if absence := response.absence(in.AllowDown); absence != "" {
			waits = append(waits, absence)
		}
		if response.Problem != "" || r.replaces(response.User) {
			waits = append(waits, fmt.Sprintf("%s can't switch to client.%s: %s", response.node, r.To, response.Problem))
		}
		for _, service := range response.OldMappings {
			waits = append(waits, fmt.Sprintf("the volume of %s on %s is mapped with the old key: %s", service, response.node, remapAdvice(state, service)))
		}
		for _, svc := range cephServices(&state.Spec) {
			if grant := state.Services[svc.Name].Grant; response.down && grant != nil && grant.Node == response.node {
				waits = append(waits, fmt.Sprintf("%s is down, but may still run %s with the old key: see `keepone status`", response.node, svc.Name))
			}
		}
	}
	for _, svc := range state.Spec.Services {
		for _, operation := range state.RunningOperations(svc.Name) {
			if operation.Kind != core.OperationMove && operation.Kind != core.OperationDrain { // the others run helpers
				waits = append(waits, operation.String()+": wait until that has finished")
			}
		}
		if place := svc.Backup.Place; place.CephConf == "" && place.CephUser == r.From && !in.Keep {
			waits = append(waits, fmt.Sprintf("the backups of %s use client.%s: remove ceph_user from its [service.backup]", svc.Name, r.From))
		}
	}
	return waits
}

// remapAdvice returns the step after which a service's volume is mapped again.
func remapAdvice(state *core.State, service core.ServiceName) string {
	holders := slices.DeleteFunc(state.NodeNames(), func(name core.NodeName) bool { return !state.Spec.MayHold(name, service) })
	if len(holders) < 2 {
		return fmt.Sprintf("run `keepone service stop %s` and `keepone service start %[1]s` at a convenient time", service)
	}
	return fmt.Sprintf("run `keepone switchover %s` at a convenient time", service)
}

// cancel commits that no node will use the new user. The caller may then delete it.
func (s *server) cancel(ctx context.Context, _ requests.Caller, in step, _ func(any) error) (result, error) {
	return s.change(ctx, func(r Rotation) (Rotation, string, error) {
		if r.To == in.To && r.Current == in.To {
			return r, "", rpc.Refuse("the nodes have already switched to client.%s: finish this rotation, and then start another one", in.To)
		}
		err := expect(r, in, phasePreparing, phaseCancelling)
		r.Phase = phaseCancelling
		return r, "", err
	})
}

// finish closes a rotation whose unneeded user was deleted or kept.
func (s *server) finish(ctx context.Context, c requests.Caller, in step, _ func(any) error) (result, error) {
	state := s.Cluster.State()
	r := load(&state)
	if err := expect(r, in, phaseRetiring, phaseCancelling, phaseNone); err != nil || r.Phase == phaseNone {
		return result{Rotation: r}, err
	}
	for user := range sealedKeys.All(&state) {
		if user == r.Current {
			continue
		}
		err := s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
			if _, found := sealedKeys.Get(state, user); !found {
				return nil, nil
			}
			return sealedKeys.Remove(state, user), nil
		})
		if err != nil {
			return result{}, err
		}
	}
	return s.change(ctx, func(r Rotation) (Rotation, string, error) {
		err := expect(r, in, phaseRetiring, phaseCancelling, phaseNone)
		outcome, unneeded := "finished", r.From
		if r.Phase == phaseCancelling {
			outcome, unneeded = "cancelled", r.To
		}
		fate := "deleted"
		if in.Keep {
			fate = "kept"
		}
		r.Phase = phaseNone
		return r, fmt.Sprintf("rotation of the Ceph key %s by %s: client.%s was %s", outcome, c.Name, unneeded, fate), err
	})
}
