package rpc

import (
	"bytes"
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc/rpctest"
	"github.com/keepone-ha/keepone/pkg/core"
)

// TestJoinWantsAMember: a former member has the CA's key and can pose as a member. It does not know
// the token, so it does not get the token's secret. A new node with wrong links does not use up its
// token either.
func TestJoinWantsAMember(t *testing.T) {
	id, err := pki.Init(t.TempDir(), "a")
	if err != nil {
		t.Fatal(err)
	}
	token, links := id.NewToken(), []netip.Addr{link("b", 0).Addr()}
	for name, row := range map[string]struct {
		knows  string // the hash in the server's State
		lacks  error
		settle error
		words  string
	}{
		"member":             {token.Hash(), nil, nil, ""},
		"former member":      {"a guess", nil, nil, "does not know the token"},
		"used token":         {"", Refuse("the token was used already"), nil, "used already"},
		"links are not here": {token.Hash(), nil, errors.New("no such address here"), "no such address here"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := rpctest.New()
				a := newHost(t, network, id, nil)
				shown := ""
				ServeJoin(a.mux, id, func(_ context.Context, req pki.JoinRequest) (string, []netip.Addr, error) {
					if req.TokenID != token.ID || req.Name != "b" || req.Secret != "" {
						t.Errorf("greeted by %+v", req)
					}
					return row.knows, links, row.lacks
				}, nil, func(_ context.Context, req pki.JoinRequest, _ string) (pki.Welcome, error) {
					shown = req.Secret
					return pki.Welcome{}, nil
				})
				synctest.Wait()
				n, err := pki.NewNewcomer(t.TempDir(), "b", token)
				if err != nil {
					t.Fatal(err)
				}
				n.Links = func(told []netip.Addr) error {
					if len(told) != 1 || told[0] != links[0] {
						t.Errorf("told of the links %v", told)
					}
					return row.settle
				}
				_, err = Join(t.Context(), n, []netip.AddrPort{link("a", 0)}, func(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
					return network.Dial(ctx, link("b", 0).Addr(), to)
				})
				if row.words == "" && (err != nil || shown != token.Secret) {
					t.Errorf("%v, secret %q", err, shown)
				}
				if row.words != "" && (err == nil || !strings.Contains(err.Error(), row.words) || shown != "") {
					t.Errorf("%v, want %q; secret %q was shown", err, row.words, shown)
				}
				a.stop(t)
				time.Sleep(joinTimeout)
			})
		})
	}
}

// TestAskCluster: an invited node learns about its cluster from a member only, and sends the secret to
// a member only.
func TestAskCluster(t *testing.T) {
	id, err := pki.Init(t.TempDir(), "a")
	if err != nil {
		t.Fatal(err)
	}
	token := id.NewToken()
	for name, row := range map[string]struct {
		knows string // the hash in the server's State
		words string
	}{"member": {token.Hash(), ""}, "former member": {"a guess", "does not know the token"}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := rpctest.New()
				a := newHost(t, network, id, nil)
				shown := false
				ServeJoin(a.mux, id, func(_ context.Context, req pki.JoinRequest) (string, []netip.Addr, error) {
					if req.Secret != "" {
						t.Error("the secret was sent before the proof")
					}
					return row.knows, nil, nil
				}, func(_ context.Context, _ pki.JoinRequest, hash string) (*pki.Introduction, error) {
					shown = true
					if hash != token.Hash() {
						return nil, Refuse("wrong secret")
					}
					wall := time.Now().Add(-3 * time.Minute)
					time.Sleep(40 * time.Millisecond)
					return &pki.Introduction{Name: "b", Wall: wall}, nil
				}, func(context.Context, pki.JoinRequest, string) (pki.Welcome, error) {
					t.Error("the question was taken for a join")
					return pki.Welcome{}, nil
				})
				synctest.Wait()
				about, err := AskCluster(t.Context(), token, "", []netip.AddrPort{link("a", 0)}, func(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
					return network.Dial(ctx, link("b", 0).Addr(), to)
				})
				if row.words == "" && (err != nil || about.Name != "b") {
					t.Errorf("%+v, %v", about, err)
				}
				if wrong := (about.Clock.Ahead - 3*time.Minute).Abs(); row.words == "" && (wrong > about.Clock.Precision || about.Clock.Precision > 21*time.Millisecond) {
					t.Errorf("this clock is 3m ahead, measured %+v", about.Clock)
				}
				if row.words != "" && (err == nil || !strings.Contains(err.Error(), row.words) || shown) {
					t.Errorf("%v, want %q; secret shown: %t", err, row.words, shown)
				}
				a.stop(t)
				time.Sleep(joinTimeout)
			})
		})
	}
}

// TestDialsMembersAlone: a server's key is checked like a client's, and an open connection ends
// with the peer's membership.
func TestDialsMembersAlone(t *testing.T) {
	ida, idb := twoNodes(t)
	synctest.Test(t, func(t *testing.T) {
		network := rpctest.New()
		var removed atomic.Bool
		a := newHost(t, network, ida, func(p pki.Peer) error {
			if p.Name != "b" || string(p.Key) != string(idb.Key()) {
				t.Errorf("%s is judged by another key", p.Name)
			}
			if removed.Load() {
				return errors.New("was removed")
			}
			return nil
		})
		b := newHost(t, network, idb, nil)
		synctest.Wait()
		conn, err := a.dialer.Dial(t.Context(), "b", pki.ProtoNode)
		if err != nil {
			t.Fatal(err)
		}
		ended := make(chan error, 1)
		go func() {
			_, err := conn.Read(make([]byte, 1))
			ended <- err
		}()
		a.node.CloseRemoved()
		synctest.Wait()
		if len(ended) > 0 {
			t.Error("the connection to a member was closed")
		}
		removed.Store(true)
		a.node.CloseRemoved()
		synctest.Wait()
		if len(ended) == 0 {
			t.Error("the connection to a removed node stays open")
		}
		if _, err := a.dialer.Dial(t.Context(), "b", pki.ProtoRaft); err == nil || !strings.Contains(err.Error(), "was removed") {
			t.Errorf("a removed node is spoken to: %v", err)
		}
		conn.Close()
		a.stop(t)
		b.stop(t)
		time.Sleep(20 * time.Second)
	})
}

// TestJoinFramesHaveFormat1: a node may ask a cluster of an older version for its Introduction.
func TestJoinFramesHaveFormat1(t *testing.T) {
	var conn bytes.Buffer
	if err := writeFrame(&conn, introduced{Introduction: &pki.Introduction{Spec: core.Spec{PowerOffsPerHour: 5}}}); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(conn.String(), `"ShotsPerHour":5`) {
		t.Errorf("sent %s", &conn)
	}
	var got introduced
	if err := readFrame(&conn, &got); err != nil || got.Introduction.Spec.PowerOffsPerHour != 5 {
		t.Errorf("read %+v, %v", got.Introduction, err)
	}
}
