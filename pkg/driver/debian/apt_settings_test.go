package debian

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestNeededFiles(t *testing.T) {
	root := t.TempDir()
	named := []string{"/etc/apt/keyrings/a.gpg", "/etc/apt/keyrings/b.asc", "/etc/apt/mirrors/debian.list", "/etc/pki/ca.pem", "/opt/c.gpg"}
	own := []string{"/etc/apt/auth.conf.d/mirror.conf", "/etc/apt/trusted.gpg.d/mirror.asc"}
	for _, path := range slices.Concat(named, own, []string{archiveKeyring, "/etc/apt/trusted.gpg.d/debian-archive-bookworm-stable.asc"}) {
		if err := os.MkdirAll(filepath.Dir(root+path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(root+path, nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	const text = "URIs: mirror+file:///etc/apt/mirrors/debian.list\nSigned-By: /opt/c.gpg\nSigned-By: " + archiveKeyring + "\n" +
		"deb [signed-by=/etc/apt/keyrings/a.gpg,/etc/apt/keyrings/b.asc] http://mirror/debian bookworm main\nAcquire::https::CaInfo \"/etc/pki/ca.pem\";\n"
	if got := neededFiles(root, text, false); !slices.Equal(got, named) {
		t.Errorf("got %q", got)
	}
	if got := neededFiles(root, "", true); !slices.Equal(got, own) {
		t.Errorf("with the node's sources: got %q", got)
	}
}

func TestWorksInContainer(t *testing.T) {
	for setting, want := range map[string]bool{
		`Acquire::http::Proxy "http://user:secret@proxy.example:3128";`: true,
		`Acquire::http::Proxy::mirror "DIRECT";`:                        true,
		`Acquire::http::Proxy "http://127.0.0.1:3142";`:                 false,
		`Acquire::https::Proxy "http://localhost:3142/";`:               false,
		`Acquire::http::Proxy-Auto-Detect "/usr/bin/auto-apt-proxy";`:   false,
	} {
		if got := worksInContainer(setting + "\n"); got != want {
			t.Errorf("%s: got %t", setting, got)
		}
	}
}
