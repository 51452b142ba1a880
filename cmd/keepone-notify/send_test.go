package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/textproto"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/notify"
)

// childMark has the test program act as keepone-notify, with connections to this machine only. Its
// value is the time limit.
const childMark = "KEEPONE_NOTIFY_CHILD"

func TestMain(m *testing.M) {
	limit, err := time.ParseDuration(os.Getenv(childMark))
	if err != nil {
		os.Exit(m.Run())
	}
	http.DefaultTransport.(*http.Transport).DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		if at, err := netip.ParseAddrPort(address); err != nil || !at.Addr().IsLoopback() {
			return nil, errors.New("not on this machine")
		}
		return (&net.Dialer{}).DialContext(ctx, network, address)
	}
	if err := run([]string{"send"}, os.Stdin, os.Stdout, limit); err != nil {
		panic(err)
	}
	os.Exit(0)
}

// order is a message with characters that could break a header or a format.
var order = notify.Order{Title: "garage: Ümlaut <!channel>", Text: "n1 lost power & <b>rebooted</b>.\nNo action needed.", Severity: core.SeverityCritical, Event: 7}

// child sends the message in a process of its own, which may hang.
func child(t *testing.T, url string, limit time.Duration, env ...string) string {
	t.Helper()
	o := order
	o.URL = url
	text, err := json.Marshal(o)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0])
	cmd.Env = append(os.Environ(), append(env, childMark+"="+limit.String())...)
	cmd.Stdin = bytes.NewReader(text)
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v", out, err)
	}
	var got notify.Outcome
	if err := json.Unmarshal(out, &got); err != nil {
		t.Fatal(err)
	}
	return got.Error
}

func sendTo(t *testing.T, url string) string {
	t.Helper()
	o := order
	o.URL = url
	text, err := json.Marshal(o)
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	if err := run([]string{"send"}, bytes.NewReader(text), &out, sendTimeout); err != nil {
		t.Fatal(err)
	}
	var got notify.Outcome
	if err := json.Unmarshal(out.Bytes(), &got); err != nil {
		t.Fatal(err)
	}
	return got.Error
}

// request is what a server got last.
type request struct {
	path, query string
	header      http.Header
	body        string
}

// serve answers every request of the library on this machine, whatever its host is. plain: without
// TLS.
func serve(t *testing.T, plain bool, answer http.HandlerFunc) (address string, last *request) {
	t.Helper()
	last = &request{}
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		*last = request{r.URL.Path, r.URL.RawQuery, r.Header, string(body)}
		answer(w, r)
	})
	var server *httptest.Server
	if plain {
		server = httptest.NewServer(handler)
	} else {
		server = httptest.NewTLSServer(handler)
	}
	t.Cleanup(server.Close)
	real := http.DefaultTransport
	local := server.Client().Transport.(*http.Transport).Clone()
	if !plain {
		local.TLSClientConfig.ServerName = "example.com" // the name in the server's certificate
	}
	local.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, network, server.Listener.Addr().String())
	}
	http.DefaultTransport = local
	t.Cleanup(func() { http.DefaultTransport = real })
	return server.Listener.Addr().String(), last
}

