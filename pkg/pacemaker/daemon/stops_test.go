package daemon

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
)

// newStyleOne returns a cluster whose service is the single resource container-one.
func newStyleOne(t *testing.T) *managed {
	m := newManaged(t)
	m.crm.Resources = []crm.Resource{{ID: "container-one"}}
	return m
}

func (m *managed) request(kind core.RequestKind) (api.Answer, error) {
	ctx, cancel := context.WithTimeout(m.t.Context(), time.Hour)
	defer cancel()
	caller := requests.Caller{Name: "root", Access: rpc.AccessChange}
	return m.server().Do(ctx, caller, api.Request{Kind: kind, Service: "one"}, func(any) error { return nil })
}

func TestAdministratorsDisableOutlastsARequest(t *testing.T) {
	for name, c := range map[string]struct {
		kind   core.RequestKind
		isIdle bool
	}{
		"a stop that is withdrawn":     {core.RequestStop, true},
		"a restart that is withdrawn":  {core.RequestRestart, true},
		"a rollback that is withdrawn": {core.RequestRollback, true},
		"a restart":                    {core.RequestRestart, false},
		"a rollback":                   {core.RequestRollback, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newStyleOne(t)
				m.isIdle = c.isIdle
				time.AfterFunc(time.Second/2, func() { m.setTargetRole("container-one", "Stopped") })
				answer, err := m.request(c.kind)
				if role := m.targetRole("container-one"); role != "Stopped" {
					t.Errorf("the target-role is %q", role)
				}
				if err != nil || answer.State != core.RequestFailed || !strings.Contains(answer.Text, "somebody has disabled") {
					t.Errorf("%+v, %v", answer, err)
				}
			})
		})
	}
}

func TestSecondStopOutlastsTheWithdrawalOfTheFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newStyleOne(t)
		m.isIdle = true
		go func() { _, _ = m.request(core.RequestStop) }()
		time.Sleep(time.Minute)
		answer, err := m.request(core.RequestStop)
		if role := m.targetRole("container-one"); role != "Stopped" || err != nil || !strings.Contains(answer.Text, "Pacemaker continues") {
			t.Errorf("the target-role is %q after %+v, %v", role, answer, err)
		}
	})
}

func TestRequestDoesNotUndoAStopInProgress(t *testing.T) {
	for _, kind := range []core.RequestKind{core.RequestRestart, core.RequestRollback} {
		synctest.Test(t, func(t *testing.T) {
			m := newStyleOne(t)
			m.setTargetRole("container-one", "Stopped")
			if _, err := m.request(kind); !rpc.IsRefused(err) || len(m.did) > 0 {
				t.Errorf("%s: %v, and Pacemaker got %q", kind, err, m.did)
			}
		})
	}
}

func TestRollbackStartsAServiceThatWasStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newStyleOne(t)
		m.setTargetRole("container-one", "Stopped")
		m.move("")
		_, _ = m.request(core.RequestRollback) // no holder completes it here
		if role := m.targetRole("container-one"); role != "" {
			t.Errorf("the target-role is %q", role)
		}
	})
}

// An older member does not take a provisional stop for a stop.
func TestNoProvisionalStopBeforeTheUpgradeIsFinalized(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newStyleOne(t)
		m.become(func(s *core.State) { s.Level = core.LevelSafeDefaults - 1 })
		answer, err := m.request(core.RequestRestart)
		if did := strings.Join(m.did, ", "); did != "enable container-one false, enable container-one true" || err != nil {
			t.Errorf("Pacemaker got %q: %+v, %v", did, answer, err)
		}
	})
}

// The leader enables a resource with crm.TemporaryRole if the node that serves the request is lost.
func TestOnlyARestartAndARollbackStopTemporarily(t *testing.T) {
	for kind, want := range map[core.RequestKind]string{
		core.RequestStop:     crm.ProvisionalRole,
		core.RequestRestart:  crm.TemporaryRole,
		core.RequestRollback: crm.TemporaryRole,
	} {
		synctest.Test(t, func(t *testing.T) {
			m := newStyleOne(t)
			m.isIdle = true
			during := make(chan string, 1)
			time.AfterFunc(time.Second/2, func() { during <- m.targetRole("container-one") })
			_, err := m.request(kind)
			if role := <-during; role != want || err != nil {
				t.Errorf("%s: the target-role was %q, want %q: %v", kind, role, want, err)
			}
		})
	}
}
