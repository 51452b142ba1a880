package server

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/web"
	"github.com/keepone-ha/keepone/pkg/web/page"
)

// fakeDaemon knows the tokens ann (operate) and bob (view). A session is its token, a dot and a number.
type fakeDaemon struct {
	mu            sync.Mutex
	revoked       bool     // ann's token
	ended         []string // sessions
	holder        core.NodeName
	calls         map[string]int
	asked         []api.Request
	refusesLogout error
	answer        func(send func(string)) (api.Answer, error)
}

func (d *fakeDaemon) count(method string) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.calls[method]
}

func (d *fakeDaemon) change(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f()
}

func (d *fakeDaemon) Call(_ context.Context, secret, method string, request any, onLine func(json.RawMessage), answer any) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.calls == nil {
		d.calls = map[string]int{}
	}
	d.calls[method]++
	roles := map[string]web.Role{"ann": web.RoleOperate, "bob": web.RoleView}
	token, _, isSession := strings.Cut(secret, ".")
	if roles[token] == "" || (token == "ann" && d.revoked) || slices.Contains(d.ended, secret) {
		return rpc.Refuse("this token is not valid")
	}
	var reply any
	switch method {
	case web.MethodUser:
		user := web.User{Name: token, Role: roles[token]}
		if isSession {
			user.Pass = "pass"
		}
		reply = user
	case web.MethodLogIn:
		reply = web.LoggedIn{Session: fmt.Sprint(token, ".", d.calls[method]), User: web.User{Name: token, Role: roles[token], Pass: "pass"}}
	case web.MethodLogOut:
		if d.refusesLogout != nil {
			return d.refusesLogout
		}
		d.ended = append(d.ended, secret)
	case api.MethodSnapshot:
		reply = api.Snapshot{
			State: core.State{
				Cluster: "c1", Level: core.OldestLevel, Spec: core.Spec{
					Cluster: "garage", Nodes: []core.NodeSpec{{Name: "n1"}, {Name: "n2"}}, Services: []core.ServiceSpec{{Name: "one"}},
					Hosts: []core.HostSpec{{Name: "h1", BMC: &core.BMCSpec{}}},
				},
				Nodes:    map[core.NodeName]core.Node{"n1": {Name: "n1", State: core.NodeOnline}, "n2": {Name: "n2", State: core.NodeOnline}},
				Services: map[core.ServiceName]core.Service{"one": {Name: "one", Epoch: 1, Grant: &core.Grant{Node: d.holder, Epoch: 1, Phase: core.PhaseRunning}}},
			},
			Facts: api.Facts{Self: "n1", FromFollower: true},
		}
	case api.MethodPowerOn:
		reply = api.Answer{State: core.RequestDone, Text: string(request.(api.PowerOn).Machine) + " is powered on"}
	case opennebula.MethodStartVMs:
		reply = startedExcept13(request.(opennebula.StartVMsRequest))
	case opennebula.MethodReturnVMs:
		home := request.(opennebula.ReturnRequest).Host
		reply = opennebula.NewVMResults("one", []opennebula.VMResult{{ID: 7, Result: opennebula.VMMigrated, Host: home}})
	case api.MethodRequest:
		d.asked = append(d.asked, request.(api.Request))
		found, err := d.answer(func(text string) {
			line, _ := json.Marshal(api.Progress{Text: text})
			onLine(line)
		})
		if err != nil {
			return err
		}
		reply = found
	default:
		return rpc.Refuse("no method %s", method)
	}
	text, err := json.Marshal(reply)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, answer)
}

// site is a running server.
type site struct {
	t      *testing.T
	daemon *fakeDaemon
	server *Server
	url    string
}

