package hostfence

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
)

const (
	// hostFenceTimeout limits a front-end's request to fence a host. The leader responds to each request sooner, so it
	// expires only if there is no leader.
	hostFenceTimeout = 5 * time.Minute
	hostFenceAgain   = time.Second // between two attempts to commit it
	// stateLag is how long the State of this node may lack a request that was committed.
	stateLag = 10 * time.Second
	// answerValid is how long a response is reused without a new request. It limits how much a front-end that repeats a
	// request can write to the log and the history. No machine can boot in that time.
	answerValid = 5 * time.Second
)

// hostFences contains, for each node or host, the newest fence request that this daemon has committed. Concurrent equal
// requests wait for its result.
type hostFences struct {
	mu  sync.Mutex
	all map[core.NodeName]*hostFence
	// earlyLogins contains the logins that were started ahead of a fence request.
	earlyLogins map[core.NodeName]*loginAttempt
}

type hostFence struct {
	token string
	ended chan struct{} // closed when the commit has finished
	at    time.Time     // of that end
	err   error         // of the check before the commit, or of the commit
	well  bool          // the check found that the machine may be well
}

// isOver reports whether a new caller needs another request for the machine.
func (f *hostFence) isOver(cluster requests.Cluster, machine core.NodeName, now time.Time) bool {
	select {
	case <-f.ended:
	default:
		return false
	}
	state := cluster.State()
	if r, ok := requestWith(state, f.token); ok {
		// I3: cluster time can go back with a new leader, and the machine may have booted since the response.
		return r.State != core.RequestOpen && state.AgeOf(r.Closed, cluster.Now(), now) > answerValid
	}
	if rpc.IsRefused(f.err) { // perhaps because of another node's request, which this one did not know yet
		_, open := state.OpenHostFence(machine)
		return open || now.Sub(f.at) > answerValid
	}
	return f.err != nil || now.Sub(f.at) > stateLag
}

// FenceHost fences the node or host that the front-end of a service knows as host. It returns when the whole machine is
// proven off, or with the reason why it is not. It waits while the machine may still return.
// Only the holder of the service may call it. The fence continues if the
// caller disconnects.
func (s *Server) FenceHost(ctx context.Context, service core.ServiceName, host string, say func(string)) (api.Answer, error) {
	machine, err := s.machineOf(service, host)
	if err != nil {
		return api.Answer{}, err
	}
	patient, cancel := clock.WithTimeout(ctx, core.PlannedAbsenceWait)
	defer cancel()
	for {
		s.awaitPatience(patient, service, machine, say)
		answer, err := s.FenceHostNow(ctx, service, host, say)
		// A wait may begin during the checks, as after a lost quorum.
		if _, isEarly := errors.AsType[restart.TooEarlyError](err); !isEarly || clock.Pause(patient, patiencePoll) != nil {
			return answer, err
		}
	}
}

// FenceHostNow is FenceHost with a refusal instead of a wait for a machine that may still return.
func (s *Server) FenceHostNow(ctx context.Context, service core.ServiceName, host string, say func(string)) (api.Answer, error) {
	advice := func(machine core.NodeName) string { return ". " + s.afterFailedFence(service, machine) }
	return s.fenceHost(ctx, service, host, say, advice)
}

// FenceForRestart is FenceHostNow without advice, because the Restarter has its own. It returns nil if the host is proven off.
func (s *Server) FenceForRestart(ctx context.Context, service core.ServiceName, host string) error {
	noAdvice := func(core.NodeName) string { return "" }
	answer, err := s.fenceHost(ctx, service, host, func(string) {}, noAdvice)
	if err == nil && answer.State != core.RequestDone {
		err = errors.New(answer.Text)
	}
	return err
}

