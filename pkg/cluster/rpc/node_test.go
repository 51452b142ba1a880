package rpc

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc/rpctest"
	"github.com/keepone-ha/keepone/pkg/core"
)

var quiet = slog.New(slog.DiscardHandler)

// host is one node's part of the test network, with two links.
type host struct {
	id     *pki.Identity
	mux    *Mux
	node   *Node
	dialer *Dialer
	dials  atomic.Int32
}

func link(name core.NodeName, n byte) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, n, name[0]}), 7480)
}

func newHost(t *testing.T, network *rpctest.Net, id *pki.Identity, admit Admit) *host {
	t.Helper()
	h := &host{id: id}
	h.dialer = NewDialer(id, func(to core.NodeName) []netip.AddrPort {
		return []netip.AddrPort{link(to, 0), link(to, 1)}
	}, admit, func(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
		h.dials.Add(1)
		return network.Dial(ctx, link(id.Name, to.Addr().As4()[2]).Addr(), to)
	})
	h.mux = NewMux(id, admit, quiet)
	h.node = NewNode(id.Name, h.mux, h.dialer, quiet)
	for n := range byte(2) {
		go h.mux.Serve(network.Listen(link(id.Name, n)))
	}
	return h
}

func (h *host) stop(t *testing.T) {
	if err := errors.Join(h.node.Close(), h.mux.Close()); err != nil {
		t.Error(err)
	}
}

// pair runs f with two nodes of one cluster, in virtual time.
func pair(t *testing.T, f func(t *testing.T, network *rpctest.Net, a, b *host)) {
	t.Helper()
	ida, idb := twoNodes(t)
	synctest.Test(t, func(t *testing.T) {
		network := rpctest.New()
		a, b := newHost(t, network, ida, nil), newHost(t, network, idb, nil)
		synctest.Wait()
		f(t, network, a, b)
		a.stop(t)
		b.stop(t)
		time.Sleep(20 * time.Second)
	})
}

func twoNodes(t *testing.T) (a, b *pki.Identity) {
	t.Helper()
	a, err := pki.Init(t.TempDir(), "a")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	n, err := pki.NewNewcomer(dir, "b", a.NewToken())
	if err != nil {
		t.Fatal(err)
	}
	answer, err := a.Admit(t.Context(), n.Request, func(context.Context, pki.JoinRequest, string) (pki.Welcome, error) { return pki.Welcome{}, nil })
	if err != nil {
		t.Fatal(err)
	}
	if b, err = n.Finish(dir, answer); err != nil {
		t.Fatal(err)
	}
	return a, b
}

