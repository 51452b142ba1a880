package debian

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const (
	debian12 = "ID=debian\nVERSION_CODENAME=bookworm\n"
	debian13 = "ID=debian\nVERSION_CODENAME=trixie\n"
	ubuntu   = "ID=ubuntu\nID_LIKE=debian\nVERSION_CODENAME=noble\n"
)

func TestDefaultRelease(t *testing.T) {
	for text, want := range map[string]string{
		debian12: "bookworm", debian13: "trixie", ubuntu: "bookworm", "ID=debian\nVERSION_CODENAME=forky\n": "bookworm", "": "bookworm",
	} {
		if got := DefaultRelease(text); got != want {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}

func TestAptSources(t *testing.T) {
	const (
		mirror  = "deb http://mirror.example.org/debian bookworm main\n"
		foreign = "deb http://archive.example.org/ubuntu noble main\ndeb http://ceph.example.org/debian bookworm main\n"
		own     = "/etc/apt/sources.list"
		signed  = "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/"
		public  = signed + "debian bookworm main;" + signed + "debian bookworm-updates main;" + signed + "debian-security bookworm-security main"
	)
	for name, c := range map[string]struct {
		system, sources, release string
		noKeys                   bool
		want                     string
	}{
		"its own release":     {system: debian12, sources: mirror, release: "bookworm", want: own},
		"only a comment":      {system: debian12, sources: "# " + mirror, release: "bookworm", want: public},
		"a leftover line":     {system: debian13, sources: mirror, release: "bookworm", want: public},
		"Ubuntu":              {system: ubuntu, sources: foreign, release: "bookworm", want: public},
		"Ubuntu without keys": {system: ubuntu, sources: foreign, release: "bookworm", noKeys: true},
		"another release":     {system: debian12, sources: mirror, release: "sid"},
	} {
		root := t.TempDir()
		files := map[string]string{"etc/os-release": c.system, own: c.sources}
		if !c.noKeys {
			files[archiveKeyring] = ""
		}
		for path, text := range files {
			path = filepath.Join(root, path)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		got, err := aptSources(root, c.release)
		if (err != nil) != c.noKeys || strings.TrimPrefix(strings.Join(got, ";"), root) != c.want {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}
