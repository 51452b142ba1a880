package daemon

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/pacemaker/scheduler"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

var ban = whatif.Placement{Cause: "a constraint forbids it", Remedy: "`pcs constraint delete ban`"}

func (m *managed) doWith(find func(scheduler.Request) (whatif.Placement, error), ask api.Request) (api.Answer, error) {
	s := m.server()
	s.Manager = checkedRequests(m, func(_ context.Context, _ core.Spec, r scheduler.Request) (whatif.Placement, error) { return find(r) })
	answer, err := s.Do(m.t.Context(), requests.Caller{Name: "root", Access: rpc.AccessChange}, ask, func(any) error { return nil })
	time.Sleep(time.Minute) // Pacemaker acts a second later
	return answer, err
}

func TestRequestThatPacemakerWouldNotCarryOutChangesNothing(t *testing.T) {
	for _, ask := range []api.Request{
		{Kind: core.RequestSwitchover, Service: "one"},
		{Kind: core.RequestStop, Service: "one"},
		{Kind: core.RequestStart, Service: "one"},
		{Kind: core.RequestRestart, Service: "one"},
		{Kind: core.RequestRollback, Service: "one"},
		{Kind: core.RequestDrain, Node: "a"},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := newManaged(t)
			if ask.Kind == core.RequestStart {
				m.move("")
			}
			_, err := m.doWith(func(scheduler.Request) (whatif.Placement, error) { return ban, nil }, ask)
			if !rpc.IsRefused(err) || !strings.Contains(err.Error(), ban.Remedy) {
				t.Errorf("%s: got %v, want a refusal with %q", ask.Kind, err, ban.Remedy)
			}
			if len(m.did) > 0 || len(m.State().Requests) > 0 {
				t.Errorf("%s: Pacemaker got %q, and the requests are %v", ask.Kind, m.did, m.State().Requests)
			}
		})
	}
}

func TestWithoutTheSchedulerOnlyADrainIsRefused(t *testing.T) {
	fails := func(scheduler.Request) (whatif.Placement, error) {
		return whatif.Placement{}, errors.New("no scheduler")
	}
	for _, ask := range []api.Request{
		{Kind: core.RequestSwitchover, Service: "one"},
		{Kind: core.RequestStop, Service: "one"},
		{Kind: core.RequestStart, Service: "one"},
		{Kind: core.RequestRestart, Service: "one"},
		{Kind: core.RequestDrain, Node: "a"},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := newManaged(t)
			if ask.Kind == core.RequestStart {
				m.move("")
			}
			_, err := m.doWith(fails, ask)
			isDrain := ask.Kind == core.RequestDrain
			if rpc.IsRefused(err) != isDrain || (len(m.did) == 0) != isDrain {
				t.Errorf("%s: got %v, and Pacemaker got %q", ask.Kind, err, m.did)
			}
		})
	}
}

func TestStopThatPacemakerDoesNotBeginIsWithdrawn(t *testing.T) {
	for targetRole, want := range map[string][]string{
		"":        {"stop container-one", "withdraw container-one"},
		"Stopped": {"enable container-one false"}, // an administrator's setting stays
	} {
		synctest.Test(t, func(t *testing.T) {
			m := newManaged(t)
			m.isIdle = true
			m.crm.Resources = []crm.Resource{{ID: "container-one", TargetRole: targetRole}}
			noObstacle := func(scheduler.Request) (whatif.Placement, error) { return whatif.Placement{}, nil }
			answer, err := m.doWith(noObstacle, api.Request{Kind: core.RequestStop, Service: "one"})
			if err != nil || answer.State != core.RequestFailed || !slices.Equal(m.did, want) {
				t.Errorf("target-role %q: got %+v and %v. Pacemaker got %q, want %q", targetRole, answer, err, m.did, want)
			}
		})
	}
}

func TestStopIsWithdrawnAfterItsCallerHasLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newManaged(t)
		m.isIdle = true
		m.crm.Resources = []crm.Resource{{ID: "container-one"}}
		noObstacle := func(scheduler.Request) (whatif.Placement, error) { return whatif.Placement{}, nil }
		if _, err := m.doWith(noObstacle, api.Request{Kind: core.RequestStop, Service: "one", NoWait: true}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)
		synctest.Wait()
		if want := []string{"stop container-one", "withdraw container-one"}; !slices.Equal(m.did, want) {
			t.Errorf("Pacemaker got %q, want %q", m.did, want)
		}
	})
}

func TestSwitchoverSkipsANodeThatPacemakerRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newManaged(t)
		_, err := m.doWith(func(r scheduler.Request) (whatif.Placement, error) {
			return map[core.NodeName]whatif.Placement{"b": ban}[r.Node], nil
		}, api.Request{Kind: core.RequestSwitchover, Service: "one"})
		if want := []string{"move rbd-one-clone to c", "clear rbd-one-clone from c"}; err != nil || !slices.Equal(m.did, want) {
			t.Errorf("got %q and %v, want %q", m.did, err, want)
		}
	})
}

func TestObstacleWithoutACauseMayBeALateAttribute(t *testing.T) {
	for lasts, isRefused := range map[time.Duration]bool{publishEvery: false, time.Hour: true} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			_, err := newManaged(t).doWith(func(scheduler.Request) (whatif.Placement, error) {
				if time.Since(began) < lasts {
					return whatif.Placement{Cause: "no node"}, nil
				}
				return whatif.Placement{}, nil
			}, api.Request{Kind: core.RequestSwitchover, Service: "one", Node: "c"})
			if (err != nil) != isRefused {
				t.Errorf("an obstacle of %s: got %v, want a refusal: %t", lasts, err, isRefused)
			}
		})
	}
}
