package repair

import (
	"slices"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

// I3: keepone has asked the VMs 1, 3 and 4 to shut down before a rollback. The older database lists VM 1 as powered off,
// and the others as running on n3. Only VM 3 still runs there.
func TestComparisonConfirmsStoppedVMsThatStillRun(t *testing.T) {
	for name, c := range map[string]struct {
		before, meanwhile func(*core.Service)
		doubtful          []int
	}{
		"after the rollback":             {doubtful: []int{1, 4}},
		"after the comparison":           {before: func(s *core.Service) { s.TurnedBack.Compared = true }, doubtful: []int{1, 4}},
		"the rollback is only announced": {before: func(s *core.Service) { s.TurnedBack.Epoch = 8 }, doubtful: []int{1, 3, 4}},
		"another rollback begins":        {meanwhile: func(s *core.Service) { s.TurnedBack.At++ }, doubtful: []int{1, 3, 4}},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster, cloud, hypervisors := rolledBackCloud(t)
			cloud.Add(3, oned.LCMRunning)
			cloud.Add(3, oned.LCMRunning)
			hypervisors.set("n3", 3)
			accesstest.PutRow(t, s.Daemon, opennebula.StoppedVMs, "one", opennebula.Stopped{VMs: []int{1, 3, 4}})
			if c.before != nil {
				cluster.ChangeService(c.before)
			}
			accesstest.Intercept(s.Daemon, cloud, func(step string) error {
				if step == "one.clusterpool.info" && c.meanwhile != nil {
					cluster.ChangeService(c.meanwhile)
				}
				return nil
			})
			accesstest.Must(repairOf(s).inspect(t.Context()))
			state := cluster.State()
			row := opennebula.StoppedOf(&state, "one")
			if got := row.DoubtfulAfter(state.Services["one"].TurnedBack.At); !slices.Equal(got, c.doubtful) {
				t.Errorf("the doubtful VMs are %v, want %v", got, c.doubtful)
			}
		})
	}
}
