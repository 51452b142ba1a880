package frontend

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/operate/requests/requeststest"
)

// TestHostsStayOn: a host without keepone is powered off for OpenNebula only if the host itself is lost. The
// front-end runs on n2, which is one of its hosts. OpenNebula has lost the host kvm1.
func TestHostsStayOn(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*clouded, *fakeOned)
		says   string // empty: kvm1 is fenced
	}{
		"kvm1 is dead": {func(*clouded, *fakeOned) {}, ""},
		"the front-end reaches only its own node": {func(_ *clouded, o *fakeOned) { o.loseAllBut("n2") }, "reaches no other host"},
		"its own node has another name in OpenNebula": {func(_ *clouded, o *fakeOned) {
			o.host(2).name = "hypervisor-2"
			o.loseAllBut("hypervisor-2")
		}, "reaches no other host"},
		"OpenNebula has not noticed yet that all others are lost": {func(_ *clouded, o *fakeOned) {
			o.loseAllBut("n2")
			o.host(3).state, o.host(3).enabled = oned.HostMonitored, time.Now().Add(time.Hour)
		}, "reaches no other host"},
		"the cable of n2 is out": {func(c *clouded, _ *fakeOned) { c.lost = "no carrier" }, "may have lost its network on n2: no carrier"},
		"the network of n2 is back": {func(c *clouded, _ *fakeOned) {
			c.lost = "no carrier"
			time.AfterFunc(time.Minute, func() { c.setLost("") })
		}, ""},
		"kvm1 is back, and in ERROR":   {func(_ *clouded, o *fakeOned) { o.host(4).dead = false }, "it runs: OpenNebula receives its monitoring data"},
		"kvm1 is back, and has no VMs": {func(_ *clouded, o *fakeOned) { o.host(4).dead, o.vms = false, nil }, "it runs: OpenNebula receives its monitoring data"},
		"oned hangs":                   {func(_ *clouded, o *fakeOned) { o.mute = true }, "oned is too slow, or hangs"},
		"no data is stored":            {func(_ *clouded, o *fakeOned) { o.storesNone = true }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, cluster, cloud := newCloud(t, "")
				cluster.Change(func(state *core.State) {
					state.Spec.Hosts = []core.HostSpec{{Name: "kvm1", BMC: &core.BMCSpec{}}}
				})
				cloud.hosts = append(cloud.hosts, &onedHost{id: 4, name: "kvm1", state: oned.HostError, dead: true})
				cloud.add(4, 16)
				c.change(cluster, cloud)
				_, err := s.FenceHost(t.Context(), "one", "kvm1", requeststest.Silently)
				if c.says == "" && err != nil || c.says != "" && (!api.IsRefused(err) || !strings.Contains(err.Error(), c.says)) {
					t.Errorf("%v", err)
				}
				if n := len(cluster.State().Requests); (n > 0) != (c.says == "") {
					t.Errorf("%d requests", n)
				}
			})
		})
	}
}

func (c *clouded) setLost(why string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lost = why
}

func (o *fakeOned) loseAllBut(name string) {
	for _, h := range o.hosts {
		if h.dead = h.name != name; h.dead {
			h.state = oned.HostError
		}
	}
}

// TestNodesStayOn: a node can be silent because the network around the front-end is lost.
func TestNodesStayOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, _ := newCloud(t, "")
		cluster.setLost("the gateway 10.0.0.254 does not answer on br0")
		if _, err := s.FenceHost(t.Context(), "one", "n1", requeststest.Silently); !api.IsRefused(err) || !strings.Contains(err.Error(), "may have lost its network on n2") {
			t.Errorf("%v", err)
		}
		cluster.setLost("")
		time.Sleep(answerValid + time.Second)
		if _, err := s.FenceHost(t.Context(), "one", "n1", requeststest.Silently); err != nil {
			t.Errorf("with its network: %v", err)
		}
	})
}

// TestNothingIsFencedWithoutNetwork: with reconcile = "auto" the holder looks at OpenNebula by itself.
func TestNothingIsFencedWithoutNetwork(t *testing.T) {
	for name, change := range map[string]func(*clouded, *fakeOned){
		"only its own node is reached": func(_ *clouded, o *fakeOned) { o.loseAllBut("n2") },
		"its network is lost":          func(c *clouded, _ *fakeOned) { c.lost = "no carrier" },
		"the host is back":             func(_ *clouded, o *fakeOned) { o.host(4).dead = false },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, cluster, cloud := newCloud(t, core.ReconcileAuto)
				cluster.Change(func(state *core.State) {
					state.Spec.Hosts = []core.HostSpec{{Name: "kvm1", BMC: &core.BMCSpec{}}}
				})
				cloud.hosts = append(cloud.hosts, &onedHost{id: 4, name: "kvm1", state: oned.HostError, dead: true})
				cloud.add(4, 16)
				change(cluster, cloud)
				ctx, end := context.WithTimeout(t.Context(), 10*time.Minute)
				defer end()
				s.KeepReconciled(ctx)
				for _, r := range cluster.State().Requests {
					if r.Node == "kvm1" {
						t.Errorf("%s of %s requested by %s", r.Kind, r.Node, r.By)
					}
				}
			})
		})
	}
}