// services has a URL of each kind, with the answers of its server. HOST is the server's address.
var services = map[string]struct {
	url     string
	secrets []string
	plain   bool
	accept  string
	want    []string // in path, headers or body
}{
	"ntfy": {
		"ntfy://:tk_secret@HOST/alarms",
		[]string{"tk_secret", "alarms"},
		false, `{"id":"x"}`,
		[]string{"/alarms", "Priority:[Max]", "Title:[=?utf-8?q?garage:_=C3=9Cmlaut", order.Text},
	},
	"ntfy without TLS": {
		"ntfy://anna:secretpw@HOST/alarms?scheme=http", []string{"secretpw", "alarms"}, true, `{"id":"x"}`, []string{"/alarms", "Authorization", order.Text},
	},
	"gotify": {
		"gotify://HOST/Asecret.Token_1",
		[]string{"Asecret", "Token_1"},
		false, `{"id":1}`,
		[]string{"/message", `"priority":8`, `"title":"garage: Ümlaut`, "No action needed."},
	},
	"matrix": {
		"matrix://:syt_secret@HOST/?rooms=!abcdef:example.org",
		[]string{"syt_secret", "abcdef"},
		false, `{"room_id":"!abcdef:example.org","event_id":"x"}`,
		[]string{"/rooms/!abcdef:example.org/send/m.room.message", "garage: Ümlaut", "No action needed."},
	},
	"slack": {
		"slack://hook:T00SECRET-B00SECRET-secretsecretsecretsecret@webhook",
		[]string{"SECRET", "secretsecret"},
		false, "ok",
		[]string{"/services/T00SECRET/B00SECRET/secretsecretsecretsecret", `"color":"danger"`, "No action needed."},
	},
	"slack with a bot": {
		"slack://xoxb:T00SECRET-B00SECRET-secretsecretsecretsecret@C0123456789",
		[]string{"SECRET", "secretsecret"},
		false, `{"ok":true}`,
		[]string{"/api/chat.postMessage", `"channel":"C0123456789"`, "No action needed."},
	},
	"telegram": {
		"telegram://123456:secret_token@telegram?chats=-1001234567",
		[]string{"123456", "secret_token", "1001234567"},
		false, `{"ok":true,"result":{}}`,
		[]string{"/bot123456:secret_token/sendMessage", `"chat_id":"-1001234567"`, "n1 lost power &amp; &lt;b"},
	},
	"webhook": {
		"generic+https://HOST/hook/secretpath?key=secretkey",
		[]string{"secretpath", "secretkey"},
		false, "anything",
		[]string{"/hook/secretpath", "key=secretkey", `"severity":"critical"`, `"event":"7"`, `"title":"garage: Ümlaut`, "No action needed."},
	},
	"webhook without TLS": {
		"generic+http://HOST/hook", nil, true, "", []string{"/hook", `"message":"n1 lost power`},
	},
}

// TestServices: what each kind of target gets, on servers of this machine.
func TestServices(t *testing.T) {
	for name, s := range services {
		t.Run(name, func(t *testing.T) {
			address, last := serve(t, s.plain, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, s.accept) })
			url := strings.ReplaceAll(s.url, "HOST", address)
			if problem := check(url); problem != "" {
				t.Errorf("check: %s", problem)
			}
			if failure := sendTo(t, url); failure != "" {
				t.Fatalf("failed: %s", failure)
			}
			got := fmt.Sprintf("%s?%s %v %s", last.path, last.query, last.header, last.body)
			for _, want := range s.want {
				if !strings.Contains(got, want) {
					t.Errorf("%q is missing in\n%s", want, got)
				}
			}
			if strings.HasPrefix(s.url, "slack") && strings.Contains(got, "<!channel>") {
				t.Errorf("the text calls users: %s", got)
			}
		})
	}
}

// TestTextFromOutside: no option of a URL has names and reasons read as markup, as a template or as a file.
func TestTextFromOutside(t *testing.T) {
	was := order
	defer func() { order = was }()
	order.Text = "one_a is down: [click](http://other.example) *x. <a href=x>"
	const escaped = `one_a is down: [click](http://other.example) *x. &lt;a href=x&gt;`
	for url, want := range map[string]string{
		"telegram://123456:token@telegram?chats=-1001234567&parsemode=Markdown":   escaped,
		"telegram://123456:token@telegram?chats=-1001234567&ParseMode=MarkdownV2": escaped,
		"telegram://123456:token@telegram?chats=-1001234567&parsemode=HTML":       escaped,
		"ntfy://HOST/alarms?filename=x.html":                                      order.Text,
		"generic+https://HOST/hook?template=page":                                 `"message":"one_a is down: [click](http://other.example) *x. <a href=x>"`,
	} {
		address, last := serve(t, false, func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, `{"ok":true,"id":1,"result":{}}`)
		})
		url = strings.ReplaceAll(url, "HOST", address)
		if problem := check(url) + sendTo(t, url); problem != "" {
			t.Errorf("%s: %s", url, problem)
		}
		if !strings.Contains(last.body, want) || strings.Contains(last.body, `"parse_mode":"Markdown`) || last.header.Get("Filename") != "" {
			t.Errorf("%s: %v %s", url, last.header, last.body)
		}
	}
}

