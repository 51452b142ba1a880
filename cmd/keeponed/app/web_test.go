package app

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/web"
)

// webNode is a daemon with its web page.
type webNode struct {
	t     *testing.T
	app   *App
	url   string
	token string
}

// newWebNode starts a cluster of one node. files are the configured certificate and key, or empty.
func newWebNode(t *testing.T, certificate, key string) *webNode {
	t.Helper()
	file := initiated(t)
	for dir := file.RunDir; len(dir) > len(os.TempDir())+1; dir = filepath.Dir(dir) { // as root, keepone-web runs as nobody
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	program := filepath.Join(filepath.Dir(file.RunDir), "keepone-web")
	build := exec.Command("go", "build", "-o", program, "../../../cmd/keepone-web")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if text, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build keepone-web: %v %s", err, text)
	}
	free, err := net.Listen("tcp", net.JoinHostPort(file.Links[0].String(), "0"))
	if err != nil {
		t.Fatal(err)
	}
	file.Web = config.Web{Listen: free.Addr().String(), Certificate: certificate, Key: key}
	if err := free.Close(); err != nil {
		t.Fatal(err)
	}
	a, err := New(Options{File: file, Binary: "/bin/false", Log: slog.New(slog.DiscardHandler), Stderr: io.Discard, Programs: filepath.Dir(program)})
	if err != nil {
		t.Fatal(err)
	}
	if err := a.Start(context.Background()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(a.Stop)
	ask, err := json.Marshal(web.AddToken{Name: "ann", Role: web.RoleView, For: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	made, err := a.requests.Serve(t.Context(), requests.Caller{Name: "root", Access: rpc.AccessChange}, web.MethodAddToken, ask, nil)
	if err != nil {
		t.Fatal(err)
	}
	return &webNode{t, a, "https://" + file.Web.Listen + "/", made.(web.TokenMade).Token}
}

// get returns the page, and the certificate that the browser got.
func (n *webNode) get(trusted []byte) (string, *x509.Certificate, error) {
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(trusted)
	c := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool}, DisableKeepAlives: true}}
	r, err := http.NewRequestWithContext(n.t.Context(), http.MethodGet, n.url, nil)
	if err != nil {
		return "", nil, err
	}
	r.AddCookie(&http.Cookie{Name: "__Host-keepone", Value: n.token})
	answer, err := c.Do(r)
	if err != nil {
		return "", nil, err
	}
	defer func() { _ = answer.Body.Close() }()
	text, err := io.ReadAll(answer.Body)
	return string(text), answer.TLS.PeerCertificates[0], err
}

// await repeats get until ok.
func (n *webNode) await(what string, trusted []byte, ok func(text string, leaf *x509.Certificate) bool) {
	n.t.Helper()
	for until := time.Now().Add(20 * time.Second); ; time.Sleep(50 * time.Millisecond) {
		text, leaf, err := n.get(trusted)
		if err == nil && ok(text, leaf) {
			return
		}
		if time.Now().After(until) {
			n.t.Fatalf("not within 20 s: %s: %v %s (%s)", what, err, text, n.problem())
		}
	}
}

// webProcess returns the child process of this one that serves the page.
func webProcess(t *testing.T) int {
	t.Helper()
	text, err := exec.Command("pgrep", "-P", strconv.Itoa(os.Getpid()), "-f", "keepone-web").Output()
	pid, parseErr := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil || parseErr != nil {
		t.Fatalf("no single keepone-web: %q %v", text, err)
	}
	return pid
}

// TestWebPage: keeponed serves the page by a process without rights, restarts it, and ends it.
func TestWebPage(t *testing.T) {
	n := newWebNode(t, "", "")
	ca, err := n.app.id.WebCA()
	if err != nil {
		t.Fatal(err)
	}
	shows := func(text string, _ *x509.Certificate) bool { return strings.Contains(text, "fuzz") }
	n.await("the page", ca, shows)
	if problem := n.problem(); problem != "" {
		t.Errorf("doctor shows %q", problem)
	}
	pid := webProcess(t)
	status, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status")
	if err != nil {
		t.Fatal(err)
	}
	if os.Geteuid() == 0 && !bytes.Contains(status, []byte("Uid:\t65534\t65534\t65534\t65534")) {
		t.Errorf("it does not run as nobody:\n%s", status)
	}
	threads, err := filepath.Glob("/proc/" + strconv.Itoa(pid) + "/task/*/stat")
	if err != nil || len(threads) == 0 {
		t.Fatalf("threads: %v %v", threads, err)
	}
	for _, path := range threads {
		stat, err := os.ReadFile(path)
		if err != nil {
			continue // it has ended
		}
		const niceness = 18 - 2 // field of stat after the name
		if fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:])); fields[niceness] != "15" {
			t.Errorf("a thread has the niceness %s", fields[niceness])
		}
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	n.await("the page after a crash", ca, shows)
	pid = webProcess(t)
	n.app.Stop()
	if err := syscall.Kill(pid, 0); err == nil {
		t.Error("keepone-web runs without keeponed")
	}
}

// TestWebPageCertificate: without its configured certificate the page is still served, and doctor names
// the file.
func TestWebPageCertificate(t *testing.T) {
	dir := t.TempDir()
	n := newWebNode(t, filepath.Join(dir, "page.crt"), filepath.Join(dir, "page.key"))
	ca, err := n.app.id.WebCA()
	if err != nil {
		t.Fatal(err)
	}
	n.await("the page", ca, func(text string, _ *x509.Certificate) bool { return strings.Contains(text, "fuzz") })
	if problem := n.problem(); !strings.Contains(problem, "page.crt: no such file") {
		t.Errorf("doctor shows %q", problem)
	}
}

// problem returns what doctor shows about the web page.
func (n *webNode) problem() string {
	for _, lines := range n.app.checks.checker.More {
		for _, check := range lines(context.Background()) {
			if check.What == "web page" && !check.OK {
				return check.Text
			}
		}
	}
	return ""
}
