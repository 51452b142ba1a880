package probe_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/probe"
)

const answerHead = `<?xml version="1.0" encoding="UTF-8"?>` + "\r\n" + `<methodResponse>` + "\r\n" + `<params>` + "\r\n" +
	`<param><value><array><data>` + "\r\n"
const answerTail = `</data></array></value></param>` + "\r\n</params>\r\n</methodResponse>\r\n"

func answered(ok int, payload string, code int) string {
	return answerHead + fmt.Sprintf("<value><boolean>%d</boolean></value>\r\n<value><string>%s</string></value>\r\n<value><i4>%d</i4></value>\r\n",
		ok, payload, code) + answerTail
}

func raft(state int) string {
	return answered(1, fmt.Sprintf("&lt;RAFT&gt;&lt;SERVER_ID&gt;-1&lt;/SERVER_ID&gt;&lt;STATE&gt;%d&lt;/STATE&gt;"+
		"&lt;TERM&gt;0&lt;/TERM&gt;&lt;VOTEDFOR&gt;-1&lt;/VOTEDFOR&gt;&lt;COMMIT&gt;0&lt;/COMMIT&gt;&lt;/RAFT&gt;", state), 0)
}

const fault = `<?xml version="1.0"?><methodResponse><fault><value><struct>
<member><name>faultCode</name><value><int>-506</int></value></member>
<member><name>faultString</name><value><string>Method 'one.x' not defined</string></value></member>
</struct></value></fault></methodResponse>`

type row struct {
	kind   string
	status int
	body   string
	user   string
	want   core.ProbeCause
	says   string
}

func TestHTTPKinds(t *testing.T) {
	refused := answered(0, "[one.system.version] User couldn't be authenticated, aborting call.", 256)
	for name, row := range map[string]row{
		"http fine":              {kind: "http", status: 200},
		"http redirect":          {kind: "http", status: 302},
		"http error":             {kind: "http", status: 503, want: core.ProbeWrongAnswer, says: "503 Service Unavailable"},
		"version":                {kind: "opennebula", status: 200, body: answered(1, "6.8.0", 0)},
		"version, no login":      {kind: "opennebula", status: 200, body: refused, want: core.ProbeLogin, says: "refuses the login in /var/lib/one/.one/one_auth"},
		"version, login refused": {kind: "opennebula", status: 200, body: refused, user: "oneadmin", want: core.ProbeLogin, says: "refuses the password in the cluster document for oneadmin"},
		"version, other refusal": {kind: "opennebula", status: 200, body: answered(0, "database is locked", 2048), want: core.ProbeWrongAnswer, says: "database is locked"},
		"version empty":          {kind: "opennebula", status: 200, body: answered(1, "", 0), want: core.ProbeWrongAnswer, says: "no version"},
		"fault":                  {kind: "opennebula", status: 200, body: fault, want: core.ProbeWrongAnswer, says: "-506 Method 'one.x' not defined"},
		"not XML":                {kind: "opennebula", status: 200, body: "<html><body>hi", want: core.ProbeWrongAnswer, says: "not XML-RPC"},
		"cut off":                {kind: "opennebula", status: 200, body: answered(1, "6.8.0", 0)[:150], want: core.ProbeWrongAnswer, says: "not XML-RPC"},
		"another service's":      {kind: "opennebula", status: 200, body: `<methodResponse><params><param><value>x</value></param></params></methodResponse>`, want: core.ProbeWrongAnswer, says: "not from OpenNebula"},
		"endless":                {kind: "opennebula", status: 200, body: strings.Repeat("<a>", 1<<20), want: core.ProbeWrongAnswer, says: "too large"},
		"XML-RPC 500":            {kind: "opennebula", status: 500, want: core.ProbeWrongAnswer, says: "500"},
		"solo":                   {kind: "raftstatus", status: 200, body: raft(0), user: "oneadmin"},
		"candidate":              {kind: "raftstatus", status: 200, body: raft(1), user: "oneadmin", want: core.ProbeWrongAnswer, says: "candidate"},
		"follower":               {kind: "raftstatus", status: 200, body: raft(2), user: "oneadmin", want: core.ProbeWrongAnswer, says: "follower"},
		"leader":                 {kind: "raftstatus", status: 200, body: raft(3), user: "oneadmin"},
		"state 9":                {kind: "raftstatus", status: 200, body: raft(9), user: "oneadmin", want: core.ProbeWrongAnswer, says: "state 9"},
		"no state":               {kind: "raftstatus", status: 200, body: answered(1, "&lt;RAFT&gt;&lt;/RAFT&gt;", 0), user: "oneadmin", want: core.ProbeWrongAnswer, says: "no STATE"},
		"raft no XML":            {kind: "raftstatus", status: 200, body: answered(1, "6.8.0", 0), user: "oneadmin", want: core.ProbeWrongAnswer, says: "not XML"},
		"raft login refused":     {kind: "raftstatus", status: 200, body: refused, user: "oneadmin", want: core.ProbeLogin, says: "refuses the password in the cluster document for oneadmin"},
		"raft without a login":   {kind: "raftstatus", status: 200, body: refused, want: core.ProbeLogin, says: "refuses the login in /var/lib/one/.one/one_auth"},
		"raft not permitted":     {kind: "raftstatus", status: 200, body: answered(0, "Not authorized to perform action", 0x200), user: "guest", want: core.ProbeLogin, says: "Not authorized"},
		"http login refused":     {kind: "http", status: 401, want: core.ProbeLogin, says: "401 Unauthorized"},
		"a proxy wants a login":  {kind: "opennebula", status: 407, user: "oneadmin", want: core.ProbeLogin, says: "407"},
	} {
		t.Run(name, func(t *testing.T) { row.play(t) })
	}
}

