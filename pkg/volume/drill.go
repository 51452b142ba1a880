package volume

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/volume/rehearsal"
)

// MethodDrillRestore restores the newest backup as a test. It is canceled when its caller disconnects.
const MethodDrillRestore = "drill-restore" // DrillRequest → Progress lines → RestoreDrilled

// DrillRequest requests a test restore of the newest backup.
type DrillRequest struct {
	Service core.ServiceName
	From    *core.BackupPlace `json:",omitempty"` // nil: the place in the cluster document
}

// RestoreDrilled is the result of a restore drill that was executed.
type RestoreDrilled struct {
	Node    core.NodeName
	From    string        // the place
	Backup  time.Time     // when the backup was made; zero if it was not restored
	Age     time.Duration // at the beginning of the drill
	Restore time.Duration // that it took
	Start   time.Duration // until the service passed its probes
	Failure string        // empty if the backup works
	Left    string        // what could not be removed, and why; empty if nothing is left
	// NoProbe is true if no probe was run, because all probes of the service only warn.
	NoProbe bool `json:",omitempty"`
}

// workDrillRestore makes a node run a restore drill.
const workDrillRestore = "drill-restore"

// DrillRestore executes a restore drill on this node, see rehearsal.Runner.Drill.
type DrillRestore func(ctx, daemon context.Context, service core.ServiceSpec, from core.BackupPlace, say func(string)) (result rehearsal.Drilled, left, err error)

// drillRestore makes a node restore and start the newest backup. The drill is canceled when its caller disconnects.
func (s *Server) drillRestore(ctx context.Context, c requests.Caller, request DrillRequest, send func(any) error) (RestoreDrilled, error) {
	if err := s.needsSnapshots(request.Service, "a restore drill"); err != nil {
		return RestoreDrilled{}, err
	}
	state := s.Cluster.State()
	spec := state.Spec.Service(request.Service)
	if spec == nil {
		return RestoreDrilled{}, requests.NoService(request.Service)
	}
	if request.From == nil {
		request.From = &spec.Backup.Place
	}
	if request.From.To == "" {
		return RestoreDrilled{}, rpc.Refuse("the cluster document has no [service.backup] destination for %s: specify the location of its backups with --from", request.Service)
	}
	if err := request.From.Check(); err != nil {
		return RestoreDrilled{}, rpc.Refuse("%v", err)
	}
	node, err := s.rehearsalNode(ctx, request.Service)
	if err != nil {
		return RestoreDrilled{}, err
	}
	send = requests.TimedFrom(ctx, send)
	requests.NewProgress(ctx, send).Say(fmt.Sprintf("restore the newest backup from %s on %s", request.From, node))
	return requests.AskCancellable[RestoreDrilled](ctx, s.Server, c, node, workDrillRestore, request, send)
}

// drillRestoreHere is the work on the chosen node.
func (s *Server) drillRestoreHere(daemon context.Context, by string, request DrillRequest, say func(string)) (RestoreDrilled, error) {
	ctx, end := requests.CancelWithCaller(daemon)
	defer end()
	state := s.Cluster.State()
	spec := state.Spec.Service(request.Service)
	if spec == nil || request.From == nil {
		return RestoreDrilled{}, requests.NoService(request.Service)
	}
	from, err := s.openPlace(*request.From)
	if err != nil {
		return RestoreDrilled{}, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer clock.Go(ctx, func(ctx context.Context) { s.endWhenHeld(ctx, request.Service, cancel) })()
	defer cancel(nil)
	s.Log.Info("restore drill started", "service", string(request.Service), "from", from.String(), "by", by)
	began := time.Now()
	result, left, err := s.DrillRestore(ctx, daemon, *spec, from, say)
	if result.Failure != "" {
		s.noteFailedRestore(ctx, request.Service, from)
	}
	answer := RestoreDrilled{
		Node: s.Node, From: from.String(), Backup: result.Backup, Restore: result.Restore, Start: result.Start, Failure: result.Failure,
		NoProbe: result.NoProbe,
	}
	if !result.Backup.IsZero() {
		answer.Age = began.Sub(result.Backup)
	}
	if errors.Is(err, rehearsal.ErrBusy) {
		return answer, rpc.Refuse("%s is already rehearsing %s: wait until that has finished", s.Node, request.Service)
	}
	outcome := "passed with the backup of " + result.Backup.UTC().Format(time.RFC3339)
	switch {
	case err != nil:
		outcome = "not done: " + err.Error()
	case result.Failure != "":
		outcome = "failed: " + result.Failure
	}
	if left != nil {
		answer.Left = left.Error()
		outcome += "; the restored volume is not removed: " + answer.Left
	}
	facts := history.RestoreDrillPassed.Facts()
	if err != nil || result.Failure != "" {
		facts = history.RestoreDrillFailed.Facts()
	}
	facts.By = by
	s.AddEvent(daemon, core.AddEvent{
		EventKind: core.EventVolume, Service: request.Service, Node: s.Node,
		Reason: fmt.Sprintf("%s from %s, requested by %s: %s", core.RestoreDrill, from, by, outcome),
		Facts:  facts,
	})
	return answer, s.drillError(err, left)
}

// drillError returns the error as a refusal if nothing was restored.
func (s *Server) drillError(err, left error) error {
	failure := fault.WithCode(err, fault.CodeBackupTarget, fault.CodeVolumeFull, fault.CodeImageExists)
	if failure != nil && left == nil {
		return rpc.Refuse("on %s: %s", s.Node, failure.Message)
	}
	return errors.Join(err, leftOf(err, left))
}

// RestoreDrillDone returns the result of a restore drill without a failure.
func RestoreDrillDone(d RestoreDrilled, service core.ServiceName) string {
	if d.NoProbe {
		return fmt.Sprintf("Done: the newest backup of %[1]s can be restored, and boots on %[2]s. No probe was checked: all probes of %[1]s only warn", service, d.Node)
	}
	return fmt.Sprintf("Done: the newest backup of %s works. It passed the probes on %s", service, d.Node)
}

// RestoreDrillText returns the age of the backup and the times of a restore drill. It returns "" if
// nothing was restored.
func RestoreDrillText(d RestoreDrilled) string {
	if d.Backup.IsZero() {
		return ""
	}
	return fmt.Sprintf("The backup of %s is %s old. The restore took %s, and the start %s.", d.Backup.UTC().Format(time.RFC3339),
		terminal.Duration(max(d.Age, 0).Seconds()), terminal.Duration(d.Restore.Seconds()), terminal.Duration(d.Start.Seconds()))
}
