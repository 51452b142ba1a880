package app

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/web"
)

// TestRequestAfterRestart: a request that comes right after a restart waits until keeponed has read
// its log. Before that it does not know the level of the cluster, its services and its tokens.
func TestRequestAfterRestart(t *testing.T) {
	file := initiated(t)
	a := started(t, file)
	var made web.TokenMade
	add := func(name string) error {
		return rpc.CallLocal(t.Context(), rpc.Socket(file.RunDir), web.MethodAddToken, web.AddToken{Name: name, Role: web.RoleView, For: time.Hour}, nil, &made)
	}
	if err := add("ann"); err != nil {
		t.Fatal(err)
	}
	for what, ask := range map[string]func() error{
		"add a token": func() error { return add("bob") },
		"finalize": func() error {
			return rpc.CallLocal(t.Context(), rpc.Socket(file.RunDir), api.MethodFinalize, struct{}{}, nil, &api.Finalized{})
		},
		"open the web page": func() error {
			_, err := (&web.Server{Server: a.requests}).Web(t.Context(), web.Request{Token: made.Token, Method: web.MethodUser}, nil)
			return err
		},
	} {
		a.Stop()
		a = started(t, file)
		if a.replica.State().Level != 0 {
			t.Fatalf("%s: the daemon knows the level at once, so that nothing is tested", what)
		}
		if err := ask(); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
	a.Stop()
}
