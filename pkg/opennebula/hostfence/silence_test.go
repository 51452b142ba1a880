package hostfence

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

// TestHostsStayOn: a host without keepone is powered off for OpenNebula only if the host itself is lost. The
// front-end runs on n2, which is one of its hosts. OpenNebula has lost the host kvm1.
func TestHostsStayOn(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*accesstest.Cluster, *accesstest.Oned)
		says   string // empty: kvm1 is fenced
	}{
		"kvm1 is dead": {func(*accesstest.Cluster, *accesstest.Oned) {}, ""},
		"the front-end reaches only its own node": {func(_ *accesstest.Cluster, o *accesstest.Oned) { o.LoseAllBut("n2") }, "reaches no other host"},
		"its own node has another name in OpenNebula": {func(_ *accesstest.Cluster, o *accesstest.Oned) {
			o.Host(2).Name = "hypervisor-2"
			o.LoseAllBut("hypervisor-2")
		}, "reaches no other host"},
		"OpenNebula has not noticed yet that all others are lost": {func(_ *accesstest.Cluster, o *accesstest.Oned) {
			o.LoseAllBut("n2")
			o.Host(3).State, o.Host(3).Enabled = oned.HostMonitored, time.Now().Add(time.Hour)
		}, "reaches no other host"},
		"the cable of n2 is out": {func(c *accesstest.Cluster, _ *accesstest.Oned) { c.Lost = "no carrier" }, "may have lost its network on n2: no carrier"},
		"the network of n2 is back": {func(c *accesstest.Cluster, _ *accesstest.Oned) {
			c.Lost = "no carrier"
			time.AfterFunc(time.Minute, func() { c.SetLost("") })
		}, ""},
		"kvm1 is back, and in ERROR":   {func(_ *accesstest.Cluster, o *accesstest.Oned) { o.Host(4).Dead = false }, "it runs: OpenNebula receives its monitoring data"},
		"kvm1 is back, and has no VMs": {func(_ *accesstest.Cluster, o *accesstest.Oned) { o.Host(4).Dead, o.VMs = false, nil }, "it runs: OpenNebula receives its monitoring data"},
		"oned hangs":                   {func(_ *accesstest.Cluster, o *accesstest.Oned) { o.Mute = true }, "oned is too slow, or hangs"},
		"no data is stored":            {func(_ *accesstest.Cluster, o *accesstest.Oned) { o.StoresNone = true }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, cluster, cloud := newCloud(t, "")
				cluster.Change(func(state *core.State) {
					state.Spec.Hosts = []core.HostSpec{{Name: "kvm1", BMC: &core.BMCSpec{}}}
				})
				cloud.AddHost("kvm1").Lose()
				cloud.Add(4, 16)
				c.change(cluster, cloud)
				_, err := s.FenceHost(t.Context(), "one", "kvm1", requeststest.Silently)
				if c.says == "" && err != nil || c.says != "" && (!rpc.IsRefused(err) || !strings.Contains(err.Error(), c.says)) {
					t.Errorf("%v", err)
				}
				if n := len(cluster.State().Requests); (n > 0) != (c.says == "") {
					t.Errorf("%d requests", n)
				}
			})
		})
	}
}

// TestNodesStayOn: a node can be silent because the network around the front-end is lost.
func TestNodesStayOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, _ := newCloud(t, "")
		cluster.SetLost("the gateway 10.0.0.254 does not answer on br0")
		if _, err := s.FenceHost(t.Context(), "one", "n1", requeststest.Silently); !rpc.IsRefused(err) || !strings.Contains(err.Error(), "may have lost its network on n2") {
			t.Errorf("%v", err)
		}
		cluster.SetLost("")
		time.Sleep(answerValid + time.Second)
		if _, err := s.FenceHost(t.Context(), "one", "n1", requeststest.Silently); err != nil {
			t.Errorf("with its network: %v", err)
		}
	})
}
