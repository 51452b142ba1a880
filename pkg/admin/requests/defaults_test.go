package requests

import (
	"errors"
	"testing"

	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
)

const twoServices = `cluster = "c"
[[node]]
name = "a"
links = ["10.0.0.1"]
[[service]]
name = "silent"
volume = { pool = "rbd", image = "a" }
network = { bridge = "br0", addresses = ["10.0.0.8/24"] }
[[service]]
name = "explicit"
volume = { pool = "rbd", image = "b", mapper = "krbd", hourly_snapshots = 0, daily_snapshots = 0 }
network = { bridge = "br0", addresses = ["10.0.0.9/24"] }
`

type noKeys struct{ Keys }

func (noKeys) Seal(text string) (string, error)   { return text, nil }
func (noKeys) Unseal(text string) (string, error) { return text, nil }

// TestNewDefaultsBeginAtTheFinalization: no earlier change of the document brings them, and no later one undoes them.
func TestNewDefaultsBeginAtTheFinalization(t *testing.T) {
	former, err := config.Parse(twoServices, config.Options{FormerDefaults: true})
	if err != nil {
		t.Fatal(err)
	}
	apply := func(state core.State, c core.Command) (core.State, error) {
		return core.Apply(state, core.Entry{By: "a", Command: c})
	}
	edit := func(state core.State) core.Configure {
		t.Helper()
		s := &Server{Cluster: requeststest.Fixed{Has: state}, Keys: noKeys{}}
		d, err := s.readDocument(api.Config{Text: "# edited\n" + twoServices}, false)
		if err != nil || len(d.changes.Lines) > 0 {
			t.Fatalf("a new comment changes %q at level %d: %v", d.changes.Lines, state.Level, err)
		}
		return d.command
	}
	before, err := apply(core.State{}, core.Init{Cluster: "c", Document: core.Document{Text: twoServices}, Spec: former, Level: core.OldestLevel})
	if err != nil {
		t.Fatal(err)
	}
	early := edit(before)
	defaults, err := NewDefaults(before)
	if err != nil {
		t.Fatal(err)
	}
	finalize := core.Finalize{Level: core.Level, Configure: defaults}
	after, err := apply(before, finalize)
	if err != nil {
		t.Fatal(err)
	}
	if v := before.Spec.Services[0].Volume; v.Mapper != core.MapperKernel || v.Snapshots != (core.SnapshotSpec{}) {
		t.Errorf("before: %+v", v)
	}
	if v := after.Spec.Services[0].Volume; v.Mapper != core.MapperAuto || v.Snapshots != (core.SnapshotSpec{Hourly: 24, Daily: 7}) {
		t.Errorf("without values: %+v", v)
	}
	if v := after.Spec.Services[1].Volume; v != former.Services[1].Volume {
		t.Errorf("with values: %+v", v)
	}
	edit(after)

	// A second operator changes the document at the same time.
	if _, err := apply(after, early); !errors.Is(err, core.ErrStale) {
		t.Errorf("a change with the former defaults after the finalization: %v", err)
	}
	edited, err := apply(before, early)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := apply(edited, finalize); !errors.Is(err, core.ErrStale) {
		t.Errorf("a finalization with the former document: %v", err)
	}
}
