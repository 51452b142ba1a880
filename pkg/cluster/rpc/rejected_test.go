package rpc

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc/rpctest"
)

func TestIsRejectedBy(t *testing.T) {
	ida, idb := twoNodes(t)
	synctest.Test(t, func(t *testing.T) {
		var isRemoved, hangs atomic.Bool
		network := rpctest.New()
		a := newHost(t, network, ida, nil)
		b := newHost(t, network, idb, func(pki.Peer) error {
			if hangs.Load() {
				time.Sleep(10 * time.Second)
			}
			if isRemoved.Load() {
				return errors.New("not a member")
			}
			return nil
		})
		expect := func(when string, want bool) {
			t.Helper()
			if got := a.node.IsRejectedBy(bounded(t, time.Second), "b"); got != want {
				t.Errorf("%s: rejected: %t", when, got)
			}
		}
		expect("a is a member", false)
		isRemoved.Store(true)
		expect("a was removed", true)
		hangs.Store(true)
		expect("b hangs", false)
		b.stop(t)
		expect("b is off", false)
		a.stop(t)
		time.Sleep(20 * time.Second)
	})
}
