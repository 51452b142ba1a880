package hostfence

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

func TestPortsGoDownOnlyWhereAStorageFenceIsPossible(t *testing.T) {
	const after = core.DefaultGuestsAfter
	for name, c := range map[string]struct {
		change         func(*core.State)
		pools          []string
		onNode, onHost time.Duration
	}{
		"the default":                  {func(*core.State) {}, []string{"one"}, after, after},
		"before the setup":             {func(*core.State) {}, nil, 0, after},
		"storage fences are disabled":  {func(s *core.State) { s.Spec.Services[0].Guests.NoStorageFence = true }, []string{"one"}, 0, 0},
		"a single node":                {func(s *core.State) { s.Spec.Nodes = s.Spec.Nodes[1:2] }, []string{"one"}, 0, after},
		"an older guard would be used": {func(s *core.State) { s.Level = core.LevelSafeDefaults - 1 }, []string{"one"}, after, 0},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster, _ := newCloud(t, "")
			s.Guards.KeyOf = func(core.NodeName) ([]byte, error) { return make([]byte, len(guard.Key{})), nil }
			accesstest.PutRow(t, s.Daemon, opennebula.Setups, "one", opennebula.Setup{Pools: c.pools})
			cluster.Change(c.change)
			conf, err := s.guardConf(cluster.State(), "kvm1")
			if s.ownFenceAfter() != c.onNode || err != nil || strings.Contains(conf, "guests-after 60000000000\n") != (c.onHost != 0) {
				t.Errorf("the node waits %s, and a host gets %q, %v", s.ownFenceAfter(), conf, err)
			}
		})
	}
}
