package cephnotify

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

func TestNodeRejoinsOnceAfterAMarkOfItsOSDs(t *testing.T) {
	for self, want := range map[core.NodeName][]string{"b": {"leave monitors", "leave OSDs", "rejoin"}, "a": nil} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster()
			n := c.notifier()
			n.Self = self
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			time.AfterFunc(time.Second, func() {
				state, _ := n.Watch()
				if _, err := c.propose(ctx, state.RecordOSDMark("b", n.Now())); err != nil {
					t.Error(err)
				}
			})
			for _, at := range []time.Duration{2 * time.Second, 10 * time.Second} { // any change of State
				time.AfterFunc(at, func() { c.set(core.Node{Name: "b", BootID: "b1", State: core.NodeOnline}, "") })
			}
			n.Run(ctx)
			if !slices.Equal(c.did, want) {
				t.Errorf("%s did %q, want %q", self, c.did, want)
			}
		})
	}
}