func bounded(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func TestCallsShareAConnection(t *testing.T) {
	pair(t, func(t *testing.T, _ *rpctest.Net, a, b *host) {
		b.node.Handle("echo", func(_ context.Context, peer core.NodeName, body json.RawMessage) (any, error) {
			var text string
			err := json.Unmarshal(body, &text)
			time.Sleep(time.Second)
			return string(peer) + " says " + text, err
		})
		var wait sync.WaitGroup
		began := time.Now()
		for range 20 {
			wait.Go(func() {
				var answer string
				if err := a.node.Call(bounded(t, 5*time.Second), "b", "echo", "hi", &answer); err != nil || answer != "a says hi" {
					t.Errorf("%q, %v", answer, err)
				}
			})
		}
		wait.Wait()
		if a.dials.Load() != 1 || time.Since(began) > 2*time.Second {
			t.Errorf("%d dials, %v", a.dials.Load(), time.Since(began))
		}
		var self string
		a.node.Handle("echo", func(_ context.Context, peer core.NodeName, _ json.RawMessage) (any, error) { return peer, nil })
		if err := a.node.Call(t.Context(), "a", "echo", nil, &self); err != nil || self != "a" || a.dials.Load() != 1 {
			t.Errorf("call to self: %q, %v", self, err)
		}
	})
}

// TestKnocks: a host without a certificate can use only its share of a node's connections.
func TestKnocks(t *testing.T) {
	pair(t, func(t *testing.T, network *rpctest.Net, a, b *host) {
		b.node.Handle("echo", func(context.Context, core.NodeName, json.RawMessage) (any, error) { return "hi", nil })
		for range maxConns {
			if conn, err := network.Dial(t.Context(), netip.MustParseAddr("10.0.0.9"), link("b", 0)); err == nil {
				defer conn.Close()
			}
		}
		if err := a.node.Call(bounded(t, time.Second), "b", "echo", nil, nil); err != nil {
			t.Error(err)
		}
	})
}

func TestErrorsKeepTheirCode(t *testing.T) {
	pair(t, func(t *testing.T, _ *rpctest.Net, a, b *host) {
		b.node.Handle("elsewhere", func(context.Context, core.NodeName, json.RawMessage) (any, error) {
			return nil, &Error{Code: CodeNoQuorum, Message: "no leader"}
		})
		b.node.Handle("broken", func(context.Context, core.NodeName, json.RawMessage) (any, error) {
			return nil, errors.New("it broke")
		})
		var e *Error
		err := a.node.Call(bounded(t, time.Second), "b", "elsewhere", nil, nil)
		if !errors.As(err, &e) || e.Code != CodeNoQuorum || !e.NotSent() {
			t.Error(err)
		}
		if err := a.node.Call(bounded(t, time.Second), "b", "broken", nil, nil); CodeOf(err) != CodeInternal || !strings.Contains(err.Error(), "it broke") {
			t.Error(err)
		}
		if err := a.node.Call(bounded(t, time.Second), "b", "nothing", nil, nil); CodeOf(err) != CodeRefused {
			t.Error(err)
		}
		if err := a.node.Call(bounded(t, time.Second), "nobody", "x", nil, nil); !errors.As(err, new(*UnreachableError)) {
			t.Error(err)
		}
	})
}

func TestNoAnswerIsUnknown(t *testing.T) {
	pair(t, func(t *testing.T, _ *rpctest.Net, a, b *host) {
		entered := make(chan struct{}, 2)
		b.node.Handle("slow", func(ctx context.Context, _ core.NodeName, _ json.RawMessage) (any, error) {
			entered <- struct{}{}
			<-ctx.Done() // the handler got the caller's deadline
			return nil, ctx.Err()
		})
		began := time.Now()
		if err := a.node.Call(bounded(t, time.Second), "b", "slow", nil, nil); CodeOf(err) != CodeUnknown && CodeOf(err) != CodeInternal {
			t.Error(err)
		}
		if d := time.Since(began); d > 1100*time.Millisecond {
			t.Errorf("a deadline of 1 s took %v", d)
		}
		<-entered
		lost := make(chan error, 1)
		go func() { lost <- a.node.Call(bounded(t, time.Minute), "b", "slow", nil, nil) }()
		<-entered
		b.stop(t)
		if err := <-lost; CodeOf(err) != CodeUnknown {
			t.Errorf("the connection ended: %v", err)
		}
		if err := a.node.Call(bounded(t, time.Second), "b", "slow", nil, nil); !errors.As(err, new(*UnreachableError)) {
			t.Errorf("nobody there: %v", err)
		}
	})
}

func TestDeadLinkCostsAMoment(t *testing.T) {
	pair(t, func(t *testing.T, network *rpctest.Net, a, b *host) {
		b.node.Handle("hi", func(context.Context, core.NodeName, json.RawMessage) (any, error) { return "hi", nil })
		for _, p := range [][2]netip.AddrPort{{link("a", 0), link("b", 0)}, {link("b", 0), link("a", 0)}} {
			network.Cut(p[0].Addr(), p[1].Addr())
		}
		began := time.Now()
		if err := a.node.Call(bounded(t, 5*time.Second), "b", "hi", nil, nil); err != nil {
			t.Fatal(err)
		}
		if d := time.Since(began); d != stagger {
			t.Errorf("the first dial took %v", d)
		}
		began = time.Now()
		conn, err := a.dialer.Dial(t.Context(), "b", pki.ProtoNode)
		if err != nil {
			t.Fatal(err)
		}
		conn.Close()
		if d := time.Since(began); d != 0 {
			t.Errorf("the link that worked was forgotten: %v", d)
		}
		network.Cut(link("a", 1).Addr(), link("b", 1).Addr())
		began = time.Now()
		if _, err := a.dialer.Dial(t.Context(), "b", pki.ProtoNode); err == nil || time.Since(began) > dialTimeout {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}

// The link of a connection that the kernel gave up is tried last.
func TestFailedLinkIsTriedLast(t *testing.T) {
	d := NewDialer(nil, func(core.NodeName) []netip.AddrPort { return []netip.AddrPort{link("b", 0), link("b", 1)} }, nil, nil)
	d.good["b"] = link("b", 0)
	d.forget("b", link("b", 0))
	if got := d.order("b"); got[0] != link("b", 1) || len(got) != 2 {
		t.Errorf("%v", got)
	}
	d.forget("b", link("b", 0)) // an older connection over the first link fails later
	if got := d.order("b"); got[0] != link("b", 1) {
		t.Errorf("%v", got)
	}
}

func TestMembershipRevokes(t *testing.T) {
	ida, idb := twoNodes(t)
	synctest.Test(t, func(t *testing.T) {
		network := rpctest.New()
		a := newHost(t, network, ida, func(peer pki.Peer) error {
			if peer.Name == "b" {
				return errors.New("was removed")
			}
			return nil
		})
		a.node.Handle("hi", func(context.Context, core.NodeName, json.RawMessage) (any, error) {
			t.Error("a removed node was heard")
			return nil, nil
		})
		b := newHost(t, network, idb, nil)
		synctest.Wait()
		if err := b.node.Call(bounded(t, time.Second), "a", "hi", nil, nil); err == nil {
			t.Error("a removed node was answered")
		}
		a.stop(t)
		b.stop(t)
		time.Sleep(20 * time.Second)
	})
}

// TestRemovalEndsConnections: a removed node gets no more answers on its open connections, of Raft
// or the node protocol. Until then they stay open.
func TestRemovalEndsConnections(t *testing.T) {
	ida, idb := twoNodes(t)
	synctest.Test(t, func(t *testing.T) {
		network := rpctest.New()
		var removed atomic.Bool
		a := newHost(t, network, ida, func(pki.Peer) error {
			if removed.Load() {
				return errors.New("was removed")
			}
			return nil
		})
		b := newHost(t, network, idb, nil)
		served := 0
		a.node.Handle("hi", func(context.Context, core.NodeName, json.RawMessage) (any, error) { served++; return nil, nil })
		stream := NewStream("a", a.mux, a.dialer)
		synctest.Wait()
		raft, err := b.dialer.Dial(t.Context(), "a", pki.ProtoRaft)
		if err != nil {
			t.Fatal(err)
		}
		accepted, _, err := stream.Accept()
		if err != nil {
			t.Fatal(err)
		}
		heard := make(chan error, 1)
		hear := func() {
			_, err := io.ReadFull(accepted, make([]byte, 4))
			heard <- err
		}
		for range 2 {
			go hear()
			if _, err := raft.Write([]byte("vote")); err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(<-heard, b.node.Call(bounded(t, time.Second), "a", "hi", nil, nil)); err != nil {
				t.Fatal(err)
			}
		}
		if n := b.dials.Load(); n != 2 {
			t.Fatalf("%d dials: its connections are not kept", n)
		}
		removed.Store(true)
		go hear()
		_, _ = raft.Write([]byte("vote"))
		if err := <-heard; err == nil {
			t.Error("Raft hears a removed node")
		}
		if err := b.node.Call(bounded(t, time.Second), "a", "hi", nil, nil); err == nil || served != 2 {
			t.Errorf("a removed node was served: %v", err)
		}
		raft.Close()
		accepted.Close()
		removed.Store(false)
		idle, err := b.dialer.Dial(t.Context(), "a", pki.ProtoNode)
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		ended := make(chan error, 1)
		go func() {
			_, err := idle.Read(make([]byte, 1))
			ended <- err
		}()
		a.mux.CloseRemoved()
		synctest.Wait()
		if len(ended) > 0 {
			t.Error("a member's connection was closed")
		}
		removed.Store(true)
		a.mux.CloseRemoved()
		synctest.Wait()
		if len(ended) == 0 {
			t.Error("a removed node that is silent keeps its connection")
		}
		idle.Close()
		stream.Close()
		a.stop(t)
		b.stop(t)
		time.Sleep(20 * time.Second)
	})
}

func TestJoinOverTheWire(t *testing.T) {
	id, err := pki.Init(t.TempDir(), "a")
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		network := rpctest.New()
		a := newHost(t, network, id, nil)
		token := id.NewToken()
		expires, used := time.Now().Add(time.Hour), false
		ServeJoin(a.mux, id, greetFor(token), nil, func(_ context.Context, req pki.JoinRequest, hash string) (pki.Welcome, error) {
			switch {
			case req.TokenID != token.ID || !pki.HashEqual(hash, token.Hash()):
				return pki.Welcome{}, Refuse("no such token")
			case used:
				return pki.Welcome{}, Refuse("the token was used already")
			case time.Now().After(expires):
				return pki.Welcome{}, Refuse("the token has expired")
			}
			used = true
			return pki.Welcome{}, nil
		})
		synctest.Wait()
		ask := func(token pki.Token) (string, error) {
			dir := t.TempDir()
			n, err := pki.NewNewcomer(dir, "b", token)
			if err != nil {
				t.Fatal(err)
			}
			answer, err := Join(t.Context(), n, []netip.AddrPort{link("a", 0)}, func(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
				return network.Dial(ctx, link("b", 0).Addr(), to)
			})
			if err != nil {
				return "", err
			}
			id, err := n.Finish(dir, answer)
			if err != nil {
				return "", err
			}
			return string(id.Name), nil
		}
		forged := token
		forged.Secret = strings.Repeat("A", 26)
		if _, err := ask(forged); err == nil {
			t.Errorf("forged token: %v", err)
		}
		if got, err := ask(token); err != nil || got != "b" {
			t.Errorf("%q, %v", got, err)
		}
		if _, err := ask(token); CodeOf(err) != CodeRefused || !strings.Contains(err.Error(), "used already") {
			t.Errorf("second use: %v", err)
		}
		used = false
		time.Sleep(2 * time.Hour)
		if _, err := ask(token); CodeOf(err) != CodeRefused || !strings.Contains(err.Error(), "expired") {
			t.Errorf("expired: %v", err)
		}
		a.stop(t)
		time.Sleep(20 * time.Second)
	})
}

// TestRefusalsInTheLog: a host without certificate and token can't fill the log.
func TestRefusalsInTheLog(t *testing.T) {
	id, err := pki.Init(t.TempDir(), "a")
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		network := rpctest.New()
		a := newHost(t, network, id, nil)
		var log bytes.Buffer
		a.mux.log = slog.New(slog.NewTextHandler(&log, nil))
		token := id.NewToken()
		ServeJoin(a.mux, id, greetFor(token), nil, func(context.Context, pki.JoinRequest, string) (pki.Welcome, error) {
			return pki.Welcome{}, Refuse("no such token")
		})
		synctest.Wait()
		newcomer, err := pki.NewNewcomer(t.TempDir(), "b", token)
		if err != nil {
			t.Fatal(err)
		}
		dial := func(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
			return network.Dial(ctx, link("b", 0).Addr(), to)
		}
		long := core.NodeName(strings.Repeat("x", 60<<10))
		if _, err := Join(t.Context(), newcomer, []netip.AddrPort{link("a", 0)}, dial); err == nil || !strings.Contains(log.String(), `msg="join refused" node=b `) {
			t.Errorf("%v; the log does not name the node:\n%s", err, log.String())
		}
		time.Sleep(refusedEvery)
		for range 2 {
			for _, name := range []core.NodeName{long, "b"} {
				newcomer.Request.Name = name
				for range 50 {
					if _, err := Join(t.Context(), newcomer, []netip.AddrPort{link("a", 0)}, dial); err == nil || len(err.Error()) > 500 {
						t.Fatalf("%.600v", err)
					}
				}
			}
			for range 50 { // no handshake at all
				conn, err := dial(t.Context(), link("a", 0))
				if err != nil {
					t.Fatal(err)
				}
				_, _ = conn.Write([]byte("GET / HTTP/1.1\r\n\r\n"))
				conn.Close()
			}
			synctest.Wait()
			time.Sleep(refusedEvery)
		}
		a.stop(t)
		time.Sleep(20 * time.Second)
		if n := strings.Count(log.String(), "\n"); n < 5 || n > 7 || log.Len() > n*(maxRefusal+200) {
			t.Errorf("%d lines, %d bytes:\n%.2000s", n, log.Len(), log.String())
		}
		if !strings.Contains(log.String(), "more=99") {
			t.Errorf("the log lacks how many there were:\n%s", log.String())
		}
	})
}