// TestFailures: each kind reports a failure, and no secret is in the reason, also if the server
// repeats it.
func TestFailures(t *testing.T) {
	for name, s := range services {
		url := func(address string) string { return strings.ReplaceAll(s.url, "HOST", address) }
		expect := func(t *testing.T, got, want string) {
			t.Helper()
			if !strings.Contains(got, want) {
				t.Errorf("%q, want %q", got, want)
			}
			for _, secret := range s.secrets {
				if strings.Contains(got, secret) {
					t.Errorf("%q has the secret %q", got, secret)
				}
			}
		}
		t.Run(name+"/refused", func(t *testing.T) {
			address, _ := serve(t, s.plain, func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(http.StatusUnauthorized)
				text, _ := json.Marshal(map[string]any{"error": "unknown: " + s.url, "errcode": "M_FORBIDDEN"})
				_, _ = w.Write(text)
			})
			expect(t, sendTo(t, url(address)), "refused the token or password (401)")
		})
		t.Run(name+"/reason", func(t *testing.T) {
			address, _ := serve(t, s.plain, func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(http.StatusBadRequest)
				_, _ = io.WriteString(w, `{"ok":false,"error":"over quota","description":"over quota","errorDescription":"over quota"}`)
			})
			expect(t, sendTo(t, url(address)), "responded with 400 Bad Request: over quota")
		})
		t.Run(name+"/redirect", func(t *testing.T) {
			address, _ := serve(t, s.plain, func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/elsewhere", http.StatusFound) })
			expect(t, sendTo(t, url(address)), "redirect")
		})
		if strings.Contains(s.url, "HOST") { // the others have a fixed host
			t.Run(name+"/hangs", func(t *testing.T) {
				silent, err := net.Listen("tcp", "127.0.0.1:0") //nolint:noctx // loopback
				if err != nil {
					t.Fatal(err)
				}
				defer func() { _ = silent.Close() }()
				expect(t, child(t, url(silent.Addr().String()), 100*time.Millisecond), "no response within 100ms")
			})
		}
		t.Run(name+"/off", func(t *testing.T) {
			address, _ := serve(t, s.plain, nil)
			local := http.DefaultTransport.(*http.Transport)
			local.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
				return (&net.Dialer{}).DialContext(ctx, network, "127.0.0.1:1")
			}
			expect(t, sendTo(t, url(address)), "connection refused")
		})
	}
}

// TestProxyAndAuthorities: the proxy and the certificate authorities of the environment are used.
func TestProxyAndAuthorities(t *testing.T) {
	target := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `{"id":1}`) }))
	defer target.Close()
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodConnect || r.Host != "example.com:443" {
			http.Error(w, "no", http.StatusBadRequest)
			return
		}
		to, err := net.Dial("tcp", target.Listener.Addr().String()) //nolint:noctx // loopback
		if err != nil {
			t.Error(err)
			return
		}
		w.WriteHeader(http.StatusOK)
		from, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		go func() { _, _ = io.Copy(to, buffered.Reader); _ = to.Close() }() // the server may have read the first byte
		_, _ = io.Copy(from, to)
		_ = from.Close()
	}))
	defer proxy.Close()
	authorities := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(authorities, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: target.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, url := range []string{"ntfy://example.com/alarms", "gotify://example.com/Asecret.Token_1", "generic+https://example.com/hook"} {
		for file, want := range map[string]string{authorities: "", "/dev/null": "not signed by a known authority"} {
			got := child(t, url, 5*time.Second, "HTTPS_PROXY="+proxy.URL, "SSL_CERT_FILE="+file, "SSL_CERT_DIR=/nonexistent")
			if want == "" && got != "" || !strings.Contains(got, want) {
				t.Errorf("%s with %s: %s", url, filepath.Base(file), got)
			}
		}
	}
}

