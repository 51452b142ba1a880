//go:build lab

package debian

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

// TestMake installs a real container, and packages with dependencies of their own in it.
func TestMake(t *testing.T) {
	if testing.Short() {
		t.Skip("it takes a minute: left out by -short")
	}
	text, err := os.ReadFile("/etc/os-release")
	if err != nil {
		t.Fatal(err)
	}
	release := DefaultRelease(string(text))
	dir := t.TempDir()
	if err := Make(t.Context(), dir, Container{Release: release, HostName: "one", ResolvConf: "nameserver 10.0.0.254\n"}); err != nil {
		t.Fatal(err)
	}
	root := filepath.Join(dir, "rootfs")
	for path, want := range map[string]string{
		"etc/resolv.conf": "nameserver 10.0.0.254\n", "etc/hostname": "one\n",
	} {
		if got, err := os.ReadFile(filepath.Join(root, path)); err != nil || string(got) != want {
			t.Errorf("%s: %q, %v", path, got, err)
		}
	}
	for _, argv := range [][]string{
		{"systemctl", "--root=" + root, "is-enabled", "ssh.service"},
		{"chroot", root, "apt-get", "check"},
		{"test", "-r", filepath.Join(root, archiveKeyring)},
	} {
		if out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput(); err != nil {
			t.Errorf("%v: %v: %s", argv, err, out)
		}
	}
	if left, err := filepath.Glob(filepath.Join(root, "etc/*/*.d/99mmdebstrap")); err != nil || len(left) > 0 {
		t.Errorf("options of the installation are left: %v, %v", left, err)
	}
	out, _ := exec.Command("systemctl", "--root="+root, "is-enabled", "systemd-networkd.service").CombinedOutput()
	if !strings.Contains(string(out), "masked") {
		t.Errorf("systemd-networkd is %s", out)
	}
	if err := Make(t.Context(), dir, Container{Release: release}); err == nil {
		t.Error("a container was replaced")
	}
}

// TestMakeUsesTheProxy gives the node's apt a proxy that refuses every request.
func TestMakeUsesTheProxy(t *testing.T) {
	var requests atomic.Int32
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		http.Error(w, "", http.StatusForbidden)
	}))
	defer proxy.Close()
	dir := t.TempDir()
	config := fmt.Sprintf("Dir::Etc::Parts %q;\nDir::Etc::Main %q;\nAcquire::http::Proxy %q;\nAcquire::https::Proxy %[3]q;\n", dir, dir+"/none", proxy.URL)
	if err := os.WriteFile(filepath.Join(dir, "apt.cfg"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("APT_CONFIG", filepath.Join(dir, "apt.cfg"))
	err := Make(t.Context(), t.TempDir(), Container{Release: fallback, HostName: "one"})
	if requests.Load() == 0 || err == nil || !strings.Contains(err.Error(), "Forbidden") {
		t.Errorf("the proxy got %d requests, and the error is %v", requests.Load(), err)
	}
}