func certificateFor(t *testing.T) tls.Certificate {
	t.Helper()
	id, err := pki.Init(t.TempDir(), "n1")
	if err != nil {
		t.Fatal(err)
	}
	page, err := id.PageCertificate([]netip.Addr{netip.MustParseAddr("127.0.0.1")}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.X509KeyPair(page.Chain, page.Key)
	if err != nil {
		t.Fatal(err)
	}
	return pair
}

func newSite(t *testing.T) *site {
	t.Helper()
	pair, daemon := certificateFor(t), &fakeDaemon{holder: "n1"}
	daemon.answer = func(func(string)) (api.Answer, error) { return api.Answer{State: core.RequestDone}, nil }
	s := New(Options{Node: "n1", Daemon: daemon, Log: slog.New(slog.DiscardHandler), Certificate: func() *tls.Certificate { return &pair }})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- s.Serve(ctx, l) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return &site{t, daemon, s, "https://" + l.Addr().String()}
}

// browser returns a client with cookies, which connects from a loopback address and does not follow
// redirects.
func (s *site) browser(from string) *http.Client {
	s.t.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		s.t.Fatal(err)
	}
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DialContext: dialer.DialContext, ForceAttemptHTTP2: true}
	s.t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Jar: jar, Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }, Timeout: 20 * time.Second}
}

// ask sends a request, a POST if there are fields, and returns the answer.
func (s *site) ask(c *http.Client, path string, fields url.Values, headers ...string) (*http.Response, string) {
	s.t.Helper()
	method, body := http.MethodGet, io.Reader(nil)
	if fields != nil {
		method, body = http.MethodPost, strings.NewReader(fields.Encode())
	}
	r, err := http.NewRequestWithContext(s.t.Context(), method, s.url+path, body)
	if err != nil {
		s.t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	answer, err := c.Do(r)
	if err != nil {
		s.t.Fatal(err)
	}
	defer func() { _ = answer.Body.Close() }()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return answer, string(text)
}

func (s *site) logIn(from, token string) *http.Client {
	s.t.Helper()
	c := s.browser(from)
	if answer, text := s.ask(c, "/login", url.Values{"token": {" " + token + "\n"}}); answer.StatusCode != http.StatusSeeOther {
		s.t.Fatalf("log in as %s: %s %s", token, answer.Status, text)
	}
	return c
}

func TestLogin(t *testing.T) {
	s := newSite(t)
	c := s.browser("127.0.0.1")
	if answer, text := s.ask(c, "/", nil); answer.StatusCode != http.StatusUnauthorized || !strings.Contains(text, `name="token"`) || strings.Contains(text, "garage") {
		t.Errorf("without a token: %s %s", answer.Status, text)
	}
	if answer, text := s.ask(c, "/login", url.Values{"token": {"eve"}}); answer.StatusCode != http.StatusUnauthorized || !strings.Contains(text, "not valid") {
		t.Errorf("with a wrong token: %s %s", answer.Status, text)
	}
	answer, _ := s.ask(c, "/login", url.Values{"token": {"bob"}})
	cookie := answer.Header.Get("Set-Cookie")
	for _, want := range []string{"__Host-", "; Secure", "; HttpOnly", "; SameSite=Strict", "; Path=/;"} {
		if !strings.Contains(cookie, want) {
			t.Errorf("cookie %q has no %q", cookie, want)
		}
	}
	answer, text := s.ask(c, "/", nil)
	if answer.StatusCode != http.StatusOK || !strings.Contains(text, "garage") {
		t.Errorf("with a token: %s %s", answer.Status, text)
	}
	for name, want := range map[string]string{
		"Content-Security-Policy": "default-src 'none'", "X-Content-Type-Options": "nosniff", "Referrer-Policy": "no-referrer", "Cache-Control": "no-store",
	} {
		if got := answer.Header.Get(name); !strings.HasPrefix(got, want) {
			t.Errorf("%s: %q", name, got)
		}
	}
	if answer, _ := s.ask(c, "/logout", url.Values{}); answer.Header.Get("Location") != "/login" {
		t.Errorf("log out: %v", answer.Header)
	}
	if answer, _ := s.ask(c, "/", nil); answer.StatusCode != http.StatusUnauthorized {
		t.Errorf("after the logout: %s", answer.Status)
	}
}

// TestLinkFromMail: browsers leave the cookie out for a link on another site. The page then loads itself again.
func TestLinkFromMail(t *testing.T) {
	s := newSite(t)
	if answer, _ := s.ask(s.browser("127.0.0.1"), "/", nil, "Sec-Fetch-Site", "cross-site"); answer.Header.Get("Refresh") != "0" {
		t.Errorf("%v", answer.Header)
	}
	if answer, _ := s.ask(s.browser("127.0.0.1"), "/", nil, "Sec-Fetch-Site", "same-origin"); answer.Header.Get("Refresh") != "" {
		t.Error("the page reloads itself again and again")
	}
}

// TestGuessing: after too many wrong tokens an address has to wait, and keeponed is not asked. Other
// addresses, and who has logged in already, do not wait.
func TestGuessing(t *testing.T) {
	s := newSite(t)
	bob, eve := s.logIn("127.0.0.1", "bob"), s.browser("127.0.0.1")
	for range maxFailedFrom {
		s.ask(eve, "/login", url.Values{"token": {"guess"}})
	}
	before := s.daemon.count(web.MethodUser)
	if answer, text := s.ask(eve, "/login", url.Values{"token": {"ann"}}); answer.StatusCode != http.StatusUnauthorized || !strings.Contains(text, "Try again in") {
		t.Errorf("%s %s", answer.Status, text)
	}
	if s.daemon.count(web.MethodUser) != before {
		t.Error("keeponed was asked")
	}
	began := time.Now()
	for range 20 {
		s.ask(bob, "/", nil)
	}
	if asked, most := s.daemon.count(web.MethodUser)-before, int(time.Since(began)/checkedFor)+2; asked > most {
		t.Errorf("keeponed checked the token %d times, at most %d are needed", asked, most)
	}
	if answer, _ := s.ask(bob, "/", nil); answer.StatusCode != http.StatusOK {
		t.Errorf("bob has to wait: %s", answer.Status)
	}
	s.logIn("127.0.0.2", "ann")
}

func TestFailedLoginsInTotal(t *testing.T) {
	var g failedLogins
	now := time.Now()
	for i := range maxFailed {
		from := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}), 32)
		if wait := g.wait(from, "x", now); wait != 0 {
			t.Fatalf("after %d: wait %s", i, wait)
		}
		g.refused(from, "x")
	}
	other := netip.MustParsePrefix("10.9.9.9/32")
	if wait := g.wait(other, "x", now.Add(time.Second)); wait != loginPeriod-time.Second {
		t.Errorf("wait %s", wait)
	}
	if wait := g.wait(other, "x", now.Add(loginPeriod)); wait != 0 {
		t.Errorf("after the period: wait %s", wait)
	}
}

