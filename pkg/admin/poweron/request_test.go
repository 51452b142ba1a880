package poweron

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
)

// leaderless is a cluster without a quorum.
type leaderless struct{ requests.Cluster }

func (leaderless) Propose(context.Context, core.Command) (core.Outcome, error) {
	return core.Refused, rpc.ErrNoLeader
}

// unheard is a set of machines that send no heartbeats.
type unheard struct{}

func (unheard) Heard(core.NodeName) boottime.Time { return 0 }

func (unheard) Machines(context.Context, core.NodeName) map[core.NodeName]string { return nil }

func TestOperatorPowersOn(t *testing.T) {
	for name, c := range map[string]struct {
		machine        core.NodeName
		site           site
		noQuorum       bool
		want           string
		orders, events int
	}{
		"a node":                    {machine: "n2", site: site{off: true}, want: "done n2 is powered on", orders: 1, events: 1},
		"a host":                    {machine: "h1", site: site{off: true}, want: "done h1 is powered on", orders: 1, events: 1},
		"without a quorum":          {machine: "n2", site: site{off: true}, noQuorum: true, want: "The history may not show", orders: 1},
		"by Wake-on-LAN":            {machine: "wakes", want: "done wakes was sent a Wake-on-LAN packet", orders: 1, events: 1},
		"its device is dead":        {machine: "n2", site: site{dead: true}, want: "failed power n2 on", events: 1},
		"its outlets are on":        {machine: "n2", want: "the outlets of n2 are already on"},
		"the same with Wake-on-LAN": {machine: "both", want: "done both was sent", orders: 1, events: 1},
		"its BMC reports on":        {machine: "server", want: "done server is already on"},
		"it runs":                   {machine: "runs", want: "done runs is running"},
		"it has no device":          {machine: "bare", want: "bare has no BMC"},
		"it is being fenced":        {machine: "fenced", site: site{off: true}, want: "is being fenced"},
		"it does not exist":         {machine: "n9", want: `no node or host "n9"`},
	} {
		synctest.Test(t, func(t *testing.T) {
			const card = "02:00:00:00:00:02"
			device := &core.BMCSpec{Devices: []core.FenceDevice{{Agent: "fence_apc", Level: 1, Limit: time.Second}}}
			cluster := &requeststest.OneMember{Has: core.State{
				Level: core.Level,
				Spec: core.Spec{
					Nodes: []core.NodeSpec{
						{Name: "n2", BMC: device},
						{Name: "runs", BMC: device},
						{Name: "fenced", BMC: device},
						{Name: "bare"},
						{Name: "wakes", WakeOnLAN: card},
						{Name: "both", BMC: device, WakeOnLAN: card},
						{Name: "server", BMC: &core.BMCSpec{Address: "bmc"}},
					},
					Hosts: []core.HostSpec{{Name: "h1", BMC: device}},
				},
				Fences:    []core.Fence{{ID: 1, Node: "fenced", State: core.FenceRequested}},
				PowerOffs: []core.PowerOff{{Fence: 1}},
			}}
			server := &requests.Server{Node: "n1", Cluster: cluster, Facts: func(context.Context) api.Facts {
				return api.Facts{View: core.View{Nodes: map[core.NodeName]core.NodeView{"runs": {Live: core.LiveOnline}}}}
			}}
			if c.noQuorum {
				server.Cluster = leaderless{cluster}
			}
			p := c.site.newSwitch()
			p.bmcs.(*fence.Reader).Know(unheard{})
			p.state = cluster.State
			answer, err := operatorSwitch{p, server}.powerOn(t.Context(), requests.Caller{Name: "root"}, api.PowerOn{Machine: c.machine}, nil)
			got := fmt.Sprintln(answer.State, answer.Text, err)
			history := cluster.State().History
			if !strings.Contains(got, c.want) || len(c.site.events) != c.orders || len(history) != c.events {
				t.Errorf("%s: %sorders %q, history %v", name, got, c.site.events, history)
			}
			if len(history) > 0 && (history[0].Node != c.machine || history[0].Reason != "power-on ordered by root on n1") {
				t.Errorf("%s: the history has %+v", name, history[0])
			}
		})
	}
}
