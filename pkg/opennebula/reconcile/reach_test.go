package reconcile

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// TestHostIsBack: a host without keepone stays in state ERROR for some minutes after it is back. It must not be fenced
// then, nor while the front-end has no network.
func TestHostIsBack(t *testing.T) {
	for says, c := range map[string]struct {
		heard  time.Duration // ago
		cutOff string
		order  Order
		needs  opennebula.Needs
	}{
		"is not proven off":                           {heard: time.Hour, order: OrderFence, needs: opennebula.NeedsCommand},
		"its monitoring data arrives":                 {heard: 20 * time.Second, needs: opennebula.NeedsOperator},
		"lost its network on n2: no carrier on cloud": {heard: time.Hour, cutOff: "no carrier on cloud", needs: opennebula.NeedsWait},
	} {
		f := afterFailover()
		f.Hosts[2].State = oned.HostError
		f.add(outside, oned.StateActive, oned.LCMUnknown)
		f.Reach = Reach{Holder: "n2", CutOff: c.cutOff, Clock: f.Wall, Heard: map[int]time.Time{outside: f.Wall.Add(-c.heard)}}
		found := Find(f)
		if len(found) != 1 || found[0].Order != c.order || found[0].Needs != c.needs || !strings.Contains(found[0].Reason, says) {
			t.Errorf("%s: %+v", says, found)
		}
	}
}
