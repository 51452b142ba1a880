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
