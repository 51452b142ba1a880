package restart

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// firstRecoverVanishes is an OpenNebula in which the first one.vm.recover has no visible effect.
type firstRecoverVanishes struct {
	*world
	response error
	calls    atomic.Int32
}

func (c *firstRecoverVanishes) Recover(ctx context.Context, vm int, how oned.Recovery) error {
	if c.calls.Add(1) == 1 {
		return c.response
	}
	return c.world.Recover(ctx, vm, how)
}

func TestRetryWithoutAResponseIsRepeated(t *testing.T) {
	for name, c := range map[string]struct {
		response error
		want     string
	}{
		"the connection broke":          {io.ErrUnexpectedEOF, "retry vm0"},
		"OpenNebula accepted the retry": {nil, ""},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.addVM("BOOT", n1)
				cloud := &firstRecoverVanishes{world: w, response: c.response}
				restarter := w.restarter()
				restarter.Cloud = cloud
				ctx, cancel := context.WithCancel(w.t.Context())
				defer cancel()
				go restarter.Run(ctx)

				w.pass(time.Second)
				w.change(time.Second, func() { w.boot(n1) })
				for waited := time.Duration(0); cloud.calls.Load() == 0; waited += time.Second {
					if waited > 2*connectTime {
						w.t.Fatal("the start was not retried after the boot of its host")
					}
					w.pass(time.Second)
				}
				w.forgetSent()
				w.pass(untimedBoot - 2*time.Second)
				w.wantSent("") // the first retry may have arrived
				w.pass(10 * time.Second)
				w.wantSent(c.want)
			})
		})
	}
}
