package doctor

import (
	"context"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// slowCeph needs the same time for each request. A request that runs out of time leaves nothing behind.
type slowCeph time.Duration

func (s slowCeph) Do(ctx context.Context, r helper.Request) (helper.Response, error) {
	needs := time.Duration(s)
	if r.Limit < needs {
		needs = r.Limit
	}
	select {
	case <-time.After(needs):
	case <-ctx.Done():
		return helper.Response{}, ctx.Err()
	}
	if needs < time.Duration(s) {
		return helper.Response{}, &fault.Failure{Code: fault.CodeUnknown, Message: "no answer"}
	}
	return helper.Response{CutOff: &storage.CutOffDid{}, Image: &storage.Image{}}, nil
}

func (slowCeph) Close() {}

// TestSlowCeph: a client is cut off although that takes longer than the first limit, and the next start
// gives Ceph more time for its answers.
func TestSlowCeph(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCeph(func() Connection { return slowCeph(20 * time.Second) })
		for try, fails := range []bool{true, false, false} {
			if _, err := c.CutOff(t.Context(), storage.CutOff{}); (err != nil) != fails {
				t.Errorf("try %d: %v", try+1, err)
			}
		}
		c = NewCeph(func() Connection { return slowCeph(2500 * time.Millisecond) })
		if got := c.Timeout(); got != storage.CephTimeout {
			t.Errorf("before a measurement: %v", got)
		}
		if _, err := c.inspect(t.Context(), helper.Inspect{}); err != nil || c.Timeout() <= storage.CephTimeout || c.Timeout() > 2*storage.CephTimeout {
			t.Errorf("after a slow inspection: %v, %v", c.Timeout(), err)
		}
	})
}

// TestCostsOf: before a power-off Ceph is asked about the machine's addresses, or about its names if it
// does not run keepone.
func TestCostsOf(t *testing.T) {
	link := netip.MustParseAddr("10.0.0.1")
	if q := costsOf(core.NodeSpec{Name: "n1", HostName: "kvm1", Links: []netip.Addr{link}}); !slices.Equal(q.At, []netip.Addr{link}) || len(q.Names) > 0 {
		t.Errorf("a node: %+v", q)
	}
	if q := costsOf(core.NodeSpec{Name: "kvm7", HostName: "kvm7.example.org"}); !slices.Equal(q.Names, []string{"kvm7", "kvm7.example.org"}) {
		t.Errorf("a host: %+v", q)
	}
}