func (r row) play(t *testing.T) {
	asked := ""
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		body, _ := io.ReadAll(request.Body)
		asked = request.URL.Path + " " + string(body)
		w.WriteHeader(r.status)
		_, _ = io.WriteString(w, r.body)
	}))
	defer server.Close()
	at := netip.MustParseAddrPort(server.Listener.Addr().String())
	p, err := probe.ForSpec(core.ProbeSpec{Kind: r.kind, Port: int(at.Port()), User: r.user}, probe.Parts{
		Host: at.Addr(), Secret: func() (string, error) { return "pa<ss&", nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	result := p.Probe(t.Context())
	if result.Cause != r.want || !strings.Contains(result.Reason, r.says) || (result.Reason == "") != (r.says == "") {
		t.Errorf("Probe = %+v; want %q, %q", result, r.want, r.says)
	}
	if len(result.Reason) > 600 || strings.Contains(result.Reason, "pa<ss") {
		t.Errorf("reason is long, or tells the password: %s", result.Reason)
	}
	if r.user != "" && !strings.Contains(asked, "/RPC2 ") || r.user != "" && !strings.Contains(asked, r.user+":pa&lt;ss&amp;") {
		t.Errorf("asked %s", asked)
	}
}

func TestTCP(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	at := netip.MustParseAddrPort(listener.Addr().String())
	p, err := probe.ForSpec(core.ProbeSpec{Kind: "tcp", Port: int(at.Port())}, probe.Parts{Host: at.Addr()})
	if err != nil {
		t.Fatal(err)
	}
	if result := p.Probe(t.Context()); result.Cause != "" {
		t.Errorf("listening: %+v", result)
	}
	_ = listener.Close()
	if result := p.Probe(t.Context()); result.Cause != core.ProbeRefused || !strings.Contains(result.Reason, "refused") {
		t.Errorf("closed: %+v", result)
	}
}

// TestSilenceIsATimeout: a service that accepts a connection and sends nothing may work or not.
func TestSilenceIsATimeout(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	at := netip.MustParseAddrPort(listener.Addr().String())
	for _, kind := range []string{"http", "opennebula", "raftstatus"} {
		spec := core.ProbeSpec{Kind: kind, Port: int(at.Port()), User: "u", Timeout: 50 * time.Millisecond}
		p, err := probe.ForSpec(spec, probe.Parts{Host: at.Addr(), Secret: func() (string, error) { return "p", nil }})
		if err != nil {
			t.Fatal(err)
		}
		result := p.Probe(t.Context())
		if result.Cause != core.ProbeTimeout || result.Reason == "" || result.Took > time.Second {
			t.Errorf("%s: %+v", kind, result)
		}
	}
}

func TestExec(t *testing.T) {
	for name, row := range map[string]struct {
		code int
		err  error
		want core.ProbeCause
	}{
		"fine":     {0, nil, ""},
		"fails":    {3, nil, core.ProbeWrongAnswer},
		"no start": {0, errors.New("no such file"), core.ProbeWrongAnswer},
		"late":     {0, context.DeadlineExceeded, core.ProbeTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			p, err := probe.ForSpec(core.ProbeSpec{Kind: "exec", Command: []string{"/bin/check", "-v"}}, probe.Parts{
				Exec: func(_ context.Context, argv []string) (int, string, error) {
					return row.code, strings.Join(argv, " ") + strings.Repeat("\n\xff line", 999), row.err
				},
			})
			if err != nil {
				t.Fatal(err)
			}
			result := p.Probe(t.Context())
			if result.Cause != row.want || len(result.Reason) > 300 || strings.Contains(result.Reason, "\n") {
				t.Errorf("Probe = %+v", result)
			}
		})
	}
}

func TestNewRefuses(t *testing.T) {
	host := probe.Parts{Host: netip.MustParseAddr("127.0.0.1")}
	for _, spec := range []core.ProbeSpec{
		{Kind: "ping", Port: 1}, {Kind: "tcp"}, {Kind: "tcp", Port: 70000}, {Kind: "exec"},
	} {
		if _, err := probe.ForSpec(spec, host); !errors.Is(err, probe.ErrSpec) {
			t.Errorf("%+v: %v", spec, err)
		}
	}
}

// TestLongStatusLine: an answer that is not HTTP is a failure, and its reason is short.
func TestLongStatusLine(t *testing.T) {
	for _, size := range []int{10 << 10, 900 << 10, 5 << 20} {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		served := make(chan struct{})
		go func() {
			defer close(served)
			for range 2 {
				conn, err := listener.Accept()
				if err != nil {
					return
				}
				_, _ = conn.Read(make([]byte, 4096))
				_, _ = io.WriteString(conn, strings.Repeat("x", size)+"\r\n\r\n")
				_ = conn.Close()
			}
		}()
		at := netip.MustParseAddrPort(listener.Addr().String())
		for _, kind := range []string{"http", "opennebula"} {
			p, err := probe.ForSpec(core.ProbeSpec{Kind: kind, Port: int(at.Port()), Timeout: 10 * time.Second}, probe.Parts{Host: at.Addr()})
			if err != nil {
				t.Fatal(err)
			}
			if result := p.Probe(t.Context()); result.Cause != core.ProbeWrongAnswer || result.Reason == "" || len(result.Reason) > 510 {
				t.Errorf("%s, %d bytes: %s with a reason of %d bytes: %.200s", kind, size, result.Cause, len(result.Reason), result.Reason)
			}
		}
		_ = listener.Close()
		<-served
	}
}

// TestClosedInTheMiddle: a connection that is closed without an answer counts as refused.
func TestClosedInTheMiddle(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err == nil {
			_ = conn.Close()
		}
	}))
	defer server.Close()
	at := netip.MustParseAddrPort(server.Listener.Addr().String())
	for _, kind := range []string{"http", "opennebula"} {
		p, err := probe.ForSpec(core.ProbeSpec{Kind: kind, Port: int(at.Port())}, probe.Parts{Host: at.Addr()})
		if err != nil {
			t.Fatal(err)
		}
		if result := p.Probe(t.Context()); result.Cause != core.ProbeRefused {
			t.Errorf("%s: %+v", kind, result)
		}
	}
}

// TestUnreadablePassword: if the password can't be unsealed, the service is asked without it and
// does not fail for it.
func TestUnreadablePassword(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, answered(0, "User couldn't be authenticated", 256))
	}))
	at := netip.MustParseAddrPort(server.Listener.Addr().String())
	var probes []probe.Probe
	for _, kind := range []string{"opennebula", "raftstatus"} {
		p, err := probe.ForSpec(core.ProbeSpec{Kind: kind, Port: int(at.Port()), User: "oneadmin"}, probe.Parts{
			Host: at.Addr(), Secret: func() (string, error) { return "", errors.New("sealed by another cluster") },
		})
		if err != nil {
			t.Fatal(err)
		}
		if result := p.Probe(t.Context()); result.Cause != core.ProbeLogin || !strings.Contains(result.Reason, "sealed by another cluster") {
			t.Errorf("%s: %+v", kind, result)
		}
		probes = append(probes, p)
	}
	server.Close()
	for _, p := range probes {
		if result := p.Probe(t.Context()); result.Cause != core.ProbeRefused {
			t.Errorf("a service that has ended: %+v", result)
		}
	}
}
