package report

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

var banned = whatif.Placement{Cause: "the constraint ban keeps it off b", Remedy: "`pcs constraint delete ban`"}

// underPacemaker returns a cluster with the service on a, whose scheduler gives a placement for the loss of one node.
func underPacemaker(lost core.NodeName, p whatif.Placement) api.Snapshot {
	snapshot := statustest.Healthy()
	snapshot.State.Spec.Manager = core.ManagerPacemaker
	snapshot.Facts.Forecast = &whatif.ManagerForecast{Losses: map[core.NodeName]whatif.ManagerLoss{lost: {Services: whatif.Placements{"front": p}}}}
	return snapshot
}

func TestStatusAndWhatIfFollowPacemakersScheduler(t *testing.T) {
	for name, tt := range map[string]struct {
		lost      core.NodeName
		placement whatif.Placement
		next      []string
	}{
		"it moves":                    {"a", whatif.Placement{Nodes: []core.NodeName{"b"}}, []string{"b"}},
		"it stays down":               {"a", banned, nil},
		"it stops without a neighbor": {"w", banned, []string{"b"}},
	} {
		snapshot := underPacemaker(tt.lost, tt.placement)
		prediction, err := NewWhatIf(snapshot, nil, whatif.Loss{Node: tt.lost})
		if err != nil || prediction.Services[0].Missing != tt.placement.Text() {
			t.Errorf("%s: got %+v and %v, want the reason %q", name, prediction.Services, err, tt.placement.Text())
		}
		s := status.NewStatus(snapshot, nil)
		isSafe := tt.placement.Remedy == ""
		hasRemedy := slices.ContainsFunc(s.Problems, func(p status.Problem) bool { return strings.Contains(p.Next, banned.Remedy) })
		if (s.Tolerance.Answer == status.ToleranceYes) != isSafe || hasRemedy == isSafe || !slices.Equal(s.Services[0].Next, tt.next) {
			t.Errorf("%s: got %+v, the candidates %v and the problems %+v", name, s.Tolerance, s.Services[0].Next, s.Problems)
		}
	}
}

func TestNothingIsPromisedWithoutPacemakersScheduler(t *testing.T) {
	snapshot := underPacemaker("a", whatif.Placement{})
	snapshot.Facts.Forecast = &whatif.ManagerForecast{Unknown: "crm_simulate is missing"}
	if _, err := NewWhatIf(snapshot, nil, whatif.Loss{Node: "a"}); !errors.Is(err, whatif.ErrManagerUnknown) {
		t.Errorf("what-if: got %v", err)
	}
	if got := status.NewStatus(snapshot, nil).Tolerance; got.Answer != status.ToleranceUnknown {
		t.Errorf("status: got %+v", got)
	}
}

func TestServiceThatPacemakerKeepsDownNeedsAnOperator(t *testing.T) {
	snapshot := underPacemaker("a", whatif.Placement{})
	snapshot.Facts.Forecast = &whatif.ManagerForecast{Now: whatif.Placements{"front": banned}}
	service := snapshot.State.Services["front"]
	service.Grant = nil
	snapshot.State.Services["front"] = service
	cards := status.NewStatus(snapshot, nil).Cards
	if len(cards) == 0 || cards[0].Severity != core.SeverityCritical || cards[0].Wait || !strings.Contains(strings.Join(cards[0].Steps, " "), banned.Remedy) {
		t.Errorf("got %+v, want a critical card with the remedy", cards)
	}
}