func TestCrossSite(t *testing.T) {
	s := newSite(t)
	ann := s.logIn("127.0.0.1", "ann")
	for _, headers := range [][]string{{"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Site", "same-site"}, {"Origin", "https://other.example"}} {
		answer, _ := s.ask(ann, "/do/drain", url.Values{"node": {"n2"}, "confirm": {"yes"}}, headers...)
		if answer.StatusCode != http.StatusForbidden || s.daemon.count(api.MethodRequest) > 0 {
			t.Errorf("%v: %s", headers, answer.Status)
		}
	}
}

func TestActions(t *testing.T) {
	s := newSite(t)
	s.daemon.answer = func(func(string)) (api.Answer, error) {
		return api.Answer{State: core.RequestDone, Text: "one answers on n2"}, nil
	}
	ann, bob := s.logIn("127.0.0.1", "ann"), s.logIn("127.0.0.1", "bob")
	shows := func(c *http.Client, want string) {
		t.Helper()
		if _, text := s.ask(c, "/", nil); !strings.Contains(text, want) {
			t.Errorf("no %q in %s", want, text)
		}
	}
	move := url.Values{"service": {"one"}, "node": {"n2"}, "confirm": {"yes"}}
	if _, text := s.ask(ann, "/do/switchover?service=one&node=n2", nil); !strings.Contains(text, "one stops on n1") {
		t.Errorf("it does not say what will happen: %s", text)
	}
	if answer, _ := s.ask(ann, "/do/switchover", url.Values{"service": {"one"}}); answer.StatusCode != http.StatusUnprocessableEntity {
		t.Errorf("without a confirmation: %s", answer.Status)
	}
	if answer, text := s.ask(ann, "/do/maintenance-on", url.Values{"confirm": {"yes"}, "for": {"0"}}); !strings.Contains(text, "needs a duration") {
		t.Errorf("without an end: %s %s", answer.Status, text)
	}
	s.ask(bob, "/do/switchover", move)
	shows(bob, "bob may only view")
	s.ask(ann, "/do/drain", url.Values{"node": {"n9"}, "confirm": {"yes"}})
	shows(ann, "no such service or node")
	if answer, _ := s.ask(ann, "/do/fence?node=n2", nil); answer.StatusCode != http.StatusNotFound {
		t.Errorf("fence: %s", answer.Status)
	}
	if n := s.daemon.count(api.MethodRequest); n > 0 {
		t.Errorf("%d requests without a right or confirmation", n)
	}
	if answer, _ := s.ask(ann, "/do/switchover", move); answer.StatusCode != http.StatusSeeOther {
		t.Errorf("switchover: %s", answer.Status)
	}
	shows(ann, "Done: one answers on n2.")
	if want := (api.Request{Kind: core.RequestSwitchover, Service: "one", Node: "n2", Shown: api.Shown{Holder: "n1", Epoch: 1}}); !slices.Equal(s.daemon.asked, []api.Request{want}) {
		t.Errorf("asked for %+v", s.daemon.asked)
	}
	s.daemon.change(func() {
		s.daemon.answer = func(func(string)) (api.Answer, error) { return api.Answer{}, rpc.Refuse("no other node can take it") }
	})
	s.ask(ann, "/do/switchover", move)
	shows(ann, "Refused: no other node can take it.")
	for machine, want := range map[string]string{"n2": "Done: n2 is powered on.", "h1": "Done: h1 is powered on.", "": "no such service or node"} {
		s.ask(ann, "/do/power-on", url.Values{"node": {machine}, "confirm": {"yes"}})
		shows(ann, want)
	}
}

