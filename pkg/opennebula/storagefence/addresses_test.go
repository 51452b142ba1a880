package storagefence

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

func TestAddressesAreFoundInAdvance(t *testing.T) {
	const usual = "[192.0.2.1 198.51.100.1]"
	watchedByStranger := func(w *world) { w.images["one/a"] = ceph.ImageClients{Watchers: []string{strangeClient}} }
	for name, c := range map[string]struct {
		given     func(*world)
		addresses string
		obstacle  opennebula.FenceObstacleKind
	}{
		"its link and its route": {func(*world) {}, usual, ""},
		"no VM runs":             {func(w *world) { w.writers.Copies = nil }, usual, ""},
		"an unused address":      {func(w *world) { w.addresses.Local = []netip.Addr{ceph.ClientIP(strangeClient)} }, usual, ""},
		"a VM uses another address": {func(w *world) {
			w.addresses.Local = []netip.Addr{ceph.ClientIP(strangeClient)}
			watchedByStranger(w)
		}, "[192.0.2.1 198.51.100.1 203.0.113.9]", ""},
		"NAT":                  {watchedByStranger, usual, opennebula.FenceUnknownAddress},
		"another Ceph cluster": {func(w *world) { w.images["one/a"] = ceph.ImageClients{} }, usual, opennebula.FenceOtherCluster},
		"no permission":        {func(w *world) { w.breaks("CheckPermissions", errRefused) }, usual, opennebula.FenceNoPermission},
		"no route":             {func(w *world) { w.addresses.Sources = nil }, "[]", opennebula.FenceUnchecked},
		"no response":          {func(w *world) { w.breaks("Addresses", errBroken) }, "[]", opennebula.FenceUnchecked},
	} {
		inWorld(t, name, func(w *world) {
			w.setAddresses("n1", opennebula.HostAddresses{Boot: "earlier"})
			c.given(w)
			w.runKeeper("n1", time.Minute)
			addresses, obstacle := opennebula.CephAddressesOf(w.current(), "n1"), opennebula.FenceObstacles(w.current(), "one")["n1"]
			if fmt.Sprint(addresses) != c.addresses || obstacle.Kind != c.obstacle {
				w.t.Errorf("addresses %v, obstacle %+v", addresses, obstacle)
			}
		})
	}
}

func TestFailedCheckKeepsTheAddresses(t *testing.T) {
	inWorld(t, "", func(w *world) {
		w.breaks("Addresses", errBroken)
		w.runKeeper("n1", time.Hour)
		if obstacle := opennebula.FenceObstacles(w.current(), "one")["n1"]; obstacle.Exists() {
			w.t.Errorf("obstacle %+v", obstacle)
		}
	})
}

// A later check finds no watcher. That is no obstacle if the VMs were only reconnecting to Ceph.
func TestCheckWaitsForClientsThatReconnect(t *testing.T) {
	for name, c := range map[string]struct {
		without time.Duration
		want    opennebula.FenceObstacleKind
	}{
		"they reconnect":      {40 * time.Second, ""},
		"they have gone away": {time.Hour, opennebula.FenceOtherCluster},
	} {
		inWorld(t, name, func(w *world) {
			w.runKeeper("n1", time.Minute)
			watched := w.images["one/a"]
			var began time.Time
			w.during["Addresses"] = func() error {
				if began.IsZero() {
					began = time.Now()
				}
				w.images["one/a"] = watched
				if time.Since(began) < c.without {
					w.images["one/a"] = ceph.ImageClients{Owners: watched.Owners}
				}
				return nil
			}
			_ = w.keeper("n1").checkAddresses(w.t.Context(), "n1", w) // the stored result counts
			if obstacle := opennebula.FenceObstacles(w.current(), "one")["n1"]; obstacle.Kind != c.want {
				w.t.Errorf("obstacle %+v", obstacle)
			}
		})
	}
}

func TestHealthyNodeIsCheckedHourlyWithoutCommits(t *testing.T) {
	inWorld(t, "", func(w *world) {
		checks, commits := 0, 0
		w.during["Addresses"] = func() error { checks++; return nil }
		w.during["Propose"] = func() error { commits++; return nil }
		w.runKeeper("n1", 150*time.Minute)
		if checks != 3 || commits != 1 {
			w.t.Errorf("%d checks and %d commits", checks, commits)
		}
	})
}
