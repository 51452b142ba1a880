package report

import (
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

// withFindings returns a feature that reports some findings.
func withFindings(rank status.Rank, findings ...status.Finding) []status.Feature {
	return []status.Feature{{Problems: func(_ api.Snapshot, _ status.Status, list *status.Problems) {
		for _, f := range findings {
			list.AddAs(rank, f)
		}
	}}}
}

// withoutB returns a healthy cluster whose node b, which runs no service, is silent.
func withoutB() api.Snapshot {
	snapshot := statustest.Healthy()
	b := snapshot.State.Nodes["b"]
	b.State, b.Reason = core.NodeDown, "silent for 3.1s on every link"
	snapshot.State.Nodes["b"] = b
	snapshot.Facts.View.Nodes["b"] = core.NodeView{Live: core.LiveDown}
	return snapshot
}

func cardIDs(s status.Status) []string {
	var ids []string
	for _, c := range s.Cards {
		ids = append(ids, c.ID)
	}
	return ids
}

func TestPlannedWorkExplainsOnlyTheNodesThatItNames(t *testing.T) {
	for absent, isExplained := range map[string]bool{"b": true, "w": false} {
		work := status.Finding{Kind: status.KindOf("work"), Subject: status.AboutCluster(), Title: status.Fact("work"), Expects: status.Expected{Absent: []string{absent}}}
		s := status.NewStatus(withoutB(), withFindings(status.RankNotice, work))
		if hasOwnCard := slices.Contains(cardIDs(s), "lost/b"); hasOwnCard == isExplained {
			t.Errorf("work on %s: the cards are %q", absent, cardIDs(s))
		}
		if card, _ := s.Card("work"); card.Severity != core.SeverityInfo {
			t.Errorf("work on %s has the severity %s", absent, card.Severity)
		}
	}
}

func TestLostHostAndItsVMsShareOneCard(t *testing.T) {
	for needsConfirmation, want := range map[bool]string{false: "guests/b", true: "lost/b"} {
		vms := status.Finding{
			Kind: status.KindVMs, Subject: status.AboutHost("b"), Title: status.Complete("1 VM is down: db"), Steps: []string{"power b on"},
			FollowsLoss: true, NeedsConfirmation: needsConfirmation,
		}
		s := status.NewStatus(withoutB(), withFindings(status.RankServiceDown, vms))
		for _, id := range []string{"guests/b", "lost/b"} {
			if card, _ := s.Card(id); card.ID != want || !strings.Contains(card.Title+card.Text, "1 VM is down: db") {
				t.Errorf("needs confirmation %t: %s is on the card %+v", needsConfirmation, id, card)
			}
		}
	}
}

func TestPressingProblemKeepsItsStepsOnASmallScreen(t *testing.T) {
	long := strings.Repeat("This sentence fills the screen. ", 12)
	var findings []status.Finding
	for _, kind := range []string{"old", "older", "oldest"} {
		findings = append(findings, status.Finding{Kind: status.KindOf(kind), Subject: status.AboutCluster(), Title: status.Fact("%s", kind), Cause: long, Steps: []string{long}})
	}
	findings = append(findings, status.Finding{Kind: status.KindOf("roll"), Subject: status.AboutCluster(), Title: status.Fact("halted"), Steps: []string{"`keepone roll resume`"}, Pressing: true})
	var out strings.Builder
	if err := StatusText(&out, status.NewStatus(statustest.Healthy(), withFindings(status.RankAtRisk, findings...)), terminal.Style{Width: 80, Lines: 24}); err != nil {
		t.Fatal(err)
	}
	if text := out.String(); !strings.Contains(text, "keepone roll resume") || strings.Count(text, "\n") > 24 {
		t.Errorf("the status is:\n%s", text)
	}
}