// fenceHost is FenceHostNow for a caller with its own advice, which is appended to the reason of a failure.
func (s *Server) fenceHost(
	ctx context.Context, service core.ServiceName, host string, say func(string), advice func(core.NodeName) string,
) (api.Answer, error) {
	ctx, cancel := clock.WithTimeout(ctx, hostFenceTimeout)
	defer cancel()
	machine, err := s.machineOf(service, host)
	if err != nil {
		return api.Answer{}, err
	}
	if state := s.Cluster.State(); state.Spec.Host(machine) != nil && state.Rows(opennebula.Guards.Name)[string(machine)].Version == 0 {
		say(fmt.Sprintf("watching for at least %s whether %s runs", hostWatch, machine))
	}
	for tried := false; ; {
		token, well, err := s.requestHostFence(ctx, service, machine)
		if well {
			return api.Answer{}, err
		}
		if err == nil {
			answer, err := requests.Request{Server: s.Server, Token: token, Progress: requests.ProgressTo(say)}.Follow(ctx)
			if err != nil {
				err = fmt.Errorf("%s is not fenced yet. `keepone status` shows its fence: %w", machine, err)
			}
			if answer.State == core.RequestFailed {
				answer.Text = fmt.Sprintf("%s is not fenced: %s%s", machine, strings.TrimSuffix(answer.Text, "."), advice(machine))
			}
			return answer, err
		}
		if rpc.IsRefused(err) {
			// another node's request may be open that this one does not know yet
			if tried {
				return api.Answer{}, err
			}
			tried = true
		} else {
			say(fmt.Sprintf("%s is not fenced yet: %v", machine, err))
		}
		if clock.Pause(ctx, hostFenceAgain) != nil {
			return api.Answer{}, fmt.Errorf("%s is not fenced: %w", machine, err)
		}
	}
}

const vmsStay = "Its virtual machines stay as they are"

// afterFailedFence returns what an operator can do so that the virtual machines of a lost host start
// elsewhere.
func (s *Server) afterFailedFence(service core.ServiceName, machine core.NodeName) string {
	reconcile := fmt.Sprintf("`keepone opennebula reconcile %s --apply`", service)
	state := s.Cluster.State()
	if state.Spec.Host(machine) != nil {
		return vmsStay + fmt.Sprintf(". Fix the cause, then run on a node: %s", reconcile)
	}
	return vmsStay + fmt.Sprintf(". Fix the cause, or make sure that %[1]s is off and run `keepone fence confirm %[1]s`. Then run on a node: %[2]s", machine, reconcile)
}

// machineOf returns the machine that the service's front-end knows as host. It returns an error if this
// node does not hold the service.
func (s *Server) machineOf(service core.ServiceName, host string) (core.NodeName, error) {
	state := s.Cluster.State()
	if g := state.Services[service].Grant; g == nil || g.Node != s.Node {
		return "", rpc.Refuse("nothing was done, because %s is leaving %s: try again when it runs on another node", service, s.Node)
	}
	machine, known := opennebula.MachineOf(&state, host)
	if !known {
		return "", rpc.Refuse("keepone does not know the host %q: set host_name of its [[node]] in the cluster document, or add a [[host]]", core.Truncate(host, access.MaxHostName))
	}
	return machine, nil
}

// requestHostFence returns the token of an open request to fence the machine. It commits one if there is
// none. well: it has not, because the machine may be well.
func (s *Server) requestHostFence(ctx context.Context, service core.ServiceName, machine core.NodeName) (token string, well bool, err error) {
	f, first := s.joinHostFence(ctx, machine)
	if first {
		s.Go(func(daemon context.Context) { // the others wait for it, so it must not end with the first caller
			defer close(f.ended)
			f.err = s.checkLost(daemon, service, machine)
			if f.err != nil {
				f.well = rpc.CodeOf(f.err) != rpc.CodeNoQuorum
			} else {
				f.err = s.Commit(daemon, core.AddRequest{
					RequestKind: core.RequestHostFence, Service: service, Node: machine, Token: f.token, By: "front-end " + string(service),
				})
			}
			f.at = clock.Now(daemon)
		})
	}
	if _, err := clock.Wait(ctx, clock.Ever, f.ended); err != nil {
		return "", false, fmt.Errorf("commit request: %w", err)
	}
	if _, committed := requestWith(s.Cluster.State(), f.token); committed {
		return f.token, false, nil // also if the leader was lost before it could confirm that
	}
	return f.token, f.well, f.err
}

