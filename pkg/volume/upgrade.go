package volume

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/container"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// MethodUpgrade runs an operator's command in a running service: UpgradeRequest → api.Progress and api.Output lines
// → Upgraded. It is canceled when its caller disconnects.
const MethodUpgrade = "upgrade"

// UpgradeRequest requests a run of the command in the container of the running service, between a snapshot and a
// restart.
type UpgradeRequest struct {
	Service core.ServiceName
	Command []string
	// AutoRollback returns to the state before the command if the upgrade fails or is interrupted.
	AutoRollback bool `json:",omitempty"`
}

// Upgraded is the result of an upgrade whose command was started.
type Upgraded struct {
	Snapshot string // has the volume as it was before the command
	Failure  string // why it failed; empty if the command succeeded, and the service passed its probes
	Exit     int    // exit code of the command
	// Saved is the snapshot with the failed state after an automatic rollback, or "" if there was none.
	Saved string `json:",omitempty"`
	// NotRolledBack is why the automatic rollback failed.
	NotRolledBack string `json:",omitempty"`
}

const (
	// workCommand makes the holder run an operator's command in the container.
	workCommand = "command"
	// CommandTimeout limits the command, during which failing probes have no consequence.
	CommandTimeout = 4 * time.Hour
	// writeBackTimeout is the timeout for the write-back of what a command has written, also on slow disks.
	writeBackTimeout = 10 * time.Minute
	// lostHolderTimeout is how long an upgrade waits for the failover if the holder is lost.
	lostHolderTimeout = 3 * time.Minute
)

// RunCommand runs a command in the container of a service that this node holds, and returns its exit code. Until
// the command exits, failing probes neither restart nor move the service.
type RunCommand func(ctx context.Context, service core.ServiceName, argv []string, out io.Writer) (int, error)

// commandOrder is what the holder gets.
type commandOrder struct {
	Service core.ServiceName
	Command []string
}

// commandHere is the holder's part of an upgrade.
func (s *Server) commandHere(daemon context.Context, by string, order commandOrder, say func(string)) (exit int, err error) {
	if holder, err := s.HolderOf(order.Service); err != nil || holder != s.Node {
		return -1, errors.Join(rpc.Refuse("%s has just moved away from %s: repeat the command", order.Service, s.Node), err)
	}
	ctx, end := requests.CancelWithCaller(daemon)
	defer end()
	ctx, cancel := clock.WithTimeout(ctx, CommandTimeout)
	defer cancel()
	s.Log.Info("an operator's command is running in the container; failed probes are ignored meanwhile", "service", string(order.Service), "by", by)
	exit, err = s.RunCommand(ctx, order.Service, order.Command, requests.Output(ctx, say))
	s.Log.Info("the operator's command has exited", "service", string(order.Service), "code", exit, "err", err)
	if err != nil || exit != 0 {
		return exit, err
	}
	// I8: a failover from now on counts as the restart, so the next holder must find all of the upgrade.
	ctx, stop := clock.WithTimeout(daemon, writeBackTimeout)
	defer stop()
	if err := s.Jobs.WriteBack(ctx, order.Service); err != nil {
		return -1, fmt.Errorf("the command succeeded, but its changes may not be in its storage: %w", err)
	}
	return 0, nil
}

// upgrade runs a command in the container of a running service, between a snapshot and a restart. The command is
// canceled when the caller disconnects, but the steps after it are not.
func (s *Server) upgrade(ctx context.Context, c requests.Caller, request UpgradeRequest, send func(any) error) (Upgraded, error) {
	if err := s.needsSnapshots(request.Service, "an upgrade with a snapshot"); err != nil {
		return Upgraded{}, err
	}
	state := s.Cluster.State()
	g := state.Services[request.Service].Grant
	switch {
	case len(request.Command) == 0:
		return Upgraded{}, rpc.Refuse("an upgrade needs a command")
	case state.Spec.Service(request.Service) == nil:
		return Upgraded{}, requests.NoService(request.Service)
	case g == nil || g.Phase != core.PhaseRunning:
		return Upgraded{}, rpc.Refuse("%s must be running and responding before its upgrade: `keepone service start %[1]s` first", request.Service)
	case state.Maintenance.On:
		return Upgraded{}, rpc.Refuse("maintenance mode is on, so %s is not restarted: run `keepone maintenance off` first", request.Service)
	}
	if err := s.checkMains(&state); err != nil {
		return Upgraded{}, err
	}
	return requests.DetachSending(ctx, s.Server, send, func(daemon context.Context, send func(any) error) (Upgraded, error) {
		return s.upgradeOn(ctx, daemon, c, g.Node, request, send)
	})
}