// events reads the events of an open page until it ends.
func (s *site) events(c *http.Client) <-chan string {
	s.t.Helper()
	open := *c
	open.Timeout = 0
	r, err := http.NewRequestWithContext(s.t.Context(), http.MethodGet, s.url+"/live", nil)
	if err != nil {
		s.t.Fatal(err)
	}
	answer, err := open.Do(r)
	if err != nil {
		s.t.Fatal(err)
	}
	events := make(chan string, 100)
	go func() {
		defer close(events)
		defer func() { _ = answer.Body.Close() }()
		text := ""
		for lines := bufio.NewScanner(answer.Body); lines.Scan(); {
			if text += lines.Text() + "\n"; lines.Text() == "" {
				events <- text
				text = ""
			}
		}
	}()
	return events
}

// TestLive: open pages show changes, share the work of keeponed, and end with their token.
func TestLive(t *testing.T) {
	s := newSite(t)
	ann, bob := s.logIn("127.0.0.1", "ann"), s.logIn("127.0.0.1", "bob")
	await := func(events <-chan string, want string) {
		t.Helper()
		for limit := time.After(10 * time.Second); ; {
			select {
			case e, more := <-events:
				if strings.Contains(e, want) {
					return
				}
				if !more {
					t.Fatalf("the page ended without %q", want)
				}
			case <-limit:
				t.Fatalf("no event with %q", want)
			}
		}
	}
	pages := []<-chan string{s.events(ann), s.events(ann), s.events(bob)}
	for _, p := range pages {
		await(p, "event: live\ndata: ")
	}
	before, began := s.daemon.count(api.MethodSnapshot), time.Now()
	s.daemon.change(func() { s.daemon.holder = "n2" })
	for _, p := range pages {
		await(p, "n2")
	}
	if looks, most := s.daemon.count(api.MethodSnapshot)-before, int(time.Since(began)/freshFor)+2; looks > most {
		t.Errorf("keeponed was asked %d times, at most %d are needed", looks, most)
	}
	s.daemon.change(func() { s.daemon.revoked = true })
	await(pages[0], `<main id="live"></main>`)
	await(pages[1], `<main id="live"></main>`)
	for range pages[0] {
		t.Error("an event after the end")
	}
	await(s.events(ann), `<main id="live"></main>`)
	await(pages[2], "event: same")
}