// joinHostFence returns the request that a caller follows. first: the caller has to commit it.
func (s *Server) joinHostFence(ctx context.Context, machine core.NodeName) (f *hostFence, first bool) {
	s.hostFences.mu.Lock()
	defer s.hostFences.mu.Unlock()
	now := clock.Now(ctx)
	f = s.hostFences.all[machine]
	if f != nil && !f.isOver(s.Cluster, machine, now) {
		return f, false
	}
	f = &hostFence{at: now, ended: make(chan struct{})}
	if s.hostFences.all == nil {
		s.hostFences.all = map[core.NodeName]*hostFence{}
	}
	s.hostFences.all[machine] = f
	state := s.Cluster.State()
	if open, ok := state.OpenHostFence(machine); ok { // of an earlier holder, or an earlier daemon
		f.token = open.Token
		close(f.ended)
		return f, false
	}
	f.token = s.Token()
	return f, true
}

// HostState returns whether the machine that the front-end of a service knows as host is fenced now.
func (s *Server) HostState(ctx context.Context, service core.ServiceName, host string) (opennebula.HostState, error) {
	machine, err := s.machineOf(service, host)
	if err != nil {
		return opennebula.HostState{}, err
	}
	view, err := s.LeaderView(ctx)
	if err != nil {
		return opennebula.HostState{}, err
	}
	return s.hostState(ctx, s.Cluster.State(), view, machine), nil
}

// HostStates returns the state of every node and host that may run virtual machines.
func (s *Server) HostStates(ctx context.Context) ([]opennebula.HostState, error) {
	view, err := s.LeaderView(ctx)
	if err != nil {
		return nil, err
	}
	state := s.Cluster.State()
	var machines []core.NodeSpec
	for _, m := range state.Spec.Machines() {
		if !m.Witness {
			machines = append(machines, m)
		}
	}
	states := make([]opennebula.HostState, len(machines))
	var readings clock.Group
	for i, m := range machines {
		readings.Go(ctx, func(ctx context.Context) { states[i] = s.hostState(ctx, state, view, m.Name) })
	}
	readings.Wait()
	return states, nil
}

// hostState returns whether a machine is fenced now. It reads the BMC unless the proof is new, because the machine may have
// been powered on since.
func (s *Server) hostState(ctx context.Context, state core.State, view core.View, machine core.NodeName) opennebula.HostState {
	out := opennebula.HostState{Name: machine, State: string(state.Nodes[machine].State)}
	if spec := state.Spec.Machine(machine); spec != nil {
		out.HostName = spec.HostName
	}
	if state.Spec.Host(machine) != nil {
		out.Outside, out.State = true, opennebula.HostNotFenced
	}
	proof, proven := state.LastProof(machine)
	if !proven {
		return out
	}
	m := hoststate.Read(ctx, &state, view, machine, s.IsOff, s.Cluster.Now)
	switch {
	case m.State == hoststate.Off:
		out.State, out.Fenced = string(core.NodeFenced), true
		out.Text = proof.Reading
		return out
	case m.BMC.Failure != "":
		out.Text = "it was fenced, and its BMC does not confirm now that it is off: it reports " + m.BMC.Failure
	default:
		out.Text = "it was fenced, and has been powered on since"
	}
	switch {
	case out.Outside:
	case view.Nodes[machine].Live == core.LiveOnline:
		out.State = string(core.NodeOnline)
	default:
		out.State = string(core.NodeDown)
	}
	return out
}

// requestWith returns the request with the token. It returns false if State does not have it.
func requestWith(state core.State, token string) (core.Request, bool) {
	for _, r := range state.Requests {
		if r.Token == token {
			return r, true
		}
	}
	return core.Request{}, false
}
