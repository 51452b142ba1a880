package status

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
)

// A new cluster has no image yet, and the operator has to know the command.
func TestAfterBlocked(t *testing.T) {
	for missing, want := range map[core.ServiceName]string{"one": "keepone volume create one", "other": "fix the cause"} {
		b := builder{facts: api.Facts{Own: map[core.NodeName]api.Own{"n1": {MissingImages: []core.ServiceName{missing}}}}}
		if got := b.afterBlocked(Service{Name: "one"}); !strings.Contains(got[0], want) {
			t.Errorf("without the image of %s: %q", missing, got)
		}
	}
}

func TestFlappingMachineDoesNotExcuseABlockedServiceForEver(t *testing.T) {
	b := builder{facts: api.Facts{View: core.View{Gaps: []core.Gap{{Machine: "kvm7", BeganAgo: 5 * time.Second, EndedAgo: time.Second}}}}}
	for downFor, want := range map[time.Duration]bool{time.Minute: true, time.Hour: false} {
		if f, _ := b.downProblem(Service{Name: "one", State: StateBlocked, downFor: downFor}); f.MayPass != want {
			t.Errorf("after %s, the problem may pass: %t", downFor, f.MayPass)
		}
	}
}

func TestSlowFenceDeviceGetsASecondAttemptBeforeTheOperatorIsCalled(t *testing.T) {
	for name, test := range map[string]struct {
		attempt int
		power   string
		mayPass bool
	}{
		"a slow BMC":                {2, core.PowerPending, true},
		"after the longer attempt":  {3, core.PowerPending, false},
		"a BMC that is unreachable": {2, "no response in time", false},
	} {
		fence := core.Fence{Node: "n1", State: core.FenceRequested, Attempt: test.attempt, MayPowerOff: true, Note: "bmc: no response yet"}
		view := core.View{Nodes: map[core.NodeName]core.NodeView{"n1": {SignsOfLife: core.SignsOfLife{Power: test.power}}}}
		b := builder{state: core.State{Fences: []core.Fence{fence}}, facts: api.Facts{Now: core.Time(20 * time.Second), View: view}}
		var card Card
		card.name = "n1"
		b.wordFence(&card, Status{})
		if card.Wait || card.MayPass != test.mayPass {
			t.Errorf("%s: wait %t, may pass %t: %s", name, card.Wait, card.MayPass, card.Text)
		}
	}
}
