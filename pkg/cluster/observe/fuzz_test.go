package observe

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/cluster/wire/format1"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

// FuzzReport: whatever one member reports about itself, the leader goes on deciding, and no
// decision breaks a guarantee.
func FuzzReport(f *testing.F) {
	files, err := filepath.Glob("../../../test/scenario/committed/*.json")
	if err != nil || len(files) == 0 {
		f.Fatalf("no States: %v", err)
	}
	var states []core.State
	for i, file := range files {
		var s core.State
		text, err := os.ReadFile(file)
		if err == nil {
			err = format1.Unmarshal(text, &s)
		}
		if err != nil {
			f.Fatal(err)
		}
		states = append(states, s)
		for _, report := range []string{
			`{"Instance":"c1","Holds":null,"Ready":{"one":{"OK":true,"Epoch":1}},"Version":"0.1.0","BMCs":{"a":"","b":"login refused"}}`,
			`{"Instance":"c2","Holds":[{"Service":"one","Epoch":1}],"Ready":{"one":{"Reason":"Ceph does not answer","Cuts":true}}}`,
			`{"Claims":{"one":"promoted"},"Ready":{"one":{"OK":true,"Epoch":41}}}`,
		} {
			f.Add(byte(i), uint8(2), []byte(report))
		}
	}
	f.Fuzz(func(t *testing.T, at, by uint8, body []byte) {
		var report core.Report
		if format1.Unmarshal(body, &report) != nil {
			return
		}
		s := states[int(at)%len(states)]
		names := s.NodeNames()
		now := boottime.Time(time.Hour)
		o := New(names[0], 0, func() {})
		o.BeginTerm(1, now.Add(-time.Minute), s.Spec.Timing)
		for i, name := range names {
			o.Heard(guard.Arrival{At: now, Heartbeat: guard.Heartbeat{Node: name, BootID: s.Nodes[name].BootID, Flags: guard.DaemonHealthy}}, s.Spec.Timing)
			honest := core.Report{BootID: s.Nodes[name].BootID, Ready: map[core.ServiceName]core.Ready{"one": {OK: true}}}
			if i == int(by)%len(names) {
				honest = report
			}
			o.Reported(name, now, honest)
		}
		for _, c := range core.Decide(s, o.View(s, now, names), s.Now) {
			e := core.Entry{At: s.Now, By: names[0], Command: c}
			is, err := core.Apply(s, e)
			if err != nil {
				t.Fatalf("the decision is refused: %s %+v: %v", c.Kind(), c, err)
			}
			if err := core.Check(s, e, is); err != nil {
				t.Fatalf("%s %+v: %v", c.Kind(), c, err)
			}
			s = is
		}
	})
}