// TestIdle: keeponed is not asked while no page is open.
func TestIdle(t *testing.T) {
	s := newSite(t)
	address := func(i int) netip.Prefix { return netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i)}), 32) }
	one, ok := s.server.streams.add("bob", address(0), page.Query{})
	if !ok {
		t.Fatal("no place for a page")
	}
	<-one.states
	s.server.streams.remove("bob", one)
	s.server.streams.wait.Wait() // the loop has ended
	for i := range maxStreams {
		if _, ok := s.server.streams.add(fmt.Sprint(i), address(i/maxStreamsFrom), page.Query{}); !ok {
			t.Fatalf("no place for page %d", i)
		}
		if i == maxStreamsFrom-1 {
			if _, ok := s.server.streams.add("bob", address(0), page.Query{}); ok {
				t.Error("one address may take the places of all others")
			}
		}
	}
	if _, ok := s.server.streams.add("bob", address(9), page.Query{}); ok {
		t.Error("there is no limit")
	}
}

// TestLogOutOfOtherTabs: after a logout, the other tabs of that browser no longer show the cluster.
func TestLogOutOfOtherTabs(t *testing.T) {
	s := newSite(t)
	c := s.logIn("127.0.0.1", "ann")
	tab, bob := s.events(c), s.events(s.logIn("127.0.0.1", "bob"))
	<-tab
	<-bob
	if answer, _ := s.ask(c, "/logout", url.Values{}); answer.Header.Get("Location") != "/login" {
		t.Fatalf("no logout: %v", answer.Header)
	}
	s.daemon.change(func() { s.daemon.holder = "n2" })
	last := ""
	for e := range tab {
		last = e
		if strings.Contains(e, "n2") {
			t.Errorf("the other tab still gets the state: %.200s", e)
		}
	}
	if !strings.Contains(last, reload) {
		t.Errorf("the other tab does not load itself again: %.200s", last)
	}
	if e := <-bob; !strings.Contains(e, "n2") {
		t.Errorf("another visitor's page has ended too: %.200s", e)
	}
}

// TestLogOutOnAnotherNode: a session whose check is still cached gets the reason, and no claim that keeponed is down.
func TestLogOutOnAnotherNode(t *testing.T) {
	s := newSite(t)
	c := s.logIn("127.0.0.1", "ann")
	s.daemon.change(func() { s.daemon.ended = []string{"ann.1"} })
	if answer, text := s.ask(c, "/", nil); answer.StatusCode != http.StatusUnauthorized || !strings.Contains(text, "not valid") {
		t.Errorf("after the logout: %s %s", answer.Status, text)
	}
}

// TestSlowRequestsOfOneAddress: one address can't take the places of all others with requests that do not end.
func TestSlowRequestsOfOneAddress(t *testing.T) {
	s := newSite(t)
	bob := s.logIn("127.0.0.1", "bob")
	ctx, cancel := context.WithCancel(t.Context())
	var slow sync.WaitGroup
	defer slow.Wait()
	defer cancel()
	refused := make(chan struct{}, 4*maxStreamsPerConn)
	for range 4 { // connections
		c := s.browser("127.0.0.9")
		s.ask(c, "/login", nil)
		for range maxStreamsPerConn - 1 {
			slow.Go(func() {
				form, end := io.Pipe() // a form that does not end
				defer context.AfterFunc(ctx, func() { _ = end.Close() })()
				r, err := http.NewRequestWithContext(ctx, http.MethodPost, s.url+"/login", form)
				if err != nil {
					t.Error(err)
					return
				}
				r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
				if answer, err := c.Do(r); err == nil {
					_ = answer.Body.Close()
					refused <- struct{}{}
				}
			})
		}
	}
	for range 4*(maxStreamsPerConn-1) - maxRequestsFrom {
		<-refused
	}
	if answer, text := s.ask(bob, "/", nil); answer.StatusCode != http.StatusOK {
		t.Errorf("a visitor at another address gets %s: %s", answer.Status, text)
	}
}
