package doctor

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// TestSurveyUsesPresentCaps: an operator who has changed the key's caps asks again at once.
func TestSurveyUsesPresentCaps(t *testing.T) {
	fake := &fakeCeph{caps: helper.Response{Survey: &ceph.Survey{}}}
	c := NewCeph(fake.connect)
	defer c.Close()
	for _, may := range []bool{false, true} {
		fake.caps.Survey = &ceph.Survey{Access: ceph.Access{MarksDown: may}}
		if found, err := c.Survey(t.Context(), oneState.Spec); err != nil || found.Access.MarksDown != may {
			t.Errorf("%+v, %v", found, err)
		}
	}
	fake.caps = helper.Response{Failure: &fault.Failure{Code: fault.CodeCephAway, Message: "no answer"}}
	if _, err := c.Survey(t.Context(), oneState.Spec); err == nil || !strings.Contains(err.Error(), "no answer") {
		t.Errorf("Ceph is away: %v", err)
	}
	fake.caps = helper.Response{}
	if _, err := c.Survey(t.Context(), oneState.Spec); err == nil {
		t.Error("an empty answer is no error")
	}
}

// slowSurvey is a connection that needs delay for each response.
type slowSurvey struct {
	Connection
	delay time.Duration
}

func (s slowSurvey) Do(ctx context.Context, r helper.Request) (helper.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, r.Limit)
	defer cancel()
	if err := clock.Pause(ctx, s.delay); err != nil {
		return helper.Response{}, err
	}
	return helper.Response{Survey: &ceph.Survey{}}, nil
}

// TestSurveyOnBusyNode: doctor waits for a slow survey, while a query must fail before its caller gives up.
func TestSurveyOnBusyNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fake := &fakeCeph{}
		c := NewCeph(func() Connection { return slowSurvey{Connection: fake.connect(), delay: 12 * time.Second} })
		defer c.Close()
		if _, err := c.SurveyForDoctor(t.Context(), oneState.Spec); err != nil {
			t.Errorf("doctor: %v", err)
		}
		if _, err := c.Survey(t.Context(), oneState.Spec); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a query: got %v, want a timeout", err)
		}
	})
}

func TestDoctorLayout(t *testing.T) {
	at := netip.MustParseAddr("10.0.0.1")
	monitor := ceph.Survey{Layout: ceph.Layout{Monitors: []ceph.Monitor{{Name: "a", At: []netip.Addr{at}, InQuorum: true}}}}
	for name, c := range map[string]struct {
		self        core.NodeName
		found       api.Ceph
		check, want string
	}{
		"one monitor":            {"a", api.Ceph{Survey: monitor}, " Ceph monitors", "if a is lost"},
		"Ceph on other machines": {"a", api.Ceph{}, " Ceph", ""},
		"no answer":              {"a", api.Ceph{Problem: "no answer"}, " Ceph's layout", "no answer"},
		"no answer to a witness": {"w", api.Ceph{Problem: "no keyring"}, " Ceph's layout", ""},
	} {
		e := examination{state: core.State{Spec: core.Spec{Nodes: []core.NodeSpec{{Name: "a", Links: []netip.Addr{at}}, {Name: "w", Witness: true}}}}}
		e.layout(c.self, c.found)
		wantProblem(t, name, e, c.check, c.want)
	}
}
