package requests

import (
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/core"
)

func TestWithoutSecrets(t *testing.T) {
	state := core.State{Spec: core.Spec{
		Nodes: []core.NodeSpec{{Name: "a", BMC: &core.BMCSpec{User: "admin", Password: "sealed:bmc"}}, {Name: "w"}},
		Services: []core.ServiceSpec{{
			Name: "one", Probes: []core.ProbeSpec{
				{Kind: "exec", Command: []string{"check", "sealed:argument"}}, {Kind: "raftstatus", User: "oneadmin", Password: "sealed:probe"},
			},
		}},
	}, Document: core.Document{Text: "sealed:text"}, Tokens: map[string]core.Token{"x": {Hash: "sealed:hash"}}}
	text, err := json.Marshal(WithoutSecrets(state))
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(text), "sealed:") || !strings.Contains(string(text), "oneadmin") {
		t.Errorf("shown: %s", text)
	}
	if state.Spec.Nodes[0].BMC.Password == "" || state.Spec.Services[0].Probes[1].Password == "" {
		t.Error("the replicated State was changed")
	}
}

// TestAwaitState: the State of a node that has just booted is empty first, then old, and then as
// new as the leader's facts.
func TestAwaitState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		watch := func() (core.State, <-chan struct{}) {
			changed := make(chan struct{})
			time.AfterFunc(100*time.Millisecond, func() { close(changed) })
			var s core.State
			if passed := time.Since(began); passed >= 200*time.Millisecond {
				s.Spec.Cluster, s.Now = "lab", core.Time(passed)
			}
			return s, changed
		}
		s := &Server{Cluster: requeststest.Fixed{Watches: watch}}
		if got := s.AwaitState(t.Context(), core.Time(500*time.Millisecond)); got.Now != core.Time(500*time.Millisecond) {
			t.Errorf("it has the State of %v", got.Now)
		}
		if got := s.AwaitState(t.Context(), core.Time(time.Hour)); got.Now == 0 || time.Since(began) > 2*stateTimeout {
			t.Errorf("it has the State of %v after %v", got.Now, time.Since(began))
		}
	})
}

// TestAwaitLeader: a daemon that has just started waits for a leader, and for no longer than
// leaderTimeout after its start.
func TestAwaitLeader(t *testing.T) {
	for _, c := range []struct{ elected, waits time.Duration }{
		{0, 0}, {time.Second, time.Second}, {time.Hour, leaderTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			leader := func() core.NodeName {
				if time.Since(began) < c.elected {
					return ""
				}
				return "n1"
			}
			s := &Server{Cluster: requeststest.Fixed{Leads: leader}, Started: began}
			for range 2 { // the second call must not wait again
				s.awaitLeader(t.Context())
			}
			if waited := time.Since(began); waited != c.waits {
				t.Errorf("elected after %v: waited %v", c.elected, waited)
			}
		})
	}
}

// TestPasswordsInAddresses: a caller that may only read sees no password of a repository, also not in
// what older versions have recorded.
func TestPasswordsInAddresses(t *testing.T) {
	const to = "restic:rest:https://keepone:hunter2@nas:8000/one"
	state := core.State{
		Spec:     core.Spec{Services: []core.ServiceSpec{{Name: "one", Backup: core.BackupSpec{Place: core.BackupPlace{To: to, Environment: "AWS_SECRET_ACCESS_KEY=hunter2"}}}}},
		Services: map[core.ServiceName]core.Service{"one": {Name: "one", Backup: core.LastBackup{To: to, Failure: "use " + to + ": exit status 1"}}},
		History:  []core.Event{{ID: 1, Kind: core.EventVolume}, {ID: 2, Kind: core.EventVolume, Reason: "back up its volume to " + to + ", requested by root: done"}},
	}
	seen, err := json.Marshal(WithoutSecrets(state))
	if err != nil || strings.Contains(string(seen), "hunter2") || strings.Count(string(seen), "keepone:***@nas:8000/one") != 4 {
		t.Errorf("%v: %s", err, seen)
	}
	if state.History[1].Reason == WithoutSecrets(state).History[1].Reason || state.Services["one"].Backup.To != to {
		t.Error("the State itself was changed")
	}
}
