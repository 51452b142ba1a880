package history

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// TestLine has the reasons as pkg/core stores them.
func TestLine(t *testing.T) {
	short, long := &core.Phases{Probe: 2100 * time.Millisecond}, &core.Phases{Detect: 150 * time.Second}
	held := func(kind core.EventKind, reason string) core.Event {
		return core.Event{Kind: kind, Service: "one", Node: "a", Epoch: 7, Reason: reason}
	}
	moved := func(kind core.EventKind, to core.NodeName, proof core.ProofKind, reason string, phases *core.Phases) core.Event {
		return core.Event{Kind: kind, Service: "one", From: "a", To: to, Epoch: 8, Proof: proof, Reason: reason, Phases: phases}
	}
	ofNode := func(kind core.EventKind, proof core.ProofKind, reason string) core.Event {
		return core.Event{Kind: kind, Node: "a", Proof: proof, Reason: reason}
	}
	cutOff, outage := held(core.EventFence, "storage: clients cut off"), held(core.EventOutage, "users waited 2m30s: its guard stopped one; answers on a")
	cutOff.Proof, outage.Phases = core.ProofStorage, long
	pause := held(core.EventOutage, "paused for 2m30s: no leader renewed its lease; continues on a")
	pause.Phases = long
	for _, c := range []struct {
		event core.Event
		want  string
	}{
		{moved(core.EventGrant, "b", core.ProofHuman, "failover", nil), "one is assigned to b: failover; it was on a (epoch 8, proof human)"},
		{pause, "one was paused for 2 min 30 s because its node reached no quorum: no leader renewed its lease; one continues on a (epoch 7)"},
		{moved(core.EventStarted, "a", "", "answers on a", short), "one responds on a after 2.10 s (epoch 8)"},
		{
			moved(core.EventFailover, "b", core.ProofBMCOff, "a was fenced; answers on b", short),
			"one failed over from a to b in 2.10 s: a was fenced; one responds on b (epoch 8, proof bmc-off)",
		},
		{moved(core.EventSwitchover, "b", "", "switchover: answers on b", short), "one moved from a to b in 2.10 s: switchover; one responds on b (epoch 8)"},
		{moved(core.EventSwitchover, "a", "", "relocate: answers on a", short), "one was restarted on a in 2.10 s: relocate; one responds on a (epoch 8)"},
		{outage, "one was down for 2 min 30 s because the cluster had no quorum: its guard stopped one; one responds on a (epoch 7)"},
		{held(core.EventFailed, "volume full"), "one failed on a: volume full (epoch 7)"},
		{held(core.EventRelease, "a is drained"), "one is being stopped on a: a is drained (epoch 7)"},
		{held(core.EventVacated, "vacated a"), "one has stopped on a: its volume is released (epoch 7)"},
		{held(core.EventContained, "unmount hangs"), "one has stopped on a, but its volume is not released: unmount hangs (epoch 7)"},
		{held("of a later version", "its reason"), "one on a: its reason (epoch 7)"},
		{core.Event{Kind: core.EventBlocked, Service: "one", Reason: "no image"}, "one can't be started: no image"},
		{ofNode(core.EventNode, "", "suspect → down: silent for 3.0 s"), "a is down: silent for 3.0 s"},
		{ofNode(core.EventNode, "", "down → online: heard"), "a is online: its heartbeats arrive"},
		{ofNode(core.EventNode, "", "online: booted"), "a has booted"},
		{ofNode(core.EventNode, "", "in other words"), "a: in other words"},
		{ofNode(core.EventNode, core.ProofBMCOff, "fenced: bmc-off by b: off twice"), "a is fenced, proof bmc-off by b: off twice"},
		{ofNode(core.EventFence, core.ProofBMCOff, "bmc-off: off twice"), "proof bmc-off for a: off twice"},
		{cutOff, "proof storage for one on a: clients cut off (epoch 7)"},
		{ofNode(core.EventFence, "", "fence failed in attempt 2: timeout"), "fence of a failed in attempt 2: timeout"},
		{ofNode(core.EventFence, "", "power-off ordered by b"), "a: power-off ordered by b"},
		{ofNode(core.EventMember, "", "removed"), "a was removed"},
		{core.Event{Kind: core.EventMaintenance, Reason: "on for 1h0m0s, by root"}, "maintenance mode is on for 1h, by root"},
	} {
		if got := Line(c.event); got != c.want {
			t.Errorf("%s %q:\n got %s\nwant %s", c.event.Kind, c.event.Reason, got, c.want)
		}
	}
}
