package restart

import (
	"context"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
)

// The blocklist would stop a VM that runs on another node.
func TestClientOfAnotherNodeThatMayRunIsSpared(t *testing.T) {
	state := &core.State{}
	for name, address := range map[core.NodeName]string{"n1": "10.0.0.1", "n2": "10.0.0.2", "n3": "10.0.0.3", "n4": "10.0.0.4"} {
		state.Spec.Nodes = append(state.Spec.Nodes, core.NodeSpec{Name: name, Links: []netip.Addr{netip.MustParseAddr(address)}})
	}
	s := newSurvey()
	s.Hosts[n1].Machine.State = hoststate.Up // it has booted
	s.Hosts[n3].Machine.State = hoststate.Off
	for name, c := range map[string]struct {
		client string
		spared bool
	}{
		"the lost node":             {"10.0.0.1:0/1", false},
		"a node that is up":         {"10.0.0.2:0/1", true},
		"a node that is off":        {"10.0.0.3:0/1", false},
		"a node that is not a host": {"10.0.0.4:0/1", true},
		"an unknown address":        {"10.0.0.9:0/1", false},
	} {
		if got := isOfOtherNode(state, s, s.Hosts[n1], c.client); got != c.spared {
			t.Errorf("%s: spared is %t", name, got)
		}
	}
}

// slowLocks is a world in which something happens while Ceph lists the owners of the locks.
type slowLocks struct {
	*world
	meanwhile func()
}

func (l slowLocks) Owners(ctx context.Context, images []string) (map[string][]string, error) {
	l.change(0, l.meanwhile)
	return l.world.Owners(ctx, images)
}

func TestClientThatMayBelongToANewStartIsNotCutOff(t *testing.T) {
	for name, c := range map[string]struct {
		lose      func(*world, int)
		meanwhile func(*world)
		want      string
	}{
		"it is resumed on its rebooted host": {(*world).boot, func(w *world) { w.vms[0].set("BOOT_UNKNOWN") }, ""},
		"its state changes on a dead host":   {(*world).cutPower, func(w *world) { w.vms[0].set("BOOT_UNKNOWN") }, "block client of vm0"},
		"it can't be read again":             {(*world).cutPower, func(w *world) { w.broken["Details"] = true }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.addVM("UNKNOWN", n1)
				w.hosts[n1].State = oned.HostDisabled
				c.lose(w, n1)
				r := w.idleRestarter()
				r.Locks = slowLocks{w, func() { c.meanwhile(w) }}
				if _, err := r.pass(w.t.Context()); (err != nil) != w.broken["Details"] {
					t.Errorf("the pass returns %v", err)
				}
				w.wantSent(c.want)
			})
		})
	}
}

func TestCephIsNotNeededForAVMWithoutImages(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("UNKNOWN", n1).Needs.Images = nil
		w.cutPower(n1)
		r := w.idleRestarter()
		r.Locks = nil
		w.onePass(r)
		w.wantSent("disable n1; migrate vm0 to n2")
	})
}

func TestVMsStartAlthoughTheirLocksAreLeft(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("UNKNOWN", n1)
		second := w.addVM("UNKNOWN", n1)
		second.Needs.PCI = true
		w.cutPower(n1)
		var log strings.Builder
		r := w.idleRestarter()
		r.Log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		w.onePass(r)
		w.wantSent("disable n1; block client of vm0; migrate vm0 to n2")
		ready := w.row().Times.Ready
		if ready == 0 || w.row().Uncut != "" || log.Len() > 0 {
			t.Errorf("after a cut-off: %+v, log %q", w.row(), log.String())
		}

		w.change(time.Second, func() {
			second.Needs.PCI = false
			w.broken["block"] = true
		})
		w.onePass(r)
		w.wantSent("failed: block client of vm1; migrate vm1 to n2")
		if row := w.row(); row.Times.Ready != ready || row.Uncut != "broken" || !strings.Contains(log.String(), "may wait for 30 s") {
			t.Errorf("after a failure: %+v, log %q", row, log.String())
		}
	})
}