// mailServer accepts one connection, and answers each command by its first word.
func mailServer(t *testing.T, answers map[string]string) (address string, mail func() string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0") //nolint:noctx // loopback
	if err != nil {
		t.Fatal(err)
	}
	got, done := strings.Builder{}, make(chan struct{})
	go func() {
		defer close(done)
		conn, err := l.Accept()
		if err != nil {
			return
		}
		defer func() { _ = conn.Close() }()
		_, _ = io.WriteString(conn, "220 mail.example.org\r\n")
		for lines := textproto.NewReader(bufio.NewReader(conn)); ; {
			line, err := lines.ReadLine()
			if err != nil {
				return
			}
			got.WriteString(line + "\n")
			word, _, _ := strings.Cut(line, " ")
			answer, known := answers[word]
			if !known {
				answer = "250 ok"
			}
			if answer == "hang" {
				<-t.Context().Done() // the test is over
				return
			}
			_, _ = io.WriteString(conn, answer+"\r\n")
			if word == "DATA" && strings.HasPrefix(answer, "354") {
				text, _ := lines.ReadDotBytes()
				got.Write(text)
				_, _ = io.WriteString(conn, "250 queued\r\n")
			}
		}
	}()
	t.Cleanup(func() { _ = l.Close(); <-done })
	return l.Addr().String(), func() string { _ = l.Close(); <-done; return got.String() }
}

func TestMail(t *testing.T) {
	accept := map[string]string{"EHLO": "250-mail.example.org\r\n250 AUTH PLAIN", "AUTH": "235 ok", "DATA": "354 go on", "QUIT": "221 bye"}
	address, mail := mailServer(t, accept)
	url := "smtp://keepone:secretpw@" + address + "/?from=keepone@example.org&to=anna@example.org&usehtml=yes"
	if failure := sendTo(t, url); failure != "" {
		t.Fatal(failure)
	}
	got := mail()
	for _, want := range []string{
		"MAIL FROM:<keepone@example.org>", "RCPT TO:<anna@example.org>", "Subject: =?UTF-8?q?garage:_=C3=9Cmlaut", "Content-Type: text/plain",
		"\nn1 lost power & <b>rebooted</b>.\nNo action needed.\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing in\n%s", want, got)
		}
	}
	for name, c := range map[string]struct{ command, answer, want string }{
		"password":  {"AUTH", "535 5.7.8 no such secretpw", "refused user or password (535)"},
		"recipient": {"RCPT", "550 5.1.1 no mailbox", "responded with 550: 5.1.1 no mailbox"},
		"hangs":     {"MAIL", "hang", "no response within"},
	} {
		t.Run(name, func(t *testing.T) {
			answers := map[string]string{}
			for k, v := range accept {
				answers[k] = v
			}
			answers[c.command] = c.answer
			address, _ := mailServer(t, answers)
			got := child(t, "smtp://keepone:secretpw@"+address+"/?from=keepone@example.org&to=anna@example.org", 500*time.Millisecond)
			if !strings.Contains(got, c.want) || strings.Contains(got, "secretpw") {
				t.Errorf("%q", got)
			}
		})
	}
	if got := sendTo(t, "smtp://127.0.0.1:1/?from=keepone@example.org&to=anna@example.org"); got != "connection refused" {
		t.Errorf("%q", got)
	}
}

// TestStrictMailServer: the mail has what Gmail asks for, and the login is one that Exchange takes.
func TestStrictMailServer(t *testing.T) {
	user, password := base64.StdEncoding.EncodeToString([]byte("keepone")), base64.StdEncoding.EncodeToString([]byte("secretpw"))
	for _, option := range []string{"", "&auth=login", "&auth=plain"} {
		address, mail := mailServer(t, map[string]string{
			"EHLO": "250-mail.example.org\r\n250 AUTH LOGIN XOAUTH2", "AUTH": "334 VXNlcm5hbWU6", user: "334 UGFzc3dvcmQ6", password: "235 ok",
			"DATA": "354 go on", "QUIT": "554 too late to matter",
		})
		if failure := sendTo(t, "smtp://keepone:secretpw@"+address+"/?from=keepone@example.org&to=anna@example.org"+option); failure != "" {
			t.Fatal(failure)
		}
		got := mail()
		for _, want := range []string{`^EHLO \S+\.\S+$`, `^AUTH LOGIN\n` + user + `\n` + password + `$`, `^Message-ID: <keepone\.7\.\w+@\S+\.\S+>$`, `^Date: \w{3}, \d`} {
			if !regexp.MustCompile("(?m)" + want).MatchString(got) {
				t.Errorf("%s is missing in\n%s", want, got)
			}
		}
	}
}

