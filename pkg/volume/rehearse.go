package volume

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/admin/plugin"
	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/systemd"
	"github.com/keepone-ha/keepone/pkg/node/container"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/volume/rehearsal"
)

// MethodRehearse runs an operator's command in a clone of a service: RehearseRequest → api.Progress and api.Output
// lines → Rehearsed. It is canceled when its caller disconnects.
const MethodRehearse = "rehearse"

// RehearseRequest requests a run of the command in a clone of the service.
type RehearseRequest struct {
	Service  core.ServiceName
	Snapshot string // of the service's volume; empty: a new one
	Command  []string
}

// Rehearsed is the result of a rehearsal that was executed.
type Rehearsed struct {
	Node    core.NodeName
	Failure string // why it failed; empty if command and probes succeeded
	Exit    int    // exit code of the command
	Left    string // what could not be removed, and why; empty if nothing is left
	// NoProbe is true if no probe was run, because all probes of the service only warn.
	NoProbe bool `json:",omitempty"`
}

// workRehearse makes a node run a rehearsal.
const workRehearse = "rehearse"

// Rehearse executes a rehearsal on this node, see rehearsal.Runner.
type Rehearse func(ctx, daemon context.Context, o rehearsal.Order, say func(string), out io.Writer) (result rehearsal.Result, left, err error)

// rehearse makes a node run a command in a clone of the service. The rehearsal is canceled when its caller disconnects.
func (s *Server) rehearse(ctx context.Context, c requests.Caller, request RehearseRequest, send func(any) error) (Rehearsed, error) {
	if err := s.needsSnapshots(request.Service, "a rehearsal"); err != nil {
		return Rehearsed{}, err
	}
	if len(request.Command) == 0 {
		return Rehearsed{}, rpc.Refuse("a rehearsal needs a command")
	}
	node, err := s.rehearsalNode(ctx, request.Service)
	if err != nil {
		return Rehearsed{}, err
	}
	send = requests.TimedFrom(ctx, send)
	requests.NewProgress(ctx, send).Say(fmt.Sprintf("rehearse on %s", node))
	return requests.AskCancellable[Rehearsed](ctx, s.Server, c, node, workRehearse, request, send)
}

// rehearsalNode returns this node if it may run the service and does not. Otherwise it returns the
// best other candidate. A clone on a LUN runs beside the service.
func (s *Server) rehearsalNode(ctx context.Context, service core.ServiceName) (core.NodeName, error) {
	state := s.Cluster.State()
	if state.Spec.Service(service) == nil {
		return "", requests.NoService(service)
	}
	holder := core.NodeName("")
	if g := state.Services[service].Grant; g != nil {
		holder = g.Node
	}
	if state.Spec.Service(service).Volume.Thin {
		if holder == "" {
			return "", rpc.Refuse("only the holder can use the clones of a LUN, and no node holds %s: `keepone service start %[1]s` first", service)
		}
		return holder, nil
	}
	fit := func(node core.NodeName) bool {
		return node != holder && state.Nodes[node].State == core.NodeOnline && state.Spec.MayHold(node, service)
	}
	if fit(s.Node) {
		return s.Node, nil
	}
	facts := s.Facts(ctx)
	nodes, _ := core.Candidates(state, facts.View, facts.Now, service, holder)
	for _, n := range state.Spec.Nodes { // one that can't take the service now may still rehearse
		nodes = append(nodes, n.Name)
	}
	if i := slices.IndexFunc(nodes, fit); i >= 0 {
		return nodes[i], nil
	}
	return "", rpc.Refuse("a rehearsal needs a node that may run %s, is online and does not run it: there is none. `keepone status` shows the nodes", service)
}

// rehearseHere is the work on the chosen node.
func (s *Server) rehearseHere(daemon context.Context, by string, request RehearseRequest, say func(string)) (Rehearsed, error) {
	ctx, end := requests.CancelWithCaller(daemon)
	defer end()
	state := s.Cluster.State()
	spec := state.Spec.Service(request.Service)
	if spec == nil {
		return Rehearsed{}, requests.NoService(request.Service)
	}
	ctx, cancel := clock.WithCancelCause(ctx)
	defer clock.Go(ctx, func(ctx context.Context) { s.endWhenHeld(ctx, request.Service, cancel) })()
	defer cancel(nil)
	rehearsing, err := s.Begin(daemon, by, core.OperationRehearsal, request.Service, "")
	if err != nil {
		return Rehearsed{}, err
	}
	defer rehearsing.End()
	s.Log.Info("rehearsal started", "service", string(request.Service), "by", by)
	order := rehearsal.Order{Service: *spec, Snapshot: request.Snapshot, Command: request.Command}
	result, left, err := s.Rehearse(ctx, daemon, order, say, requests.Output(ctx, say))
	outcome := "passed"
	switch {
	case errors.Is(err, rehearsal.ErrBusy):
		return Rehearsed{}, rpc.Refuse("%s is already rehearsing %s: wait until that has finished", s.Node, request.Service)
	case err != nil:
		outcome = "not done: " + err.Error()
	case result.Failure != "":
		outcome = "failed: " + result.Failure
	}
	answer := Rehearsed{Node: s.Node, Failure: result.Failure, Exit: result.Exit, NoProbe: result.NoProbe}
	if left != nil {
		answer.Left = left.Error()
		outcome += "; the clone is not removed: " + answer.Left
	}
	s.AddEvent(daemon, core.AddEvent{
		EventKind: core.EventVolume, Service: request.Service, Node: s.Node, Reason: fmt.Sprintf("rehearsal in a clone, requested by %s: %s", by, outcome),
	})
	return answer, errors.Join(err, leftOf(err, left))
}

