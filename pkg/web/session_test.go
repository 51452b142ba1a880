package web

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
)

// pages are three nodes with one State.
type pages struct {
	*requeststest.OneMember
	t        *testing.T
	nodes    map[core.NodeName]*Server
	token    string // of ann, with the role operate
	noQuorum bool
	cutOff   core.NodeName // gets no call
}

func (p *pages) Propose(ctx context.Context, c core.Command) (core.Outcome, error) {
	if p.noQuorum {
		return core.Refused, rpc.ErrNoLeader
	}
	return p.OneMember.Propose(ctx, c)
}

func newPages(t *testing.T) *pages {
	p := &pages{OneMember: &requeststest.OneMember{Has: core.State{Level: core.Level, Spec: core.Spec{Cluster: "test"}}}, t: t, nodes: map[core.NodeName]*Server{}}
	p.Has.Nodes = map[core.NodeName]core.Node{}
	for _, name := range []core.NodeName{"n1", "n2", "n3"} {
		p.Has.Nodes[name] = core.Node{Name: name}
		p.start(name, filepath.Join(t.TempDir(), logoutFile))
	}
	p.token = p.addToken("ann", RoleOperate)
	return p
}

// start starts the daemon of a node.
func (p *pages) start(name core.NodeName, file string) {
	s := &Server{Server: &requests.Server{Node: name, Cluster: p, Log: slog.New(slog.DiscardHandler)}}
	s.Call = func(ctx context.Context, to core.NodeName, method string, req, resp any) error {
		if to == p.cutOff {
			return errors.New("unreachable")
		}
		return requeststest.CallItself(p.nodes[to].serveLogOut)(ctx, name, method, req, &struct{}{})
	}
	if err := s.logouts.load(file); err != nil {
		p.t.Fatal(err)
	}
	p.nodes[name] = s
}

func (p *pages) addToken(name string, role Role) string {
	p.t.Helper()
	made, err := p.nodes["n1"].addWebToken(p.t.Context(), requests.Caller{Name: "root"}, AddToken{Name: name, Role: role, For: 2 * SessionLife}, nil)
	if err != nil {
		p.t.Fatal(err)
	}
	return made.Token
}

func (p *pages) logIn(node core.NodeName, secret, previous string) LoggedIn {
	p.t.Helper()
	body, _ := json.Marshal(LogIn{Previous: previous})
	made, err := p.nodes[node].Web(p.t.Context(), Request{Token: secret, Method: MethodLogIn, Body: body}, nil)
	if err != nil {
		p.t.Fatal(err)
	}
	return made.(LoggedIn)
}

func (p *pages) logOut(node core.NodeName, cookie string) {
	p.t.Helper()
	if _, err := p.nodes[node].Web(p.t.Context(), Request{Token: cookie, Method: MethodLogOut}, nil); err != nil {
		p.t.Fatal(err)
	}
}

// want checks the role that each node gives to cookies. It is empty if they must be refused.
func (p *pages) want(role Role, cookies ...string) {
	p.t.Helper()
	for name, s := range p.nodes {
		for i, cookie := range cookies {
			got, err := s.visitorOf(cookie)
			if name != p.cutOff && (got.role != role || rpc.IsRefused(err) != (role == "")) {
				p.t.Errorf("%s gives cookie %d the role %q, want %q: %v", name, i, got.role, role, err)
			}
		}
	}
}

func TestLogoutEndsTheSessionOnEveryNode(t *testing.T) {
	for _, where := range []core.NodeName{"n3", "n2"} {
		p := newPages(t)
		first, otherBrowser := p.logIn("n3", p.token, ""), p.logIn("n3", p.token, "")
		moved := p.logIn("n2", first.User.Pass, "")
		p.want(RoleOperate, first.Session)
		p.want(RoleView, moved.Session, first.User.Pass)
		acting := p.logIn("n2", p.token, moved.Session)
		p.want(RoleOperate, acting.Session)

		p.logOut(where, map[core.NodeName]string{"n3": first.Session, "n2": moved.Session}[where])
		p.want("", first.Session, first.User.Pass, moved.Session, acting.Session)
		p.want(RoleOperate, otherBrowser.Session, p.logIn("n1", p.token, first.Session).Session)
	}
}

