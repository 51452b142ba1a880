package outage

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

func TestStopByPacemakerCountsFromTheStop(t *testing.T) {
	second := func(n int) core.Time { return core.Time(time.Duration(n) * time.Second) }
	lost := func(at int) core.Event {
		facts := &core.EventFacts{What: core.WhatNodeChanged, State: core.NodeDown, Duration: 3 * time.Second}
		return core.Event{At: second(at), Kind: core.EventNode, Node: "b", Facts: facts}
	}
	stopped := core.Event{At: second(100), Kind: core.EventPromoted, Service: "one", Node: "a"}
	vacated := core.Event{At: second(102), Kind: core.EventVacated, Service: "one", Node: "a"}
	started := core.Event{At: second(140), Kind: core.EventStarted, Service: "one", Node: "a"}
	for name, c := range map[string]struct {
		events    []core.Event
		isPlanned bool
	}{
		"disabled and enabled":     {[]core.Event{stopped, started}, true},
		"long after a loss":        {[]core.Event{lost(20), stopped, vacated, started}, true},
		"corosync has no quorum":   {[]core.Event{lost(99), stopped, vacated, started}, false},
		"the loss is noticed late": {[]core.Event{stopped, lost(101), vacated, started}, false},
	} {
		for i := range c.events {
			c.events[i].ID = uint64(i + 1)
			c.events[i].Wall = time.Unix(0, int64(c.events[i].At))
		}
		history := Derive(&core.State{Spec: core.Spec{Manager: core.ManagerPacemaker}}, history.DecodeAll(c.events))
		var total time.Duration
		for _, p := range history.Periods("one") {
			if p.Planned == c.isPlanned {
				total += p.To.Sub(p.From)
			}
		}
		began := history.Outages[len(history.Outages)-1].Began()
		if total != 40*time.Second || began.Unix() != 100 {
			t.Errorf("%s: %v since second %d: %+v", name, total, began.Unix(), history.Periods("one"))
		}
	}
}
