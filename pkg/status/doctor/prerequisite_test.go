package doctor

import (
	"context"
	"maps"
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
)

// failingConnection fails each request with the code that the volume's image or LUN has as its name.
type failingConnection struct{}

func (failingConnection) Close() {}

func (failingConnection) Do(_ context.Context, r helper.Request) (helper.Response, error) {
	return helper.Response{}, &fault.Failure{Code: fault.Code(r.Inspect.Volume.Image + r.Inspect.Volume.LUN), Message: "failed"}
}

// TestDoctorNamesPrerequisites examines a cluster that `keepone init` has just created.
func TestDoctorNamesPrerequisites(t *testing.T) {
	state := core.State{
		Nodes: map[core.NodeName]core.Node{"a": {Name: "a"}},
		Spec: core.Spec{Nodes: []core.NodeSpec{{Name: "a", BMC: &core.BMCSpec{}}}, Services: []core.ServiceSpec{
			{Name: "new", Volume: core.VolumeSpec{Image: string(fault.CodeImageMissing)}},
			{Name: "refused", Volume: core.VolumeSpec{Image: string(fault.CodeNoCap)}},
			{Name: "lun", Volume: core.VolumeSpec{LUN: string(fault.CodeImageMissing)}},
		}},
	}
	storage := NewStorage(NewCeph(func() Connection { return failingConnection{} }), ourLinks, fakeHost{})
	found := Findings{Ready: storage.CheckNow(t.Context(), state)}
	found.MissingImages = storage.MissingImages(state)
	e := examination{state: state, found: map[core.NodeName]Findings{"a": found}}
	e.facts.View.Nodes = map[core.NodeName]core.NodeView{"a": withFindings(core.NodeView{}, found)}
	e.bmc("a")
	e.fencing("a")
	e.daemon("a")

	got := map[string]api.Prerequisite{}
	for _, check := range e.checks {
		if check.Needs != "" {
			got[check.What] = check.Needs
		}
	}
	want := map[string]api.Prerequisite{
		"BMC": api.NeedsOtherNode, "fence for new": api.NeedsOtherNode, "fence for refused": api.NeedsOtherNode, "fence for lun": api.NeedsOtherNode,
		"storage of new": api.NeedsImage,
	}
	if !maps.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func TestOnlyAnImageWithoutAResponseIsAStallOfCeph(t *testing.T) {
	for _, c := range []struct {
		volume core.VolumeSpec
		want   bool
	}{
		{core.VolumeSpec{Image: string(fault.CodeCephAway)}, true},
		{core.VolumeSpec{LUN: string(fault.CodeCephAway)}, false},
		{core.VolumeSpec{Image: string(fault.CodeNoCap)}, false},
	} {
		storage := NewStorage(NewCeph(func() Connection { return failingConnection{} }), ourLinks, fakeHost{})
		storage.CheckNow(t.Context(), core.State{Spec: core.Spec{Services: []core.ServiceSpec{{Name: "one", Volume: c.volume}}}})
		if got := !storage.LastCephStall().IsZero(); got != c.want {
			t.Errorf("%+v: stalled is %v, want %v", c.volume, got, c.want)
		}
	}
}