// endWhenHeld cancels the rehearsal if the service itself moves to this node. On a LUN it cancels the rehearsal if
// the service leaves this node.
func (s *Server) endWhenHeld(ctx context.Context, service core.ServiceName, end context.CancelCauseFunc) {
	for {
		state, changed := s.Cluster.Watch()
		g, spec := state.Services[service].Grant, state.Spec.Service(service)
		isHeldHere := g != nil && g.Node == s.Node
		isActiveHere := isHeldHere && (g.Phase == core.PhaseStarting || g.Phase == core.PhaseRunning)
		// The clone of a thin volume is in the service's pool, which only the holder may use.
		needsHolder := spec != nil && spec.Volume.Thin
		switch {
		case needsHolder && !isActiveHere:
			end(fmt.Errorf("the rehearsal was cancelled because %s is leaving %s: repeat the command", service, s.Node))
			return
		case isHeldHere && !needsHolder:
			end(fmt.Errorf("the rehearsal was cancelled because %s itself moved to %s: repeat the command", service, s.Node))
			return
		}
		if _, err := clock.Wait(ctx, clock.Ever, changed); err != nil {
			return
		}
	}
}

// leftOf returns what is left after a rehearsal that did not take place. Otherwise the response has it.
func leftOf(err, left error) error {
	if err == nil || left == nil {
		return nil
	}
	return fmt.Errorf("the clone is not removed: %w", left)
}

// OwnSnapshots implements rehearsal.Snapshots.
type OwnSnapshots struct{ *Server }

// rehearsals is the caller of requests for snapshots that an operator did not name.
var rehearsals = requests.Caller{Name: "a rehearsal", Access: rpc.AccessChange}

// Take implements rehearsal.Snapshots.
func (o OwnSnapshots) Take(ctx context.Context, service core.ServiceName, name string) error {
	_, err := o.TakeSnapshot(ctx, rehearsals, service, name, func(string) {})
	return err
}

// Remove implements rehearsal.Snapshots.
func (o OwnSnapshots) Remove(ctx context.Context, service core.ServiceName, name string) error {
	all, err := o.Snapshots(ctx, service)
	if err != nil || !slices.ContainsFunc(all, func(s ceph.Snapshot) bool { return s.Name == name }) {
		return err
	}
	return o.RemoveSnapshot(ctx, rehearsals, service, name)
}

// newRehearsals returns the part that runs clones of services on a daemon's node.
func newRehearsals(d *plugin.Daemon) *rehearsal.Runner {
	r := &rehearsal.Runner{Config: rehearsal.Config{
		Node: d.File.Name, Ceph: d.Ceph, DataDir: d.File.DataDir, RunDir: d.File.RunDir, CgroupRoot: d.File.CgroupRoot, Log: d.Log,
		Start: func(ctx context.Context, job rehearsal.Job, say func(string)) (rehearsal.Clone, error) {
			return rehearsal.StartHelper(ctx, d.Helpers, job, say)
		},
		Exec: func(ctx context.Context, clone rehearsal.CloneRun, argv []string, out io.Writer) (int, error) {
			return d.Containers.Stream(ctx, clone.Dir, argv, out)
		},
		Boot: func(ctx context.Context, clone rehearsal.CloneRun) error {
			return bootOf(ctx, d.Containers.In(clone.Dir), clone.InitPID)
		},
		Probe: func(ctx context.Context, service core.ServiceSpec, clone rehearsal.CloneRun) error {
			return d.Services.ProbeClone(ctx, service, d.Containers.In(clone.Dir), clone.InitPID)
		},
		Faults: func(ctx context.Context, clone rehearsal.CloneRun) ([]string, error) {
			return d.Inspector.Faults(ctx, d.Containers.In(clone.Dir))
		},
		Broken: d.Inspector.Broken,
	}}
	if systemd.Running() && d.File.CgroupRoot == release.DefaultCgroupRoot {
		r.Scope = func(service core.ServiceName) string {
			return filepath.Join(filepath.Dir(d.File.CgroupRoot), "system.slice", "keepone-rehearsal-"+string(service)+".scope")
		}
	}
	return r
}

// bootOf queries whether the clone's systemd has started its units. Other init systems can't be queried.
func bootOf(ctx context.Context, exec container.Exec, initPID int) error {
	executable, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", initPID))
	if err != nil {
		return fmt.Errorf("the clone's init has exited: %w", err)
	}
	if filepath.Base(executable) != "systemd" {
		return nil
	}
	_, out, err := exec(ctx, []string{"/bin/systemctl", "is-system-running"})
	if err != nil {
		return rehearsal.ErrBooting
	}
	return parseBoot(out)
}

// parseBoot reads what `systemctl is-system-running` prints. Before systemd responds, that is an error.
func parseBoot(out string) error {
	switch state, _, _ := strings.Cut(strings.TrimSpace(out), "\n"); state {
	case "running", "degraded": // degraded: a unit has failed, as some do without a network
		return nil
	case "maintenance":
		return errors.New("its systemd is in emergency mode")
	}
	return rehearsal.ErrBooting
}