// TestMatrixBySpecification: a server that takes only what the specification has gets the message, and can
// tell a repetition.
func TestMatrixBySpecification(t *testing.T) {
	var transactions []string
	routes := http.NewServeMux()
	routes.HandleFunc("POST /_matrix/client/v3/login", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `{"access_token":"syt_x"}`) })
	routes.HandleFunc("POST /_matrix/client/v3/join/{room}", func(w http.ResponseWriter, r *http.Request) {
		if r.PathValue("room") == "#ops:example.org" {
			_, _ = io.WriteString(w, `{"room_id":"!a/b:example.org"}`)
		}
	})
	routes.HandleFunc("PUT /_matrix/client/v3/rooms/{room}/send/m.room.message/{id}", func(w http.ResponseWriter, r *http.Request) {
		if r.PathValue("room") == "!a/b:example.org" && r.Header.Get("Authorization") == "Bearer syt_x" {
			transactions = append(transactions, r.PathValue("id"))
			_, _ = io.WriteString(w, `{"event_id":"$1"}`)
		}
	})
	address, _ := serve(t, false, routes.ServeHTTP)
	for _, login := range []string{":syt_x", "anna:password"} {
		if failure := sendTo(t, "matrix://"+login+"@"+address+"/?rooms=ops:example.org"); failure != "" {
			t.Errorf("%s: %s", login, failure)
		}
	}
	if len(transactions) != 2 || transactions[0] != transactions[1] {
		t.Errorf("transactions %q", transactions)
	}
}

// TestCheck: a wrong URL is refused with the right form, and without the URL.
func TestCheck(t *testing.T) {
	for url, want := range map[string]string{
		"my-secret":                                                   "must begin with the kind of service: gotify://, matrix://, ntfy://",
		"https://example.org/secret":                                  "generic+https:// for any other webhook",
		"\ufeffntfy://example.org/secret":                             "an invisible character",
		" ntfy://example.org/secret":                                  "a space",
		"ntfy://example.org/secret\n":                                 "a space",
		"ntfy://:secret…@example.org/x":                               "write your own value",
		"ntfy://example.org":                                          "Its form is ntfy://",
		"ntfy://example.org:99999/secret":                             "its port must be",
		"ntfy://:sec%ret@example.org/":                                "special characters",
		"ntfy://example.org/secret?prio=9":                            "unknown option",
		"gotify://secret.example.org/":                                "Its form is gotify://",
		"telegram://secret@telegram?chats=1":                          "Its form is telegram://",
		"telegram://123:secret@telegram":                              `"chats" is missing`,
		"matrix://:secret@example.org/?rooms=":                        `"rooms" is missing`,
		"matrix://example.org/?rooms=!secret:example.org":             "it has no token",
		"matrix://:secret@example.org/?rooms=a,b":                     "write a [[notify]] for each recipient",
		"matrix://:secret@example.org/?rooms=a&room=b":                "write a [[notify]] for each recipient",
		"slack://secret@webhook":                                      "Its form is slack://",
		"smtp://a:secret@example.org/?from=a@example.org":             `"to" is missing`,
		"smtp://a:secret@example.org/?to=a@example.org":               `"from" is missing`,
		"smtp://e.org/?from=a@secret.org&to=b@e.org%0d%0aBcc:c@e.org": "not allowed",
		"generic+ftp://example.org/secret":                            "Its form is generic",
	} {
		if got := check(url); !strings.Contains(got, want) || strings.Contains(got, "secret") {
			t.Errorf("%s: %q", url, got)
		}
	}
	for _, k := range kinds {
		example := strings.NewReplacer("/TOKEN", "/Asecret.Token_1", "NUMBER", "123").Replace(k.example)
		if problem := check(example); problem != "" {
			t.Errorf("the example is refused: %s: %s", example, problem)
		}
	}
}
