package web

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
)

// TestWebTokens: a token works until it expires or is revoked, and State has only its hash.
func TestWebTokens(t *testing.T) {
	cluster := &requeststest.OneMember{Has: core.State{Level: core.Level, Spec: core.Spec{Cluster: "test"}}}
	s := handled(&Server{Server: &requests.Server{Node: "n1", Cluster: cluster}})
	root := requests.Caller{Name: "root", Access: rpc.AccessChange}
	add := func(name string, role Role, lasts time.Duration) (string, error) {
		made, err := s.addWebToken(t.Context(), root, AddToken{Name: name, Role: role, For: lasts}, nil)
		return made.Token, err
	}
	ann, err := add("ann", RoleOperate, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	if text := fmt.Sprintf("%+v", cluster.Has); strings.Contains(text, strings.TrimPrefix(ann, webTokenPrefix)) || !strings.Contains(text, "created by root on n1") {
		t.Errorf("State: %s", text)
	}
	if user, err := s.visitorOf(ann); err != nil || user.name != "ann" || user.role != RoleOperate {
		t.Errorf("%+v, %v", user, err)
	}
	for name, token := range map[string]string{"empty": "", "its hash": hashWebToken(ann), "shortened": ann[:len(ann)-1]} {
		if _, err := s.visitorOf(token); err == nil {
			t.Errorf("%s: it is accepted", name)
		}
	}
	for want, refused := range map[string]error{
		"already":                second(add("ann", RoleView, time.Hour)),
		"not a valid token name": second(add("<b>", RoleView, time.Hour)),
		"not a role":             second(add("bob", "admin", time.Hour)),
		"must expire":            second(add("bob", RoleView, 0)),
		"10 years":               second(add("bob", RoleView, 1<<62)),
		"there is no t":          second(s.revokeWebToken(t.Context(), root, RevokeToken{Name: "bob"}, nil)),
	} {
		if rpc.CodeOf(refused) != rpc.CodeRefused || !strings.Contains(refused.Error(), want) {
			t.Errorf("want %q, got %v", want, refused)
		}
	}
	cluster.At += core.Time(time.Hour)
	if _, err := s.visitorOf(ann); err == nil {
		t.Error("an expired token is accepted")
	}
	if list, err := s.listWebTokens(t.Context(), root, struct{}{}, nil); err != nil || len(list.Tokens) != 1 || list.Tokens[0].Left != 0 {
		t.Errorf("%+v, %v", list, err)
	}
	bob, err := add("bob", RoleView, time.Hour)
	_, revoked := s.revokeWebToken(t.Context(), root, RevokeToken{Name: "bob"}, nil)
	if err := errors.Join(err, revoked); err != nil {
		t.Fatal(err)
	}
	if _, err := s.visitorOf(bob); err == nil {
		t.Error("a revoked token is accepted")
	}
}

func second[T any](_ T, err error) error { return err }

// handled returns s with its methods and its work.
func handled(s *Server) *Server {
	s.handle()
	return s
}

// TestTokenWithoutLeader: a daemon that finds no leader after its start does not call a token wrong.
func TestTokenWithoutLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := &requeststest.OneMember{Has: core.State{Spec: core.Spec{Cluster: "test"}}}
		s := &Server{Server: &requests.Server{Node: "n1", Cluster: cluster, Started: time.Now(), Current: make(chan struct{})}}
		if _, err := s.Web(t.Context(), Request{Token: "x", Method: MethodUser}, nil); rpc.CodeOf(err) != rpc.CodeNoQuorum {
			t.Errorf("use a token: %v", err)
		}
	})
}

func TestTooManyTokens(t *testing.T) {
	s := &Server{Server: &requests.Server{Cluster: &requeststest.OneMember{Has: core.State{Level: core.Level}}}}
	for i := range maxWebTokens + 1 {
		_, err := s.addWebToken(t.Context(), requests.Caller{}, AddToken{Name: fmt.Sprint(i), Role: RoleView, For: time.Hour}, nil)
		if (err != nil) != (i == maxWebTokens) || err != nil && !strings.Contains(err.Error(), "256 web tokens already: revoke") {
			t.Fatalf("token %d: %v", i, err)
		}
	}
}

// TestTokensSurviveUpgrade: a token of 092d305 works before and after the Finalize. No caller gets a hash.
func TestTokensSurviveUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := requeststest.NewUpgrading(t)
		s := &Server{Server: &requests.Server{Node: "n1", Cluster: cluster}}
		check := func() {
			t.Helper()
			list, _ := s.listWebTokens(t.Context(), requests.Caller{Name: "root"}, struct{}{}, nil)
			want := Token{Name: "ann", Role: RoleOperate, Created: time.Date(1999, 12, 31, 23, 0, 2, 0, time.UTC), Left: time.Hour - 8*time.Second}
			if user, err := s.visitorOf("keepone_web_ANN"); err != nil || user.name != "ann" || user.role != RoleOperate || list.Tokens[0] != want {
				t.Errorf("%+v, %v, %+v", user, err, list)
			}
			if seen := fmt.Sprintf("%+v", requests.WithoutSecrets(cluster.Has)); strings.Contains(seen, "Hash") {
				t.Errorf("a caller sees %s", seen)
			}
		}
		check()
		cluster.Finalize(t)
		check()
	})
}
