//go:build cgo

package lxc

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	golxc "github.com/lxc/go-lxc"
)

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func skipWithoutAppArmor(t *testing.T) {
	t.Helper()
	accepts, err := AcceptsAppArmor()
	if err != nil {
		t.Fatal(err)
	}
	if !accepts {
		t.Skip("this LXC was built without AppArmor")
	}
}

func TestPreparedProfile(t *testing.T) {
	skipWithoutAppArmor(t)
	for _, c := range []struct {
		profile, prepared string
		wantHook          bool
	}{
		{"generated", "/source", true},
		{"generated", "", false},
		{"unconfined", "/source", false},
		{"lxc-container-default", "/source", false},
	} {
		o := Options{Dir: filepath.Join(t.TempDir(), "one"), Profile: c.prepared}
		writeFile(t, filepath.Join(o.Dir, "config"), "lxc.apparmor.profile = "+c.profile+"\n")
		writeFile(t, sourcePath(o.Dir), "") // as after a power cut
		container, err := golxc.NewContainer("one", filepath.Dir(o.Dir))
		if err != nil {
			t.Fatal(err)
		}
		hooks := preparedProfile(container, o)
		_ = container.Release()
		if (len(hooks) > 0) != c.wantHook {
			t.Errorf("%+v: hooks %q", c, hooks)
		}
		if _, err := os.Stat(sourcePath(o.Dir)); err == nil && c.profile == generated {
			t.Errorf("%+v: the source of an earlier start is left", c)
		}
	}
}

func TestCopyHook(t *testing.T) {
	from, to := filepath.Join(t.TempDir(), "it's <$HOME>"), sourcePath(filepath.Join(t.TempDir(), "a b", "one"))
	run := func() {
		t.Helper()
		// LXC appends three words, and passes the line to a shell.
		if out, err := exec.Command("sh", "-c", "exec "+copyHook(from, to)+" one lxc pre-start").CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	run() // a missing source does not prevent the start
	old := time.Unix(1e9, 0)
	writeFile(t, from, "profile")
	if err := os.Chtimes(from, old, old); err != nil {
		t.Fatal(err)
	}
	run()
	if info, err := os.Stat(to); err != nil || !info.ModTime().Equal(old) {
		t.Errorf("the copy: %v, %v", info, err)
	}
}

func TestEmptyProfileHook(t *testing.T) {
	parent := filepath.Join(t.TempDir(), "it's 100% $HOME")
	dir := filepath.Join(parent, "one")
	run := func(target string) {
		t.Helper()
		t.Setenv("LXC_TARGET", target)
		if out, err := exec.Command("sh", "-c", "exec "+emptyProfileHook(dir)+" one lxc stop mnt:/proc/1/fd/9").CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	if err := os.MkdirAll(filepath.Dir(sourcePath(dir)), 0o755); err != nil {
		t.Fatal(err)
	}
	run("reboot") // LXC writes no source if the kernel has AppArmor disabled
	if _, err := os.Stat(sourcePath(dir)); err == nil {
		t.Error("the hook has created a source, which LXC would not delete")
	}
	full := strings.Repeat("  deny /proc/sys/** w,\n", 100)
	writeFile(t, sourcePath(dir), full)
	run("stop")
	if got, err := os.ReadFile(sourcePath(dir)); err != nil || string(got) != full {
		t.Errorf("a stop has changed the source to %q, %v", got, err)
	}
	run("reboot")
	want := `profile "lxc-one_<` + parent + `>" {}` + "\n"
	if got, err := os.ReadFile(sourcePath(dir)); err != nil || string(got) != want {
		t.Errorf("the source is %q, %v; expected %q", got, err, want)
	}
}

func TestConfigureAddsStopHook(t *testing.T) {
	skipWithoutAppArmor(t)
	for profile, wantHook := range map[string]bool{"generated": true, "unconfined": false} {
		o := Options{Dir: filepath.Join(t.TempDir(), "one"), RunDir: t.TempDir()}
		writeFile(t, filepath.Join(o.Dir, "config"), "lxc.apparmor.profile = "+profile+"\n")
		c, err := load(o)
		if err != nil {
			t.Fatal(err)
		}
		_, err = configure(c, o)
		hooks := c.ConfigItem("lxc.hook.stop")
		_ = c.Release()
		if err != nil {
			t.Fatal(err)
		}
		if slices.Contains(hooks, emptyProfileHook(o.Dir)) != wantHook {
			t.Errorf("with the profile %s, the stop hooks are %q", profile, hooks)
		}
	}
}

func TestFitConfig(t *testing.T) {
	skipWithoutAppArmor(t)
	const rest = "# lxc.apparmor.profile\nlxc.uts.name = one\n"
	const config = "lxc.apparmor.profile = generated\n  lxc.apparmor.allow_nesting=1\r\n" + rest
	dir := t.TempDir()
	path := filepath.Join(dir, "config")
	if err := removeAppArmorKeys(path); err != nil {
		t.Errorf("an adoption that has not written its config yet: %v", err)
	}
	writeFile(t, path, config)
	err := FitConfig(dir)
	if got, _ := os.ReadFile(path); err != nil || string(got) != config || appArmorAdvice(dir) != "" {
		t.Errorf("for an LXC with AppArmor: %q, %v, %q", got, err, appArmorAdvice(dir))
	}
	err = removeAppArmorKeys(path)
	if got, _ := os.ReadFile(path); err != nil || string(got) != rest {
		t.Errorf("for an LXC without AppArmor: %q, %v", got, err)
	}
}

func TestProfileSource(t *testing.T) {
	const written = "profile \"lxc-p_</tmp/x>\" {\n  change_profile -> \":lxc-p_<-tmp-x>:*\",\n" + invalidRule + "\n}\n"
	const want = "profile \"lxc-one_</srv/v>\" {\n  change_profile -> \":lxc-one_<-srv-v>:*\",\n}\n"
	text, found := withoutInvalidRule(written)
	if got := string(ProfileSource{dir: "/tmp/x/p", text: text}.For("/srv/v/one")); !found || got != want {
		t.Errorf("got %q, %t", got, found)
	}
	if _, found := withoutInvalidRule(strings.TrimSuffix(written, "}\n")); found {
		t.Error("an incomplete profile is accepted")
	}
}

func TestLXCWithoutAppArmor(t *testing.T) {
	if accepts, err := AcceptsAppArmor(); accepts || err != nil {
		t.Skipf("needs an LXC that was built with -Dapparmor=false (%v)", err)
	}
	o := Options{Dir: filepath.Join(t.TempDir(), "one"), RunDir: t.TempDir()}
	writeFile(t, filepath.Join(o.Dir, "config"), "lxc.uts.name = one\nlxc.apparmor.profile = generated\n")
	if _, err := load(o); err == nil || !strings.Contains(err.Error(), "remove the lines that begin with lxc.apparmor.") {
		t.Errorf("with the keys: %v", err)
	}
	if err := FitConfig(o.Dir); err != nil {
		t.Fatal(err)
	}
	c, err := load(o)
	if err != nil {
		t.Fatalf("without the keys: %v", err)
	}
	defer func() { _ = c.Release() }()
	if generatesProfile(c) {
		t.Error("it expects a generated profile")
	}
}
