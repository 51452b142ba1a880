package reconcile

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// After a pause of five minutes, n1 has reported again. kvm1 has no VMs, and reports only every two minutes.
func TestOldDataAfterAPauseFencesNoHost(t *testing.T) {
	for ago, isInDoubt := range map[time.Duration]bool{time.Second: true, 89 * time.Second: true, 90 * time.Second: false} {
		f := afterFailover()
		f.Settle = Settle
		f.Hosts = []oned.Host{{ID: 1, Name: "n1", State: oned.HostMonitored}, {ID: 9, Name: "kvm1", State: oned.HostError}}
		f.Reach = Reach{Holder: "n2", Clock: wall, Heard: map[int]time.Time{1: wall, 9: at(-ago - 5*time.Minute)}}
		f.State.History = append(f.State.History, core.Event{Kind: core.EventOutage, Node: "n2", At: f.Now.Add(-ago)})
		if doubt := f.Doubt("kvm1"); (doubt != "") != isInDoubt {
			t.Errorf("%s after the pause: %q", ago, doubt)
		}
	}
}
