package doctor

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// oldMapCeph is a Ceph that can stall for new clients, while it still responds to a connection with an old OSD map.
type oldMapCeph struct{ isStalled atomic.Bool }

func (c *oldMapCeph) Do(_ context.Context, r helper.Request) (helper.Response, error) {
	hasOldMap := r.Inspect != nil && !r.Inspect.AsNewClient
	if c.isStalled.Load() && !hasOldMap {
		return helper.Response{}, &fault.Failure{Code: fault.CodeCephAway, Message: "Ceph did not respond"}
	}
	return helper.Response{Image: &storage.Image{Size: 1}}, nil
}

func (*oldMapCeph) Close() {}

func TestNodeIsNoCandidateWhileNewClientsWouldHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ceph oldMapCeph
		s := NewStorage(NewCeph(func() Connection { return &ceph }), ourLinks, fakeHost{})
		t.Cleanup(clock.Go(t.Context(), func(ctx context.Context) {
			s.Watch(ctx, nil, func() core.State { return oneState }, func() {})
		}))
		for _, isStalled := range []bool{false, true, false} {
			ceph.isStalled.Store(isStalled)
			time.Sleep(2 * InspectEvery)
			if got := s.Ready(time.Now())["one"]; got.OK == isStalled {
				t.Errorf("stalled %t: %+v", isStalled, got)
			}
		}
	})
}
