package agent

import (
	"context"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// takeoverNet records what the agent knows about old holders.
type takeoverNet struct {
	Net
	isSilent bool
}

func (n *takeoverNet) Announce(_ context.Context, _ Announcement, _, oldHolderIsSilent func() bool) {
	n.isSilent = oldHolderIsSilent()
}

func TestAnnouncementsKnowOfASilentOldHolder(t *testing.T) {
	for name, c := range map[string]struct {
		node core.Node
		held core.ServiceName
		want bool
	}{
		"it is silent":            {core.Node{BootID: "old", State: core.NodeDown, LastHeartbeat: 1}, one, true},
		"it held another service": {core.Node{BootID: "old", State: core.NodeDown, LastHeartbeat: 1}, "other", false},
		"it is heard":             {core.Node{BootID: "old", State: core.NodeOnline}, one, false},
		"it is proven off":        {core.Node{BootID: "old", State: core.NodeFenced, LastHeartbeat: 1}, one, false},
		"it was heard in between": {core.Node{BootID: "old", State: core.NodeDown, LastHeartbeat: 9}, one, false},
		"it has rebooted":         {core.Node{BootID: "new", State: core.NodeDown, LastHeartbeat: 1}, one, false},
	} {
		bubble(t, func(t *testing.T) {
			b := newTestNode(t, starts(5))
			b.state.Nodes["z"] = c.node
			b.state.Fences = []core.Fence{{Node: "z", BootID: "old", Targets: []core.Target{{Service: c.held}}, Ordered: 2, Closed: 3}}
			net, a := &takeoverNet{Net: b}, b.agent()
			a.cfg.Net = net
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			<-b.work(ctx, a)
			if net.isSilent != c.want {
				t.Errorf("%s: %t", name, net.isSilent)
			}
		})
	}
}
