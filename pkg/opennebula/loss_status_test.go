package opennebula

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

// withRow returns a healthy cluster with one row that was written at a time.
func withRow(t *testing.T, command func(*core.State) (core.SetRow, error), age time.Duration) api.Snapshot {
	t.Helper()
	snapshot := statustest.Healthy()
	row, err := command(&snapshot.State)
	if err != nil {
		t.Fatal(err)
	}
	snapshot.Facts.Now = snapshot.Facts.Now.Add(100 * time.Hour)
	snapshot.State.Tables = map[core.TableName]map[string]core.Row{row.Table: {row.Key: {Value: row.Value, At: snapshot.Facts.Now.Add(-age)}}}
	return snapshot
}

func statusOfLoss(t *testing.T, loss Loss, age time.Duration) status.Status {
	t.Helper()
	put := func(s *core.State) (core.SetRow, error) { return Losses.Put(s, LossKey("front", "n1"), loss) }
	return status.NewStatus(withRow(t, put, age), []status.Feature{Status})
}

func problemTexts(s status.Status) string {
	var texts []string
	for _, p := range s.Problems {
		if p.Kind.ID == "guests" || p.Kind.ID == "locks" || p.Kind.ID == "unconfirmed" {
			text := fmt.Sprintf("%s: %s", p.Severity, p.Text)
			if p.Wait {
				text += " (wait)"
			}
			texts = append(texts, text)
		}
	}
	return strings.Join(texts, "\n")
}

