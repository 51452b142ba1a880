package drain

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

func TestReturnAfterADrain(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*accesstest.Cluster, *accesstest.Oned, *accesstest.VM)
		host   string
		want   string // the sentences, or the error
		left   int    // displacements
	}{
		"both return":        {want: "VM vm1 (1) is back on n3; VM vm2 (2) is back on n3"},
		"another host's VMs": {host: "n2", left: 2},
		"an unknown host":    {host: "n9", want: `OpenNebula has no host "n9"`, left: 2},
		"a user has moved one": {
			change: func(_ *accesstest.Cluster, o *accesstest.Oned, vm *accesstest.VM) {
				o.Put(vm, oned.LCMRunning, o.AddHost("h4").ID)
			},
			want: "VM vm2 (2) is back on n3",
		},
		"a migration fails": {
			change: func(_ *accesstest.Cluster, _ *accesstest.Oned, vm *accesstest.VM) { vm.FailsLive = true },
			want:   "VM vm1 (1) stays on n2: its migration has failed, see `onevm show 1`; VM vm2 (2) is back on n3", left: 1,
		},
		"OpenNebula has lost track of one": { // a migration would start it a second time (I3)
			change: func(_ *accesstest.Cluster, _ *accesstest.Oned, vm *accesstest.VM) { vm.LCM = oned.LCMUnknown },
			want:   "VM vm1 (1) stays on n2: it is in the state UNKNOWN", left: 1,
		},
		"the host is still disabled": {
			change: func(_ *accesstest.Cluster, o *accesstest.Oned, _ *accesstest.VM) { o.Host(3).State = oned.HostDisabled },
			want:   "VM vm1 (1) stays on n2: n3 is not another host of its cluster that is in use", left: 2,
		},
		"a rollback": {
			change: func(cluster *accesstest.Cluster, _ *accesstest.Oned, _ *accesstest.VM) {
				cluster.ChangeService(func(s *core.Service) { s.TurnedBack = core.TurnedBack{Cause: core.TurnRollback, At: 1} })
			},
			want: "keepone migrates no VM back now, because keepone has not compared", left: 2,
		},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster, cloud := newCloud(t, "")
			cloud.Host(1).State = oned.HostDisabled
			first := cloud.Add(3, oned.LCMRunning)
			cloud.Add(3, oned.LCMRunning)
			accesstest.Must(evacuate(t.Context(), s, time.Hour))
			enable(cloud, 3)
			if c.change != nil {
				c.change(cluster, cloud, first)
			}
			results, err := s.returnVMsHere(t.Context(), "root", opennebula.ReturnRequest{Service: "one", Host: c.host}, requeststest.Silently)
			var texts []string
			for _, vm := range results.VMs {
				texts = append(texts, vm.Text())
			}
			if err != nil {
				texts = append(texts, err.Error())
			}
			got, away := strings.Join(texts, "; "), opennebula.DisplacedOf(new(s.Cluster.State()), "one")
			if !strings.HasPrefix(got, c.want) || (got == "") != (c.want == "") || len(away) != c.left {
				t.Errorf("got %q, with %v left", got, away)
			}
		})
	}
}
