package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// TestWithFindings: a node's findings replace those of its last report, and nothing else of it.
func TestWithFindings(t *testing.T) {
	last := &core.Report{Version: "1", BMCs: map[core.NodeName]string{"b": ""}, Ready: map[core.ServiceName]core.Ready{"one": {CanCutOff: true}}}
	found := Findings{BMCs: map[core.NodeName]string{"b": "wrong password"}, Ready: map[core.ServiceName]core.Ready{"one": {Reason: "no cap"}}}
	for _, report := range []*core.Report{last, nil} {
		v := withFindings(core.NodeView{Report: report}, found)
		if v.Live != core.LiveOnline || !v.Daemon || v.Report.BMCs["b"] != "wrong password" || v.Report.Ready["one"].CanCutOff {
			t.Errorf("%+v %+v", v, v.Report)
		}
	}
	found.Version, found.Digest = "2", "d"
	if v := withFindings(core.NodeView{}, found); v.Report.Version != "2" || v.Report.DocumentDigest != "d" {
		t.Errorf("a new leader, which has no report yet, sees %+v", v.Report)
	}
	if last.BMCs["b"] != "" {
		t.Error("the stored report was changed")
	}
}

// TestFenceCheck: what the members find now counts, and the old report of a silent member does not.
func TestFenceCheck(t *testing.T) {
	bmc := &core.BMCSpec{}
	state := core.State{
		Spec:  core.Spec{Nodes: []core.NodeSpec{{Name: "a", BMC: bmc}, {Name: "b", BMC: bmc}, {Name: "c", BMC: bmc}}},
		Nodes: map[core.NodeName]core.Node{"a": {Name: "a"}, "b": {Name: "b"}, "c": {Name: "c"}},
	}
	old := func() core.NodeView {
		return core.NodeView{Live: core.LiveOnline, Daemon: true, Report: &core.Report{BMCs: map[core.NodeName]string{"a": "", "b": "", "c": ""}}}
	}
	c := Checker{
		CephUser: storage.NewCephUser("keepone", ""),
		State:    func() core.State { return state },
		Facts: func(context.Context) api.Facts {
			return api.Facts{View: core.View{Nodes: map[core.NodeName]core.NodeView{"a": old(), "b": old(), "c": old()}}, BMC: map[core.NodeName]string{"a": "old"}}
		},
		Call: func(_ context.Context, member core.NodeName, method string, _, out any) error {
			if method != MethodFindings || member == "c" {
				return errors.New("no answer")
			}
			answer, err := json.Marshal(Findings{BMCs: map[core.NodeName]string{"a": "", "b": "", "c": "wrong password"}})
			return errors.Join(err, json.Unmarshal(answer, out))
		},
	}
	got := c.FenceCheck(t.Context())
	if len(got.Silent) != 1 || got.Silent["c"] != "no answer" || got.Look.Facts.View.Nodes["c"].Report != nil {
		t.Errorf("silent: %v, %+v", got.Silent, got.Look.Facts.View.Nodes["c"])
	}
	if found := got.Look.Facts.BMC; len(found) != 1 || found["c"] == "" {
		t.Errorf("BMCs: %v", found)
	}
}
