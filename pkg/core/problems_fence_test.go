package core

import (
	"testing"
	"time"
)

func TestReleaseFromAStorageFenceIsNoProblem(t *testing.T) {
	fenced := map[TableName]map[string]Row{TableStorageFences: {"b": {}}}
	for name, c := range map[string]struct {
		tables map[TableName]map[string]Row
		back   time.Duration
		want   int
	}{
		"it has just returned": {fenced, releaseTime - time.Second, 0},
		"its release is stuck": {fenced, releaseTime, 1},
		"it has never had one": {nil, time.Second, 1},
	} {
		s := State{
			Spec:     Spec{Nodes: []NodeSpec{{Name: "a"}, {Name: "b"}}, Services: []ServiceSpec{{Name: "one"}}},
			Nodes:    map[NodeName]Node{"a": {}, "b": {}},
			Services: map[ServiceName]Service{"one": {Grant: &Grant{Node: "a", Phase: PhaseRunning}}},
			Tables:   c.tables,
		}
		refused := NodeView{Live: LiveOnline, Report: &Report{Ready: map[ServiceName]Ready{"one": {Reason: "blocklisted"}}}}
		if events := NewProblems(s, View{Settled: true, Nodes: map[NodeName]NodeView{"b": refused}}, Time(c.back)); len(events) != c.want {
			t.Errorf("%s: %+v", name, events)
		}
	}
}
