package doctor

import (
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// TestNodeWithoutShare: it is no candidate unless the share is optional, and it can still cut off a holder.
func TestNodeWithoutShare(t *testing.T) {
	for _, optional := range []bool{false, true} {
		s, ceph := newFakeStorage(t)
		ceph.caps = helper.Response{Checked: &storage.Checked{}}
		shares := []core.ShareSpec{{Mount: t.TempDir(), Path: "/one", Source: "nas:/one", Optional: optional}}
		state := core.State{Spec: core.Spec{Services: []core.ServiceSpec{{Name: "one", Shares: shares}}}}
		ready := s.CheckNow(t.Context(), state)["one"]
		if ready.OK != optional || !ready.CanCutOff || strings.Contains(ready.Reason, "nas:/one is not mounted") == optional {
			t.Errorf("optional: %t: got %+v", optional, ready)
		}
	}
}