// checkMains refuses an upgrade on battery, because the shutdown of the cluster would not wait for it.
func (s *Server) checkMains(state *core.State) error {
	if s.OnBattery == nil {
		return nil
	}
	if upses := s.OnBattery(state); len(upses) > 0 {
		return rpc.Refuse("%s on battery, and a shutdown would interrupt the upgrade: repeat the command when mains power is back. `keepone power status` shows details",
			phrase.Plural(len(upses), "UPS "+upses[0]+" is", "the UPSes "+phrase.Enumerate(upses, "and")+" are"))
	}
	return nil
}

// upgradeOn executes the upgrade. ctx is canceled when the caller disconnects.
func (s *Server) upgradeOn(ctx, daemon context.Context, c requests.Caller, holder core.NodeName, request UpgradeRequest, send func(any) error) (Upgraded, error) {
	send = requests.TimedFrom(daemon, send)
	progress := requests.NewProgress(daemon, send)
	upgrade, err := s.Begin(daemon, c.Name+" on "+string(s.Node), core.OperationUpgrade, request.Service, "")
	if err != nil {
		return Upgraded{}, err
	}
	defer upgrade.End()
	result := Upgraded{Snapshot: "before-upgrade-" + core.TimeInName(clock.Now(daemon))}
	failedBefore, known := s.Inspector.FaultsOf(daemon, c, request.Service)
	progress.Say("take snapshot " + result.Snapshot)
	if _, err := s.takeSnapshotWithin(daemon, c, snapshotOrder{Service: request.Service, Name: result.Snapshot, Within: upgrade.Token}, func(string) {}); err != nil {
		return Upgraded{}, fmt.Errorf("the command was not run: %w", err)
	}
	record := UnfinishedUpgrade{Operation: upgrade.Token, Snapshot: result.Snapshot, AutoRollback: request.AutoRollback, Began: s.Cluster.State().Now}
	if err := s.recordUpgrade(daemon, request.Service, record); err != nil {
		s.withdrawUpgrade(daemon, request.Service, upgrade.Token) // a commit without a response may have succeeded
		return Upgraded{}, fmt.Errorf("the command was not run: %w", err)
	}
	// The snapshot may have waited for a failover. A command that is sent to the lost holder would count as interrupted.
	if current := s.Cluster.State().Services[request.Service].Grant; current != nil {
		holder = current.Node
	}
	progress.Say(fmt.Sprintf("run the command in the container on %s", holder))
	ran := s.runOf(request.Service)
	exit, err := requests.AskCancellable[int](ctx, s.Server, c, holder, workCommand, commandOrder{request.Service, request.Command}, send)
	if rpc.IsRefused(err) { // nothing was changed, so that there is nothing to roll back
		s.withdrawUpgrade(daemon, request.Service, upgrade.Token)
		return Upgraded{}, fmt.Errorf("the command was not run: %w", err)
	}
	outcome := upgradeOutcome{}
	result.Exit = exit
	switch {
	case err != nil:
		outcome = upgradeOutcome{failure: err.Error(), needsRollback: true}
	case exit != 0:
		outcome = upgradeOutcome{failure: fmt.Sprintf("the command failed with exit code %d", exit), needsRollback: true}
	default:
		record.Applied = true
		if err := s.keepUpgrade(daemon, request.Service, record); errors.Is(err, errTakenOver) {
			return Upgraded{}, err
		}
		outcome = s.restartUpgraded(daemon, c, request.Service, ran, upgrade.Token, send)
	}
	if outcome.failure == "" && known {
		failed, _ := s.Inspector.FaultsOf(daemon, c, request.Service)
		if why := s.Inspector.Broken(failedBefore, failed); why != "" {
			outcome = upgradeOutcome{failure: "after the command and a restart, " + why, needsRollback: true}
		}
	}
	result.Failure = outcome.failure
	text := "succeeded"
	if result.Failure != "" {
		text = "failed: " + result.Failure
	}
	s.AddEvent(daemon, core.AddEvent{EventKind: core.EventVolume, Service: request.Service, Node: s.Node, Reason: fmt.Sprintf(
		"upgrade by a command in the container, requested by %s on %s: %s. Snapshot %s contains the previous state", c.Name, s.Node, text, result.Snapshot)})
	if result.Failure == "" {
		_ = s.updateUpgrade(daemon, request.Service, upgrade.Token, nil)
		return result, nil
	}
	record.Applied = !outcome.needsRollback
	record.Reported = true
	err = s.keepUpgrade(daemon, request.Service, record)
	if errors.Is(err, errTakenOver) {
		return Upgraded{}, fmt.Errorf("the upgrade failed: %s; %w", result.Failure, err)
	}
	if !outcome.needsRollback || !request.AutoRollback {
		return result, nil
	}
	if err == nil {
		progress.Say(fmt.Sprintf("the upgrade failed: %s; roll back", result.Failure))
		result.Saved, err = s.rollBackUpgrade(daemon, c, request.Service, result.Snapshot, upgrade.Token, send)
	}
	if err != nil {
		result.NotRolledBack = s.explainNoRollback(err)
		return result, nil
	}
	_ = s.updateUpgrade(daemon, request.Service, upgrade.Token, nil)
	return result, nil
}

