package report

import (
	"bytes"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

func withoutWitness(s *api.Snapshot) {
	delete(s.State.Nodes, "w")
	delete(s.Facts.View.Nodes, "w")
	s.Facts.View.Voters = []core.NodeName{"a", "b"}
}

func withCeph(o api.CephOutlook) func(*api.Snapshot) {
	return func(s *api.Snapshot) { s.Facts.Own["a"] = api.Own{Ceph: &o} }
}

func TestAllCommandsGiveOneAnswer(t *testing.T) {
	now := statustest.At(900)
	backfill := map[core.NodeName]ceph.Recovery{"b": {Never: "pool rbd is backfilling"}}
	for name, c := range map[string]struct {
		change  func(*api.Snapshot)
		want    status.ToleranceAnswer
		says    string
		problem string // its kind
	}{
		"healthy":                     {func(*api.Snapshot) {}, status.ToleranceYes, "would survive the loss of any one machine", ""},
		"a node has not joined":       {withoutWitness, status.ToleranceNo, "would not survive the loss of a or b", "unjoined"},
		"a member has no vote":        {func(s *api.Snapshot) { s.Facts.View.Voters = []core.NodeName{"a", "b"} }, status.ToleranceNo, "a or b", status.KindTolerance.ID},
		"only the BMC counts":         {func(s *api.Snapshot) { s.State.Spec.Fencing.Proofs = []core.ProofKind{core.ProofBMCOff} }, status.ToleranceYes, "only if its BMC", ""},
		"Ceph needs a node":           {withCeph(api.CephOutlook{Recoveries: backfill, At: now, Expires: now}), status.ToleranceNo, "the loss of b", status.KindTolerance.ID},
		"Ceph was read before a boot": {withCeph(api.CephOutlook{Recoveries: map[core.NodeName]ceph.Recovery{"b": {}}, Expires: now}), status.ToleranceUnknown, "not been checked", ""},
		"Ceph was read long ago":      {withCeph(api.CephOutlook{}), status.ToleranceUnknown, "not been checked", ""},
		"Ceph does not respond":       {withCeph(api.CephOutlook{Problem: "timeout", Expires: now}), status.ToleranceUnknown, "timeout", ""},
		"maintenance mode":            {func(s *api.Snapshot) { s.State.Maintenance = core.Maintenance{On: true, End: 2 * now} }, status.ToleranceNo, "the loss of a", ""},
	} {
		t.Run(name, func(t *testing.T) {
			snapshot := statustest.Healthy()
			snapshot.Facts.Now = now
			c.change(&snapshot)
			st := status.NewStatus(snapshot, nil)
			if got := st.Tolerance; got.Answer != c.want || !strings.Contains(got.Text(), c.says) {
				t.Errorf("got %s (%s), want %s (%s)", got.Answer, got.Text(), c.want, c.says)
			}
			kinds := ""
			for _, p := range st.Problems {
				kinds += p.Kind.ID
			}
			if kinds != c.problem {
				t.Errorf("got the problems %q, want %q", kinds, c.problem)
			}
			var doctor bytes.Buffer
			examined := NewDoctorReport(api.Doctor{Checks: ToleranceChecks(st.Tolerance)})
			if passes := examined.Bad == 0; passes != (c.want == status.ToleranceYes) {
				t.Errorf("doctor counts %d failed checks", examined.Bad)
			}
			if err := DoctorText(&doctor, examined, terminal.Style{}); err != nil {
				t.Fatal(err)
			}
			if isContent := strings.HasPrefix(doctor.String(), "Everything"); isContent != (c.want == status.ToleranceYes) {
				t.Errorf("doctor says: %s", &doctor)
			}
			if got := status.NewFenceCheck(api.FenceCheck{Look: snapshot}, nil).Tolerance.Answer; got != c.want {
				t.Errorf("the fence check says %s", got)
			}
		})
	}
}

func TestNodeThatHasNotJoinedFailsTheFenceCheckAndAlerts(t *testing.T) {
	snapshot := statustest.Healthy()
	withoutWitness(&snapshot)
	if !status.NewFenceCheck(api.FenceCheck{Look: snapshot}, nil).HasFailed() {
		t.Error("the fence check passes")
	}
	problems := status.NewStatus(snapshot, nil).Problems
	if len(problems) != 1 || problems[0].Kind.Notified != status.WhenLasting || problems[0].IsExplained() {
		t.Errorf("got %+v, want one problem with a notification", problems)
	}
}

func TestWaitingIsAdvisedOnlyIfAVoteCanBeHandedOver(t *testing.T) {
	snapshot := statustest.Healthy()
	snapshot.Facts.View.Voters = []core.NodeName{"a", "b"}
	expectAdvice := func(beginning string) {
		t.Helper()
		if gaps := status.NewStatus(snapshot, nil).Tolerance.Gaps; len(gaps) != 1 || !strings.HasPrefix(gaps[0].Advice, beginning) {
			t.Errorf("got %+v, want the advice %q", gaps, beginning)
		}
	}
	expectAdvice("wait until the leader")
	witness := snapshot.Facts.View.Nodes["w"]
	witness.Report = nil
	snapshot.Facts.View.Nodes["w"] = witness
	expectAdvice("bring the missing nodes back")
}

// b and w have lost different links, and reach only the leader.
func TestVotersThatDoNotReachEachOtherAreNoQuorum(t *testing.T) {
	snapshot := statustest.Healthy()
	view := &snapshot.Facts.View
	view.Self = "a"
	view.Nodes["b"].Report.HeartbeatsFrom = []core.NodeName{"a", "b"}
	view.Nodes["w"].Report.HeartbeatsFrom = []core.NodeName{"a", "w"}
	gaps := status.NewStatus(snapshot, nil).Tolerance.Gaps
	if len(gaps) != 1 || strings.Join(gaps[0].Machines, " ") != "a" || !strings.HasPrefix(gaps[0].Advice, "repair their links") {
		t.Errorf("got %+v, want only the loss of a, with advice about the links", gaps)
	}
	for node, isRisky := range map[core.NodeName]bool{"a": true, "b": false} {
		if risk := snapshot.Facts.QuorumRisk(snapshot.State, node); (risk != "") != isRisky {
			t.Errorf("a reboot of %s: got %q, want a warning: %t", node, risk, isRisky)
		}
	}
}

// Otherwise a second fault would be notified as the end of the first.
func TestGapThatIsExplainedIsNotOver(t *testing.T) {
	snapshot := statustest.Healthy()
	withoutWitness(&snapshot)
	if status.NewStatus(snapshot, nil).CanTell(status.KindTolerance, "") {
		t.Error("an earlier notification about the tolerance would end")
	}
}

// For half a second after each loss, the reports lack a node that the leader still counts as online.
func TestLateNodeIsNoFaultOfTheLinks(t *testing.T) {
	snapshot := statustest.Healthy()
	view := snapshot.Facts.View
	view.Nodes["w"].Report.HeartbeatsFrom = []core.NodeName{"b", "w"}
	late := view.Nodes["a"]
	late.Silent = snapshot.State.Spec.Timing.HeardWithin()
	view.Nodes["a"] = late
	s := status.NewStatus(snapshot, nil)
	if len(s.Cards) > 0 || s.Tolerance.Unknown != "the heartbeats of a are late" {
		t.Errorf("cards %+v, tolerance %+v", s.Cards, s.Tolerance)
	}
}
