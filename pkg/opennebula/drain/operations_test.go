package drain

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

func TestMoveWaitsForOperations(t *testing.T) {
	for name, c := range map[string]struct {
		lcm         int
		lasts       time.Duration
		isMute      bool
		waits       time.Duration
		interrupted string
	}{
		"a VM runs":                  {lcm: oned.LCMRunning},
		"an operation has failed":    {lcm: onedtest.LCMBootFailure},
		"a deployment finishes":      {lcm: oned.LCMBoot, lasts: 5 * time.Second, waits: 5 * time.Second},
		"a migration continues":      {lcm: onedtest.LCMMigrate, waits: operationsWait, interrupted: "operation on VM vm1 (MIGRATE): `keepone opennebula reconcile one`"},
		"the front-end does not say": {lcm: oned.LCMBoot, isMute: true, waits: vmsTimeout},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, _, cloud := newCloud(t, "")
			vm := cloud.Add(3, c.lcm)
			cloud.Mute = c.isMute
			if c.lasts > 0 {
				cloud.After(c.lasts, func() { vm.LCM = oned.LCMRunning })
			}
			began := time.Now()
			answer, err := s.Do(t.Context(), accesstest.Root, api.Request{Kind: core.RequestSwitchover, Service: "one", NoWait: true}, requeststest.Ignore)
			isNamed := strings.Contains(answer.Text, c.interrupted) && (answer.Interrupted == "") == (c.interrupted == "")
			if waited := time.Since(began); err != nil || !isNamed || (waited-c.waits).Abs() > time.Second {
				t.Errorf("after %s: %+v, %v", waited, answer, err)
			}
		})
	}
}

func TestRefusedMoveDoesNotWait(t *testing.T) {
	accesstest.InBubble(t, "", func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		cloud.Add(3, onedtest.LCMMigrate)
		began := time.Now()
		_, err := s.Do(t.Context(), accesstest.Root, api.Request{Kind: core.RequestSwitchover, Service: "one", Node: "n9"}, requeststest.Ignore)
		if err == nil || time.Since(began) > 0 {
			t.Errorf("after %s: %v", time.Since(began), err)
		}
	})
}

func TestWaitingMoveCanEndWithoutAnEffect(t *testing.T) {
	for _, want := range []string{"nothing was moved", "has moved while the switchover waited"} {
		accesstest.InBubble(t, want, func(t *testing.T) {
			s, cluster, cloud := newCloud(t, "")
			cloud.Add(3, onedtest.LCMMigrate)
			ctx := t.Context()
			if want == "nothing was moved" {
				ctx = accesstest.Within(t, 3*time.Second)
			} else {
				time.AfterFunc(3*time.Second, func() { cluster.ChangeService(func(s *core.Service) { s.Epoch++ }) })
			}
			_, err := s.Do(ctx, accesstest.Root, api.Request{Kind: core.RequestSwitchover, Service: "one", NoWait: true}, requeststest.Ignore)
			if !accesstest.ErrorContains(err, want) || len(cluster.State().Requests) > 0 {
				t.Errorf("%v, and the requests are %+v", err, cluster.State().Requests)
			}
		})
	}
}
