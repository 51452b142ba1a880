package report

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/internal/operate/diagnosis"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/op"
)

func TestStatusOfAPausedService(t *testing.T) {
	for name, change := range map[string]func(*op.Facts){
		"on the holder": func(f *op.Facts) {
			f.Guarded = map[core.ServiceName]op.Guarded{"front": {Epoch: 7, Paused: true, Lease: -time.Minute}}
		},
		"on another node": func(f *op.Facts) {
			f.Own = map[core.NodeName]op.Own{f.Self: {Paused: []core.ServiceName{"front"}}}
			f.Self = "another"
		},
	} {
		snapshot := isolated()
		change(&snapshot.Facts)
		s := diagnosis.NewStatus(snapshot, nil)
		if s.Services[0].State != diagnosis.StateWaiting || !hasProblem(s, "service front", "paused on") {
			t.Errorf("%s: %s, %+v", name, s.Services[0].State, s.Problems)
		}
	}
}
