package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/notify"
)

// fakeTargets accepts ntfy URLs, and messages to any target but "mail".
type fakeTargets struct{}

func (fakeTargets) Check(_ context.Context, _, url string) error {
	if !strings.HasPrefix(url, "ntfy://") {
		return errors.New("it can't be read")
	}
	return nil
}

func (fakeTargets) Test(_ context.Context, target core.NotifySpec) error {
	if target.Name == "mail" {
		return errors.New("connection refused")
	}
	return nil
}

func TestNotifyTest(t *testing.T) {
	state := core.State{Spec: core.Spec{Notify: []core.NotifySpec{{Name: "phone"}, {Name: "mail"}}}}
	s := server{&requests.Server{Node: "n2", Cluster: requeststest.Fixed{Has: state}}, fakeTargets{}}
	got, err := s.notifyTest(t.Context(), requests.Caller{}, notify.TestRequest{}, nil)
	if err != nil || got.Node != "n2" || len(got.Targets) != 2 || got.Targets[0].Failure != "" || got.Targets[1].Failure != "connection refused" {
		t.Errorf("%+v %v", got, err)
	}
	got, err = s.notifyTest(t.Context(), requests.Caller{}, notify.TestRequest{Target: "phone"}, nil)
	if err != nil || len(got.Targets) != 1 || got.Targets[0].Name != "phone" {
		t.Errorf("%+v %v", got, err)
	}
	if _, err := s.notifyTest(t.Context(), requests.Caller{}, notify.TestRequest{Target: "pager"}, nil); !rpc.IsRefused(err) {
		t.Errorf("an unknown target: %v", err)
	}
}

// TestWrongTargetIsRefused: `keepone config check` and `apply` name the target, and not its URL.
func TestWrongTargetIsRefused(t *testing.T) {
	example, err := os.ReadFile("../../../packaging/deb/cluster.toml")
	if err != nil {
		t.Fatal(err)
	}
	founded := core.State{Cluster: "1", Level: core.Level, Services: map[core.ServiceName]core.Service{}}
	s := server{&requests.Server{Cluster: &requeststest.OneMember{Has: founded}, Keys: anyKey{}}, fakeTargets{}}
	s.handle()
	ask := func(method, url string) error {
		text := strings.NewReplacer(`"…"`, `"geheim"`, `"garage"`, `"attic"`).Replace(string(example)) + "\n[[notify]]\nname = \"phone\"\nurl = \"" + url + "\"\n"
		body, err := json.Marshal(api.Config{Text: text, File: "c.toml"})
		if err == nil {
			_, err = s.Serve(t.Context(), requests.Caller{Access: rpc.AccessChange}, method, body, nil)
		}
		return err
	}
	for _, url := range []string{"ntfy://example.org/topic", "sealed:abc"} {
		if err := ask(api.MethodConfigCheck, url); err != nil {
			t.Errorf("%s: %v", url, err)
		}
	}
	for _, method := range []string{api.MethodConfigCheck, api.MethodConfigApply} {
		if err := ask(method, "telgram://secret"); err == nil || err.Error() != "c.toml: the url of [[notify]] phone: it can't be read" {
			t.Errorf("%s: %v", method, err)
		}
	}
}

// anyKey implements requests.Keys. It opens every secret.
type anyKey struct{ requests.Keys }

func (anyKey) Seal(string) (string, error)   { return "secret", nil }
func (anyKey) Unseal(string) (string, error) { return "", nil }
