package page

import (
	"testing"

	"github.com/keepone-ha/keepone/cmd/features"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status/report"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

// predict predicts the loss of each node, as an open page needs it every few seconds.
func predict(tb testing.TB, nodes, services int) {
	tb.Helper()
	s := cluster(nodes, services)
	s.State.Level = core.Level
	for _, node := range s.State.Spec.Nodes {
		if _, err := report.NewWhatIf(s, features.Views, whatif.Loss{Node: node.Name}); err != nil {
			tb.Fatal(err)
		}
	}
}

// TestGrowthOfPredictions: the work for a large cluster grows like its nodes times its services, or
// slower. Allocations are the measure, because they do not depend on the machine. Twice as many are
// allowed, because each State has a map of all nodes.
func TestGrowthOfPredictions(t *testing.T) {
	allocations := func(nodes, services int) int {
		return int(testing.AllocsPerRun(1, func() { predict(t, nodes, services) }))
	}
	one := allocations(3, 1)
	for _, size := range [][2]int{{15, 1}, {3, 32}, {15, 32}} {
		if got, most := allocations(size[0], size[1]), 2*one*size[0]*size[1]/3; got > most {
			t.Errorf("%d nodes and %d services: %d allocations, more than %d. 3 nodes and 1 service need %d", size[0], size[1], got, most, one)
		}
	}
}

func BenchmarkPredictions(b *testing.B) {
	for name, size := range map[string][2]int{"3 nodes, 1 service": {3, 1}, "15 nodes, 32 services": {15, 32}} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				predict(b, size[0], size[1])
			}
		})
	}
}