// explainNoRollback returns why an automatic rollback has failed. An orderly stop turns maintenance mode on.
func (s *Server) explainNoRollback(err error) string {
	state := s.Cluster.State()
	if state.Maintenance.On {
		return err.Error() + ". If a shutdown of the cluster is the cause, keepone rolls back when the cluster starts again"
	}
	return err.Error()
}

// rollBackUpgrade returns the snapshot with the failed state. If the holder was lost, or an operator's
// failover is taking the service from it, it first waits until the cluster has dealt with that.
func (s *Server) rollBackUpgrade(ctx context.Context, c requests.Caller, service core.ServiceName, to, within string, send func(any) error) (string, error) {
	for began := clock.Now(ctx); ; {
		_, err := s.HolderOf(service)
		state := s.Cluster.State()
		if o, excluded := state.Excluding(service, core.OperationRollback, within); excluded && o.Kind == core.OperationMove {
			err = core.ExcludedBy(o, core.OperationRollback)
		}
		if err == nil {
			break
		}
		if clock.Since(ctx, began) >= lostHolderTimeout {
			return "", err
		}
		if err := clock.Pause(ctx, requests.FollowEvery); err != nil {
			return "", err
		}
	}
	done, err := s.rollBackWithin(ctx, c, RollbackRequest{Service: service, To: to}, within, send)
	if err == nil && done.Answer.State != core.RequestDone {
		err = errors.New(done.Answer.Text)
	}
	return done.Saved, err
}

// upgradeOutcome describes why an upgrade has failed. The zero value means success.
type upgradeOutcome struct {
	failure       string
	needsRollback bool // by the command, so that a rollback repairs it
}

// serviceRun identifies one run of a service.
type serviceRun struct {
	epoch core.Epoch
	run   int
}

func (s *Server) runOf(service core.ServiceName) serviceRun {
	if g := s.Cluster.State().Services[service].Grant; g != nil {
		return serviceRun{g.Epoch, g.Run}
	}
	return serviceRun{}
}