func TestBrowserKeepsOneSession(t *testing.T) {
	p := newPages(t)
	here, there := p.logIn("n2", p.token, ""), p.logIn("n3", p.token, "")
	joined := p.logIn("n2", there.User.Pass, here.Session)
	p.want(RoleOperate, joined.Session, there.Session)
	p.logOut("n2", joined.Session)
	p.want("", here.Session, there.Session)

	ann := p.logIn("n1", p.token, "")
	bob := p.logIn("n1", p.addToken("bob", RoleView), ann.Session)
	p.want("", ann.Session)
	if kept := p.logIn("n1", p.logIn("n2", p.token, "").User.Pass, bob.Session); kept.Session != bob.Session {
		t.Errorf("a link has replaced the login: %+v", kept.User)
	}
}

func TestLogoutWithoutAQuorum(t *testing.T) {
	p := newPages(t)
	p.noQuorum, p.cutOff = true, "n3"
	made := p.logIn("n1", p.token, "")
	p.want(RoleOperate, made.Session)
	p.logOut("n1", made.Session)
	if !p.nodes["n2"].upkeep(t.Context()) {
		t.Error("the commit is not repeated")
	}
	file := p.nodes["n2"].logouts.path
	p.start("n2", file)
	p.want("", made.Session)

	delete(p.nodes, "n1") // it is lost before the quorum returns
	p.noQuorum, p.cutOff = false, ""
	p.nodes["n2"].upkeep(t.Context())
	p.want("", made.Session)
	if _, err := os.Stat(file); err == nil || p.nodes["n2"].upkeep(t.Context()) {
		t.Error("a committed logout is still pending")
	}
}

func TestManyLogoutsStayEnded(t *testing.T) {
	p := newPages(t)
	var ended []string
	for i := range 3 * maxEnded {
		p.At += core.Time(i / (2 * maxEnded)) // most of them begin at the same time, as without a leader
		made := p.logIn("n1", p.token, "")
		p.want(RoleOperate, made.Session)
		p.logOut("n1", made.Session)
		p.nodes["n1"].upkeep(t.Context())
		ended = append(ended, made.Session)
	}
	p.want("", ended...)
	for _, row := range logoutTable.All(&p.Has) {
		if len(row.Value.Sessions) > maxEnded {
			t.Errorf("the row has %d sessions", len(row.Value.Sessions))
		}
	}
}

func TestSessionCannotBeChanged(t *testing.T) {
	p := newPages(t)
	made := p.logIn("n1", p.token, "")
	if strings.Contains(fmt.Sprint(made), strings.TrimPrefix(p.token, webTokenPrefix)) {
		t.Errorf("the browser keeps the token: %v", made)
	}
	viewer, err := p.nodes["n1"].visitorOf(p.logIn("n1", p.addToken("bob", RoleView), "").Session)
	if err != nil {
		t.Fatal(err)
	}
	viewer.role = RoleOperate
	p.want("", viewer.cookie(), strings.Replace(made.User.Pass, ".view.", ".operate.", 1), made.Session[:len(made.Session)-1], sessionPrefix)
}

func TestSessionEndsWithItsTimeOrItsToken(t *testing.T) {
	p := newPages(t)
	old := p.logIn("n1", p.token, "")
	p.At += core.Time(SessionLife - time.Second)
	moved, young := p.logIn("n2", old.User.Pass, ""), p.logIn("n1", p.token, "")
	p.At += core.Time(time.Second)
	p.want("", old.Session, moved.Session)
	p.want(RoleOperate, young.Session)

	s := p.nodes["n1"]
	p.logOut("n1", p.logIn("n1", p.token, "").Session)
	s.upkeep(t.Context())
	if _, err := s.revokeWebToken(t.Context(), requests.Caller{Name: "root"}, RevokeToken{Name: "ann"}, nil); err != nil {
		t.Fatal(err)
	}
	p.addToken("ann", RoleOperate)
	p.want("", young.Session, young.User.Pass)
	if s.upkeep(t.Context()); len(logoutTable.All(&p.Has)) > 0 {
		t.Error("the logouts of a revoked token stay")
	}
}

func TestExpiredTokenMakesRoom(t *testing.T) {
	p := newPages(t)
	for i := range maxWebTokens - 1 {
		p.addToken(fmt.Sprint(i), RoleView)
	}
	p.At += core.Time(2 * SessionLife)
	p.want(RoleView, p.addToken("ann", RoleView), p.addToken("bob", RoleView))
	p.want("", p.token)
	if p.nodes["n1"].upkeep(t.Context()) {
		t.Error("a token is removed as soon as it has expired")
	}
	p.At += core.Time(keepExpired)
	for range maxWebTokens {
		p.nodes["n1"].upkeep(t.Context())
	}
	if left := tokenTable.All(&p.Has); len(left) != 2 {
		t.Errorf("%d tokens are left, want the two new ones", len(left))
	}
}
