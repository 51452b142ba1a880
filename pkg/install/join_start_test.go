package install

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// slowDaemon answers from some time on, and its node is online later.
type slowDaemon struct{ answers, online time.Time }

func (d slowDaemon) Call(_ context.Context, _ string, _ any, _ func(json.RawMessage), answer any) error {
	if time.Now().Before(d.answers) {
		return rpc.ErrNoDaemon
	}
	node := core.Node{Name: "n2", State: core.NodeNew}
	if time.Now().After(d.online) {
		node.State = core.NodeOnline
	}
	snapshot, _ := answer.(*api.Snapshot)
	snapshot.State = core.State{Spec: core.Spec{Nodes: []core.NodeSpec{{Name: "n2"}}}, Nodes: map[core.NodeName]core.Node{"n2": node}}
	return nil
}

// TestAwaitOnline: a slow machine gets minutes to start keepone, and the operator sees what the
// command waits for.
func TestAwaitOnline(t *testing.T) {
	for _, c := range []struct {
		answers, online, took time.Duration
		failed                string
	}{
		{0, 0, time.Second, ""},
		{2 * time.Minute, 4 * time.Minute, 4*time.Minute + time.Second, ""},
		{time.Hour, time.Hour, onlineTimeout + time.Second, "keeponed does not respond"},
		{time.Minute, time.Hour, onlineTimeout + time.Second, "no heartbeat"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var out bytes.Buffer
			began := time.Now()
			con := &console.Console{Out: &out, Err: &out, Daemon: slowDaemon{began.Add(c.answers), began.Add(c.online)}}
			_, err := awaitOnline(t.Context(), con, "n2")
			if (err == nil) != (c.failed == "") || err != nil && !strings.Contains(err.Error(), c.failed) || time.Since(began) > c.took {
				t.Errorf("%+v: %v after %s", c, err, time.Since(began))
			}
			lines := 0
			if c.answers > 0 {
				lines = 2
			}
			if c.answers >= time.Hour {
				lines = 1
			}
			if got := strings.Count(out.String(), "Waiting: "); got != lines {
				t.Errorf("%+v: printed %q", c, out.String())
			}
		})
	}
}

// TestOnlineText: the last line of a join says whether the node can be fenced.
func TestOnlineText(t *testing.T) {
	for bmc, want := range map[string]string{
		bmcReady: "can power it off through its BMC", bmcNone: "It has no BMC", bmcNotTried: "Its BMC was not tested yet", "login refused": "can't power it off: login refused",
	} {
		s := status.Status{Nodes: []status.Node{{Name: "n1", BMC: bmcReady}, {Name: "n2", BMC: bmc}}}
		if have := onlineText(s, "n2"); !strings.HasPrefix(have, "Done: n2 is online") || !strings.Contains(have, want) {
			t.Errorf("BMC %s: %q, want %q", bmc, have, want)
		}
	}
}

// TestKnownGUIDs: only a GUID that identifies its node is added to the document.
func TestKnownGUIDs(t *testing.T) {
	bmc := func(guid string) *core.BMCSpec { return &core.BMCSpec{GUID: guid} }
	var s api.Snapshot
	s.State.Spec.Nodes = []core.NodeSpec{{Name: "n1", BMC: bmc("")}, {Name: "n2", BMC: bmc("has")}, {Name: "n3", BMC: bmc("")}, {Name: "w"}}
	s.Facts.View.Nodes = map[core.NodeName]core.NodeView{"n2": {Report: &core.Report{BMCIdentities: map[core.NodeName]core.Identity{
		"n1": {GUID: "one", Verified: true}, "n2": {GUID: "two", Verified: true}, "n3": {GUID: "doubtful"},
	}}}, "n3": {}}
	if have := knownGUIDs(s); len(have) != 1 || have["n1"] != "one" {
		t.Errorf("found %v", have)
	}
}

// TestNotReady: join waits until each BMC was tested, because it reports the result.
func TestNotReady(t *testing.T) {
	online := func(name, bmc, identity string) status.Node {
		return status.Node{Name: name, State: string(core.NodeOnline), BMC: bmc, Identity: identity}
	}
	for _, row := range []struct {
		nodes []status.Node
		ready bool
	}{
		{[]status.Node{online("n1", bmcReady, "checked"), online("n2", bmcNone, "none")}, true},
		{[]status.Node{online("n1", bmcReady, "checked"), {Name: "n2", State: "new"}}, false},
		{[]status.Node{online("n1", bmcNotTried, bmcNotTried), online("n2", bmcReady, "checked")}, false},
		{[]status.Node{online("n1", bmcReady, bmcNotTried), online("n2", bmcReady, "checked")}, false},
		{[]status.Node{online("n1", "login refused", bmcNotTried), online("n2", bmcReady, "checked")}, true},
	} {
		if err := notReady(status.Status{Nodes: slices.Clone(row.nodes)}, "n2"); (err == nil) != row.ready {
			t.Errorf("%+v: %v", row.nodes, err)
		}
	}
}
