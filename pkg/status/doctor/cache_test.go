package doctor

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

// TestCachesToCreate: a cache is created ahead, once, and never while the node holds the service.
func TestCachesToCreate(t *testing.T) {
	state := core.State{
		Spec: core.Spec{
			Nodes:    []core.NodeSpec{{Name: "a"}, {Name: "b"}, {Name: "w", Witness: true}},
			Services: []core.ServiceSpec{{Name: "one", Volume: core.VolumeSpec{Cache: core.CacheSpec{Group: "ssd", Size: 1}}}, {Name: "two"}},
		},
		Services: map[core.ServiceName]core.Service{"one": {Name: "one", Grant: &core.Grant{Node: "a"}}},
	}
	created := map[core.NodeName]map[core.ServiceName]core.CacheSpec{"a": {}, "b": {}, "w": {}}
	want := func(what string, node core.NodeName, n int) {
		t.Helper()
		if got := cachesToCreate(state, node, created[node]); len(got) != n {
			t.Errorf("%s: %v", what, got)
		}
	}
	want("its holder", "a", 0)
	want("another node", "b", 1)
	want("once more", "b", 0)
	want("a witness", "w", 0)
	state.Services["one"] = core.Service{Name: "one"}
	want("without a grant", "a", 1)
	state.Spec.Services[0].Volume.Cache.Size = 2
	want("another size", "b", 1)
	state.Spec.Services[0].Volume.Cache = core.CacheSpec{}
	want("the cache removed", "b", 0)
}