// restartUpgraded restarts the service after a command that succeeded in the run `ran`, and waits until
// it passes its probes. A failover since the command counts as the restart.
func (s *Server) restartUpgraded(ctx context.Context, c requests.Caller, service core.ServiceName, ran serviceRun, within string, send func(any) error) upgradeOutcome {
	var err error
	since := s.Cluster.State().Now
	if s.runOf(service) == ran {
		var answer api.Answer
		answer, err = s.DoWithin(ctx, c, api.Request{Kind: core.RequestRestart, Service: service}, within, send)
		if err == nil && answer.State == core.RequestDone {
			return upgradeOutcome{}
		}
	}
	state, answers := s.awaitLaterRun(ctx, service, ran, since)
	svc := state.Services[service]
	where := requests.WhereIs(state, service)
	switch {
	case answers:
		return upgradeOutcome{}
	case svc.Stopped:
		return upgradeOutcome{failure: fmt.Sprintf("the command succeeded, and an operator has stopped %s meanwhile", service)}
	case svc.Grant == nil: // no node could start it, whatever its volume has
		return upgradeOutcome{failure: fmt.Sprintf("the command succeeded, but no node can start %s: %s", service, where)}
	case svc.Grant.Epoch == ran.epoch && svc.Grant.Run == ran.run && svc.Grant.Phase == core.PhaseRunning:
		return upgradeOutcome{failure: fmt.Sprintf("the command succeeded, but %s was not restarted: %v. `keepone service restart %[1]s` does that", service, err)}
	}
	return upgradeOutcome{failure: fmt.Sprintf("after the command and a restart, %s does not respond: %s%s", service, where, lastRunFailure(svc)), needsRollback: true}
}

func lastRunFailure(svc core.Service) string {
	if len(svc.Failures) == 0 {
		return ""
	}
	last := svc.Failures[len(svc.Failures)-1]
	return fmt.Sprintf(" (%s: %s)", last.Node, last.Reason)
}

// failsToStart reports whether the restart on the same node has failed, or two starts anywhere. The
// loss of the holder alone is neither.
func failsToStart(svc core.Service, ran serviceRun, since core.Time) bool {
	failures := 0
	for _, f := range svc.Failures {
		if f.At > since {
			failures++
		}
	}
	g := svc.Grant
	if g == nil { // the cause may be that no node can take the service
		return false
	}
	restartFailed := failures > 0 && g.Epoch == ran.epoch && g.Run > ran.run+1
	return failures > 1 || restartFailed
}

// awaitLaterRun waits until the service responds in a later run than ran. It gives up when an operator stops the
// service, when starts after since fail, or when a failover and a start would have finished.
func (s *Server) awaitLaterRun(ctx context.Context, service core.ServiceName, ran serviceRun, since core.Time) (core.State, bool) {
	limit := lostHolderTimeout
	state := s.Cluster.State()
	if spec := state.Spec.Service(service); spec != nil {
		limit += spec.StartLimit
	}
	for began := clock.Now(ctx); ; {
		state, changed := s.Cluster.Watch()
		svc := state.Services[service]
		g := svc.Grant
		later := g != nil && (g.Epoch > ran.epoch || (g.Epoch == ran.epoch && g.Run > ran.run))
		if later && g.Phase == core.PhaseRunning {
			return state, true
		}
		runsOnline := g != nil && g.Phase == core.PhaseRunning && state.Nodes[g.Node].State == core.NodeOnline
		if runsOnline { // the same run continues, so no later one follows
			return state, false
		}
		if svc.Stopped || failsToStart(svc, ran, since) || clock.Since(ctx, began) >= limit {
			return state, false
		}
		if _, err := clock.Wait(ctx, requests.FollowEvery, changed); err != nil {
			return state, false
		}
	}
}

// runInService runs an operator's command in a service's container on this node. Until it exits, failing probes
// neither restart nor move the service. It refuses a command that can't begin: nothing has changed then, and an
// upgrade is not undone.
func runInService(ctx context.Context, containers *container.Containers, service core.ServiceName, argv []string, out io.Writer) (int, error) {
	resume, ok := containers.Suspend(service)
	if !ok {
		return -1, rpc.Refuse("another operator's command is running in the container of %s", service)
	}
	defer resume()
	if err := mayRunIn(containers.RunDir, service); err != nil {
		return -1, err
	}
	return containers.Stream(ctx, containers.Dir(service), argv, out)
}

// mayRunIn refuses a command for a container that does not run on this node.
func mayRunIn(runDir string, service core.ServiceName) error {
	record, err := release.Load(runDir, service)
	runs := false
	if err == nil {
		runs, err = record.Init.Alive()
	}
	if runs && err == nil {
		return nil
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return rpc.Refuse("it is not known whether the container of %s runs here: %v", service, err)
	}
	return rpc.Refuse("the container of %s does not run on this node now: repeat the command when %[1]s responds", service)
}
