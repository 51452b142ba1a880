package report

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

// linked is the healthy cluster with these connections of the holder a and of b to front's network.
func linked(a, b core.Uplink) api.Snapshot {
	snapshot := statustest.Healthy()
	snapshot.Facts.Now = statustest.At(900)
	snapshot.Facts.View.Settled = true
	for name, u := range map[core.NodeName]core.Uplink{"a": a, "b": b} {
		snapshot.Facts.View.Nodes[name].Report.Uplinks = map[core.ServiceName]core.Uplink{"front": u}
	}
	return snapshot
}

var (
	uplinkGood = core.Uplink{For: time.Hour, Gateway: true}
	uplinkLost = core.Uplink{For: 50 * time.Second, Gateway: true, Problem: "eno1 has no carrier"}
)

// TestNetworkProblems: the status says at once that clients can't reach a service, whether it moves,
// and what to do.
func TestNetworkProblems(t *testing.T) {
	otherNetwork := core.Uplink{For: time.Hour}
	reaching := uplinkGood
	reaching.Address = core.AddressCheck{Epoch: 7, Reached: true}
	unreached := uplinkGood
	unreached.Unreached = time.Minute
	maintained := linked(uplinkLost, uplinkGood)
	maintained.State.Maintenance.On = true
	failedOnB := linked(uplinkLost, uplinkGood)
	front := failedOnB.State.Services["front"]
	front.AvoidUntil = map[core.NodeName]core.Time{"b": failedOnB.Facts.Now.Add(time.Minute)}
	failedOnB.State.Services["front"] = front
	for name, row := range map[string]struct {
		snapshot          api.Snapshot
		about, text, next string // about: empty if there is no problem
	}{
		"connected":        {linked(uplinkGood, uplinkGood), "", "", ""},
		"an old version":   {linked(core.Uplink{}, core.Uplink{}), "", "", ""},
		"the holder":       {linked(uplinkLost, uplinkGood), "service front", "its network is lost on a for 50 s: eno1 has no carrier", "Otherwise the service moves to b in 3 min. To move it now: `keepone switchover front`"},
		"maintenance":      {maintained, "service front", "its network is lost on a", "b has it, but nothing moves in maintenance mode"},
		"a failure":        {failedOnB, "service front", "its network is lost on a", "has failed there recently, so it does not move there yet. To move it now: `keepone switchover front --to b`"},
		"every node":       {linked(uplinkLost, uplinkLost), "service front", "its network is lost on a", "the service is neither moved nor restarted"},
		"another node":     {linked(uplinkGood, uplinkLost), "node b", "it has lost the network of front: eno1 has no carrier", "starts there only if no other node can run it"},
		"wrong VLAN":       {linked(uplinkGood, otherNetwork), "node b", "the gateway responds to other nodes, but never has to this node", "VLANs"},
		"holder's VLAN":    {linked(otherNetwork, uplinkGood), "service front", "the gateway responds to other nodes, but never has to this node", "the service moves to b"},
		"a silent gateway": {linked(otherNetwork, reaching), "service front", "its gateway has never responded to a, but responds to other nodes", "`keepone switchover front`"},
		"the address":      {linked(uplinkGood, unreached), "service front", "no other node reaches its address 10.0.2.10, although a has its network", "`keepone switchover front`"},
	} {
		problems := slices.DeleteFunc(status.NewStatus(row.snapshot, nil).Problems, func(p status.Problem) bool {
			return !strings.Contains(p.Text, "network") && !strings.Contains(p.Text, "reaches") && !strings.Contains(p.Text, "gateway")
		})
		switch {
		case row.about == "" && len(problems) > 0, row.about != "" && len(problems) != 1:
			t.Errorf("%s: %+v", name, problems)
		case row.about != "" && (problems[0].About != row.about || !strings.Contains(problems[0].Text, row.text) || !strings.Contains(problems[0].Next, row.next)):
			t.Errorf("%s: %+v", name, problems[0])
		}
	}
}
