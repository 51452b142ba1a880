package requests

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

func TestCheckShown(t *testing.T) {
	asked := func(kind core.RequestKind, service core.ServiceName, node core.NodeName) core.Event {
		return core.Event{Kind: core.EventRequest, Service: service, Node: node, Reason: string(kind) + " requested by anna (web page) on b"}
	}
	started, grant := core.Event{Kind: core.EventStarted, Service: "front"}, core.Event{Kind: core.EventGrant, Service: "front", From: "b", To: "a"}
	move := api.Request{Kind: core.RequestSwitchover, Service: "front", Shown: api.Shown{Holder: "b", Epoch: 6}}
	at := " at " + statustest.StartTime.Add(time.Minute).Local().Format("15:04")
	for name, c := range map[string]struct {
		events []core.Event
		ask    api.Request
		want   string
	}{
		"nothing has changed": {nil, api.Request{Service: "front", Shown: api.Shown{Holder: "a", Epoch: 7}}, ""},
		"nothing was shown":   {[]core.Event{asked(core.RequestDrain, "", "a")}, api.Request{Kind: core.RequestDrain, Node: "b"}, ""},
		"a switchover":        {[]core.Event{started, asked(core.RequestSwitchover, "front", ""), grant, started}, move, "anna moved front to a" + at},
		"a drain":             {[]core.Event{started, asked(core.RequestDrain, "", "b"), grant}, move, "anna moved front to a" + at},
		"a failover":          {[]core.Event{asked(core.RequestRestart, "front", ""), started, grant, started}, move, "keepone moved front to a" + at},
		"there and back":      {nil, api.Request{Service: "front", Shown: api.Shown{Holder: "a", Epoch: 5}}, "front is on a at epoch 7"},
		"another node":        {[]core.Event{started, asked(core.RequestDrain, "", "a")}, api.Request{Kind: core.RequestDrain, Node: "b", Shown: api.Shown{Event: 1}}, ""},
		"the same node":       {[]core.Event{started, asked(core.RequestDrain, "", "a")}, api.Request{Kind: core.RequestUndrain, Node: "a", Shown: api.Shown{Event: 1}}, "anna drained a" + at},
		"maintenance mode": {
			[]core.Event{started, asked(core.RequestMaintenance, "", "")},
			api.Request{Kind: core.RequestMaintenanceOff, Shown: api.Shown{Event: 1}},
			"anna started or extended maintenance mode" + at,
		},
	} {
		s := statustest.Healthy().State
		s.History = nil
		for i, e := range c.events {
			s.History = append(s.History, statustest.Event(uint64(i+1), 60, e))
		}
		if err := CheckShown(s, c.ask); (err == nil) != (c.want == "") || err != nil && !strings.HasPrefix(err.Error(), c.want+". Nothing was done") {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}

// TestLeaderComparesTheEpoch: the node that was asked may not know of the move yet.
func TestLeaderComparesTheEpoch(t *testing.T) {
	s := statustest.Healthy().State
	s.Level = core.Level
	for epoch, refused := range map[core.Epoch]bool{0: false, 6: true, 7: false} {
		_, err := core.Apply(s, core.Entry{Command: core.AddRequest{RequestKind: core.RequestSwitchover, Service: "front", Epoch: epoch}})
		if (err != nil) != refused {
			t.Errorf("epoch %d: %v", epoch, err)
		}
	}
}

func TestMuteIsNotReplacedByAnOlderForm(t *testing.T) {
	s := statustest.Healthy().State
	s.Level = core.Level
	s.History = []core.Event{{ID: 1, At: s.Now}}
	s.NextID = 1
	put, err := status.MuteTable.Put(&s, "bmc/a", status.StoredMute{For: 24 * time.Hour, By: "anna (web page) on b"})
	put.EventKind, put.Reason = core.EventConfig, "muted"
	s, applyErr := core.Apply(s, core.Entry{At: s.Now.Add(time.Second), Command: put})
	if err != nil || applyErr != nil {
		t.Fatal(err, applyErr)
	}
	if err := checkMuteShown(&s, api.Mute{ID: "bmc/a", ShownEvent: 1}); err == nil || !strings.HasPrefix(err.Error(), "anna muted bmc/a for 24 h") {
		t.Errorf("a form from before the mute: %v", err)
	}
	for _, ask := range []api.Mute{{ID: "bmc/a", ShownEvent: 2}, {ID: "bmc/a"}, {ID: "bmc/b", ShownEvent: 1}} {
		if err := checkMuteShown(&s, ask); err != nil {
			t.Errorf("%+v: %v", ask, err)
		}
	}
}

func TestSecondMoveNamesTheAuthorOfTheFirst(t *testing.T) {
	s := statustest.Healthy().State
	s.Level = core.Level
	move := core.AddRequest{RequestKind: core.RequestSwitchover, Service: "front", By: "anna on b"}
	s, err := core.Apply(s, core.Entry{At: s.Now, Command: move})
	if err != nil {
		t.Fatal(err)
	}
	move.By = "bob on c"
	for after, advisesFence := range map[time.Duration]bool{time.Second: false, 10 * time.Minute: true} {
		_, err := core.Apply(s, core.Entry{At: s.Now.Add(after), Command: move})
		if err == nil || !strings.Contains(err.Error(), "anna on b is moving it already") || strings.Contains(err.Error(), "keepone fence") != advisesFence {
			t.Errorf("after %s: %v", after, err)
		}
	}
}
