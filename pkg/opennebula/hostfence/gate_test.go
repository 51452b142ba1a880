package hostfence

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// OpenNebula runs its hook only once.
func TestHookWaitsForASilentNode(t *testing.T) {
	accesstest.InBubble(t, "", func(t *testing.T) {
		l := accesstest.NewLed(t, core.Level)
		l.Silent["c"] = true
		s, began := front(l, "b", false, nil), time.Now()
		accesstest.ChangeFacts(s.Daemon, func(f *api.Facts) { f.View.Nodes["c"] = core.NodeView{Live: core.LiveDown, Silent: time.Since(began)} })
		l.Run(func(ctx context.Context) {
			var said []string
			answer, err := s.FenceHost(ctx, "one", "c", func(text string) { said = append(said, text) })
			if err != nil || answer.State != core.RequestDone || time.Since(began) < core.DefaultGuestsAfter {
				t.Errorf("after %s: %+v, %v", time.Since(began), answer, err)
			}
			if len(said) == 0 || !strings.HasPrefix(said[0], "waiting 60 s for c") || !strings.Contains(said[0], "`keepone fence c`") {
				t.Errorf("said %q", said)
			}
		})
	})
}

func TestFencesNeedCephsConsent(t *testing.T) {
	for says, c := range map[string]struct {
		cost *storage.Cost
		err  error
	}{
		"":                           {cost: &storage.Cost{}},
		"no quorum":                  {cost: &storage.Cost{Reason: "no quorum"}},
		"an empty response":          {},
		accesstest.ErrBroken.Error(): {err: accesstest.ErrBroken},
	} {
		accesstest.InBubble(t, says, func(t *testing.T) {
			l := accesstest.NewLed(t, core.Level)
			l.Silent["c"] = true
			s := front(l, "b", false, accesstest.ErrBroken)
			s.Ceph.Ask = func(context.Context, helper.Request) (helper.Response, error) {
				return helper.Response{Cost: c.cost}, c.err
			}
			s.Call = func(context.Context, core.NodeName, string, any, any) error { return accesstest.ErrBroken }
			accesstest.RespondToLogins(s.Daemon, "c", func() int { return accesstest.SshFailed })
			if err := s.checkLost(t.Context(), "one", "c"); (err == nil) != (says == "") || !strings.Contains(fmt.Sprint(err), says) {
				t.Errorf("power-off: %v", err)
			}
			if got := (witness{s, "one"}).Probe(t.Context(), "c"); got.Exists() == (says == "") || !strings.Contains(got.Text(), says) {
				t.Errorf("storage fence: %+v", got)
			}
		})
	}
}