func TestStatusNamesEachVMThatIsDown(t *testing.T) {
	failed := AddWait(nil, ForOperator, "it does not start", 7, "db")
	long, justNow := LossTimes{Answered: 1}, LossTimes{Answered: core.Time(1000 * time.Hour)}
	for name, c := range map[string]struct {
		loss Loss
		want string
	}{
		"it waits":                    {Loss{Down: 1, Open: true, Pending: []int{7}, Waits: failed, Times: long}, "critical: 1 VM is down: db: VM db: it does not start"},
		"its host is back":            {Loss{Down: 1, Remaining: Remaining{VMs: []int{7}, Waits: failed}}, "critical: 1 VM is down: db: VM db: it does not start"},
		"its host is back, it starts": {Loss{Down: 1, Remaining: Remaining{VMs: []int{7}}, Names: []string{"db"}}, "critical: 1 VM is down: db: OpenNebula has not started this VM yet"},
		"it starts slowly":            {Loss{Down: 1, Open: true, Pending: []int{7, 8}, Names: []string{"db"}, Times: long}, "critical: 2 VMs are down: db and 1 more: OpenNebula has not started these VMs yet"},
		"stored by an older version":  {Loss{Down: 1, Open: true, Pending: []int{7, 8}, Times: long}, "critical: 2 VMs are down: OpenNebula has not started these VMs yet"},
		"it has just begun to start":  {Loss{Down: 1, Open: true, Pending: []int{7}, Names: []string{"db"}, Times: justNow}, "critical: 1 VM is down: db (wait)"},
		"its host waits for a fence":  {Loss{Open: true, Pending: []int{7}, Names: []string{"db"}}, "critical: 1 VM may be down: db (wait)"},
		"its host is not proven off": {
			Loss{Open: true, Pending: []int{7}, Names: []string{"db"}, Obstacle: "n1 is silent", Times: long},
			"critical: 1 VM may be down: db: n1 is silent",
		},
		"one waits, and one starts slowly": {
			Loss{Down: 1, Open: true, Pending: []int{7, 8}, Waits: failed, Names: []string{"web"}, Times: long},
			"critical: 2 VMs are down: db, web: VM db: it does not start. OpenNebula has not started VM web yet",
		},
		"only its host is unfit":     {Loss{Down: 1, Open: true, Obstacle: "no libvirt"}, "warning: its recovery is blocked: no libvirt"},
		"closed by an older version": {Loss{Down: 1, Pending: []int{7}, Waits: failed, Uncut: "no permission"}, ""},
	} {
		if got := problemTexts(statusOfLoss(t, c.loss, time.Hour)); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestRemainingVMOutlastsItsLoss(t *testing.T) {
	over := Loss{Down: 1, Running: map[string][]int{"n2": {8}}, Times: LossTimes{Ran: core.Time(3 * time.Second)}}
	if lost := LostHosts.Of(statusOfLoss(t, over, time.Hour).Extra); len(lost) != 1 || lost[0].Seconds != 3 || lost[0].Running != 1 {
		t.Errorf("a loss of today: %+v", lost)
	}
	if lost := LostHosts.Of(statusOfLoss(t, over, 2*shownFor).Extra); len(lost) != 0 {
		t.Errorf("an old loss: %+v", lost)
	}
	over.Remaining = Remaining{VMs: []int{7}, Waits: AddWait(nil, ForOperator, "it does not start", 7, "db")}
	st := statusOfLoss(t, over, 2*shownFor)
	lost := LostHosts.Of(st.Extra)
	if len(lost) != 1 || lost[0].Down != 1 || lost[0].Text != "1 VM of n1 runs again on n2 after 3 s, 1 waits for an operator" {
		t.Errorf("%+v", lost)
	}
	down := -1.0
	vmsDown.Collect(api.Snapshot{}, st, func(value float64, _ ...string) { down = value })
	isMutable := slices.ContainsFunc(st.Problems, func(p status.Problem) bool { return p.Kind.ID == "guests" && p.Mutable })
	if down != 1 || !isMutable {
		t.Errorf("the metric is %v, and the problem can be muted: %t", down, isMutable)
	}
}

func TestStatusNamesUnconfirmedVMsOfThePresentVolumeOnly(t *testing.T) {
	list := Unconfirmed{Turn: 5, VMs: []int{7}, Groups: AddWait(nil, ForOperator, "not found", 7, "db")}
	for turn, want := range map[core.Time]string{5: "warning: VM db: not found", 6: ""} {
		snapshot := withRow(t, func(s *core.State) (core.SetRow, error) { return UnconfirmedVMs.Put(s, "front", list) }, 0)
		service := snapshot.State.Services["front"]
		service.TurnedBack = core.TurnedBack{Cause: core.TurnRestore, At: turn, Compared: true}
		snapshot.State.Services["front"] = service
		if got := problemTexts(status.NewStatus(snapshot, []status.Feature{Status})); got != want {
			t.Errorf("turned at %d: %q, want %q", turn, got, want)
		}
		if now := UnconfirmedOf(&snapshot.State, "front"); !now.Has(7) || now.Has(8) != (turn == 6) || now.IsEmpty() {
			t.Errorf("turned at %d: %+v", turn, now)
		}
	}
	if state := statustest.Healthy().State; !UnconfirmedOf(&state, "front").IsEmpty() {
		t.Error("VMs are unconfirmed without a turn of the volume")
	}
}

func TestLargestRowsFitIntoATable(t *testing.T) {
	var list Unconfirmed
	for i := range MaxUnconfirmed {
		list.VMs = append(list.VMs, 1_000_000+i)
		list.Groups = AddWait(list.Groups, ForOperator, fmt.Sprint("reason ", i%20), 1_000_000+i, strings.Repeat("x", 128))
	}
	if len(list.Groups) != maxWaits+1 || len(list.Groups[0].Names) != maxNames || len(list.Groups[0].VMs) != MaxUnconfirmed/20 {
		t.Errorf("%d groups, the first with %d names", len(list.Groups), len(list.Groups[0].Names))
	}
	state := core.State{Level: core.Level}
	command, _ := UnconfirmedVMs.Put(&state, "front", list)
	if _, err := core.Apply(state, core.Entry{Command: command}); err != nil {
		t.Error(err)
	}
}

func TestStatusRepeatsNoVMAndNamesLocksThatWereLeft(t *testing.T) {
	for name, c := range map[string]struct {
		loss Loss
		want string
	}{
		"an obstacle, and no names": {Loss{Open: true, Pending: []int{7}, Obstacle: "silent"}, "critical: 1 VM may be down: silent"},
		"an obstacle, and no VM":    {Loss{Down: 1, Open: true, Names: []string{"db"}, Obstacle: "no agent"}, "warning: its recovery is blocked: no agent"},
		"the locks were left":       {Loss{Down: 1, Open: true, Running: map[string][]int{"n2": {7}}, Uncut: "no permission"}, "were not broken: no permission"},
		"that was in a closed loss": {Loss{Down: 1, Remaining: Remaining{VMs: []int{7}}, Uncut: "no permission"}, "critical: 1 VM is down: OpenNebula has not started this VM yet"},
	} {
		if got := problemTexts(statusOfLoss(t, c.loss, time.Hour)); !strings.HasSuffix(got, c.want) || strings.Contains(got, "\n") {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestLossWithoutAnEffectIsNotListed(t *testing.T) {
	if lost := LostHosts.Of(statusOfLoss(t, Loss{Down: 1, Open: true}, 0).Extra); len(lost) != 0 {
		t.Errorf("%+v", lost)
	}
}

func TestMetricIsMissingOnceTheLossIsOver(t *testing.T) {
	status := statusOfLoss(t, Loss{Down: 1, Running: map[string][]int{"n2": {8}}}, 0)
	vmsDown.Collect(api.Snapshot{}, status, func(value float64, labels ...string) { t.Errorf("%q: %v", labels, value) })
}

func TestIncompleteListCoversOnlyTheVMsBeyondItsEnd(t *testing.T) {
	list := Unconfirmed{VMs: []int{7}, AndAbove: true}
	for vm, want := range map[int]bool{6: false, 7: true, 8: true} {
		if list.Has(vm) != want {
			t.Errorf("VM %d: want %t", vm, want)
		}
	}
}

// The stored obstacle is from before the rollback, and the host may be back since.
func TestVMsWaitForTheComparisonAfterARollback(t *testing.T) {
	loss := Loss{Open: true, Pending: []int{7}, Names: []string{"db"}, Obstacle: "n1 is silent", Times: LossTimes{Answered: 1}}
	snapshot := withRow(t, func(s *core.State) (core.SetRow, error) { return Losses.Put(s, LossKey("front", "n1"), loss) }, time.Hour)
	service := snapshot.State.Services["front"]
	service.TurnedBack = core.TurnedBack{Cause: core.TurnRollback, At: 5}
	snapshot.State.Services["front"] = service
	got := problemTexts(status.NewStatus(snapshot, []status.Feature{Status}))
	if !strings.Contains(got, "until it has compared the older database") || strings.Contains(got, loss.Obstacle) {
		t.Errorf("got %q, want the comparison as the only cause", got)
	}
}
