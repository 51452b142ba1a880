package report

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

func TestStatusOfAPausedService(t *testing.T) {
	for name, change := range map[string]func(*api.Facts){
		"on the holder": func(f *api.Facts) {
			f.Guarded = map[core.ServiceName]api.Guarded{"front": {Epoch: 7, Paused: true, Lease: -time.Minute}}
		},
		"on another node": func(f *api.Facts) {
			f.Own = map[core.NodeName]api.Own{f.Self: {Paused: []core.ServiceName{"front"}}}
			f.Self = "another"
		},
	} {
		snapshot := isolated()
		change(&snapshot.Facts)
		s := status.NewStatus(snapshot, nil)
		if s.Services[0].State != status.StateWaiting || !hasProblem(s, "service front", "paused on") {
			t.Errorf("%s: %s, %+v", name, s.Services[0].State, s.Problems)
		}
	}
}