// FuzzServe: each readable request of a member gets one answer, and the node continues.
func FuzzServe(f *testing.F) {
	frames := func(all ...frame) (b []byte) {
		var out bytes.Buffer
		for _, one := range all {
			if err := writeFrame(&out, one); err != nil {
				f.Fatal(err)
			}
		}
		return out.Bytes()
	}
	report := frame{ID: 1, Method: "report", Timeout: time.Second, Body: json.RawMessage(`{"Instance":"b1","Ready":{"one":{"OK":true}}}`)}
	f.Add(frames(report))
	f.Add(frames(report, frame{ID: 2, Method: "facts"}, frame{ID: 2, Method: "report"}, frame{ID: 3, Error: Refuse("no")}))
	f.Add(frames(report)[:20])
	f.Add([]byte("\xff\xff\xff\xff"))
	f.Add([]byte("\x00\x00\x00\x04null\x00\x00\x00\x00"))
	f.Fuzz(func(t *testing.T, data []byte) {
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		n := &Node{self: "a", ctx: ctx, cancel: cancel, handlers: map[string]Handler{
			"report": func(_ context.Context, _ core.NodeName, body json.RawMessage) (any, error) {
				var in struct{ Instance core.BootID }
				return in, json.Unmarshal(body, &in)
			},
		}}
		asked, err := 0, error(nil)
		for r := bytes.NewReader(data); err == nil; asked++ {
			err = readFrame(r, &frame{})
		}
		asked--
		ours, theirs := net.Pipe()
		done := make(chan struct{})
		go func() { defer close(done); n.serve("b", theirs); _ = theirs.Close() }()
		go func() { _, _ = ours.Write(data) }()
		answered := 0
		for answered < asked && readFrame(ours, &frame{}) == nil {
			answered++
		}
		_ = ours.Close()
		<-done
		if answered != asked && (errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)) { // otherwise the node closed the connection
			t.Errorf("%d requests, %d answers", asked, answered)
		}
	})
}

// greetFor proves that the cluster knows a token.
func greetFor(token pki.Token) Greet {
	return func(context.Context, pki.JoinRequest) (string, []netip.Addr, error) { return token.Hash(), nil, nil }
}
