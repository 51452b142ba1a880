//go:build lab

package apparmor

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/driver/lxc/lxcspec"
)

// machine is a Node with the real parser, for a kernel whose features are in a file.
type machine struct {
	Node
	t                *testing.T
	root             string
	features, global string
}

func newMachine(t *testing.T) machine {
	t.Helper()
	program, err := exec.LookPath(parser)
	if err != nil {
		t.Skip("needs apparmor_parser: apt install apparmor")
	}
	root := t.TempDir()
	at := func(name string) string { return filepath.Join(root, name) }
	m := machine{
		Node: Node{Store: at("store"), LXCCache: at("cache"), Parameter: at("enabled"), Policy: root},
		t:    t, root: root, features: at("features"), global: at("tunables/global"),
	}
	m.write(m.Parameter, "Y\n")
	m.write(m.features, "file {mask {read write\n}\n}\n")
	m.write(m.global, "@{DATA}=/srv\n")
	m.date(m.global, -48*time.Hour)
	m.write(at("bin/"+parser), "#!/bin/sh\nexec "+shell.Join(program, "--config-file", "/dev/null", "-I", root, "--kernel-features", m.features)+` "$@"`)
	t.Setenv("PATH", at("bin")+":"+os.Getenv("PATH"))
	m.must(os.Mkdir(m.LXCCache, 0o755))
	return m
}

func (m machine) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m machine) write(path, text string) {
	m.t.Helper()
	m.must(errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o700)))
}

func (m machine) date(path string, fromNow time.Duration) {
	m.t.Helper()
	m.must(os.Chtimes(path, time.Time{}, time.Now().Add(fromNow)))
}

func profile(rule string) string {
	return "#include <tunables/global>\nprofile \"" + lxcspec.ProfileName(volume) + "\" {\n" + rule + "\n}\n"
}

func (m machine) prepare(text string, wantCompiled bool) {
	m.t.Helper()
	compiled, err := m.Prepare(m.t.Context(), volume, []byte(text))
	if err != nil || compiled != wantCompiled {
		m.t.Fatalf("Prepare compiled: %t, %v; expected %t", compiled, err, wantCompiled)
	}
}

// start does what keepone and LXC do for a container whose generated profile is text.
func (m machine) start(text string, wantCompiled bool) {
	m.t.Helper()
	onVolume := filepath.Join(m.t.TempDir(), lxcspec.ProfileFile(volume))
	if source, _ := m.Install(volume); source != "" {
		_, err := program.Run(m.t.Context(), "cp", "-p", source, onVolume)
		m.must(err)
	}
	if old, _ := os.ReadFile(onVolume); string(old) != text {
		time.Sleep(10 * time.Millisecond) // the times of files advance in ticks
		m.write(onVolume, text)
	}
	out, err := program.Run(m.t.Context(), parser, "--show-cache", "-QWL", m.LXCCache, onVolume)
	m.must(err)
	if compiled := !strings.Contains(string(out), "Cache hit"); compiled != wantCompiled {
		m.t.Fatalf("the start compiled: %t, expected %t\n%s", compiled, wantCompiled, out)
	}
}

func TestPreparedStartCompilesNothing(t *testing.T) {
	m, text := newMachine(t), profile("/srv r,")
	m.start(text, true)
	m.start(text, true) // LXC's own cache does not help
	m.prepare(text, true)
	m.prepare(text, false)
	m.start(text, false)
	m.must(os.RemoveAll(m.LXCCache))
	m.start(text, false)
}

func TestChangesAreCompiledAgain(t *testing.T) {
	before := profile("/srv r,")
	for name, change := range map[string]func(machine) (text string){
		"LXC":    func(machine) string { return profile("/srv w,") },
		"kernel": func(m machine) string { m.write(m.features, "file {mask {read write exec\n}\n}\n"); return before },
		// dpkg keeps the times from the package, which are older than the preparation.
		"AppArmor":      func(m machine) string { m.date(m.global, -time.Hour); return before },
		"damaged store": func(m machine) string { m.write(m.storedPath(volume), "{"); return before },
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t)
			m.prepare(before, true)
			after := change(m)
			m.start(after, true)
			m.prepare(after, true)
			m.prepare(after, false)
			m.start(after, false)
		})
	}
}

// The profile of a start with other rules must not be loaded for the prepared source, which is older.
func TestOtherProfileInCacheIsNotUsed(t *testing.T) {
	m, text := newMachine(t), profile("/srv r,")
	m.prepare(text, true)
	m.write(m.features, "file {mask {read write exec\n}\n}\n")
	m.start(profile("/** rw,"), true)
	m.start(text, true)
}

// With a clock that is behind, a source that LXC replaces would not look newer than the prepared profile.
func TestFutureProfileIsNotInstalled(t *testing.T) {
	m := newMachine(t)
	m.date(m.global, time.Hour)
	if _, err := m.Prepare(t.Context(), volume, []byte(profile("/** rw,"))); err == nil {
		t.Error("Prepare reports no problem")
	}
	m.start(profile("/srv r,"), true)
}

func TestPrepareReportsTheParser(t *testing.T) {
	m := newMachine(t)
	if _, err := m.Prepare(t.Context(), volume, []byte(profile("nonsense,"))); err == nil || !strings.Contains(err.Error(), "syntax error") {
		t.Errorf("got %v", err)
	}
}

func TestKeepOnly(t *testing.T) {
	m, text := newMachine(t), profile("/srv r,")
	m.prepare(text, true)
	m.must(m.KeepOnly([]string{volume}))
	m.start(text, false)
	m.must(m.KeepOnly([]string{volume + "2"}))
	if _, err := m.load(volume); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the profile is still stored: %v", err)
	}
}
