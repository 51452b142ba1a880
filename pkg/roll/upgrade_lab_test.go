//go:build lab

package roll

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/plan"
)

// debian is a scratch system for the real apt, dpkg and ucf. Its commands run in namespaces without a network, in which
// directories of the test hide the configuration and the databases of this machine.
type debian struct {
	t      *testing.T
	root   string
	runner Runner
	runs   int
}

var scratchDirs = []string{"etc/apt", "etc/dpkg/dpkg.cfg.d", "var/lib", "var/cache", "var/log", "boot", "run", "opt"}

func newDebian(t *testing.T) *debian {
	if out, err := exec.CommandContext(t.Context(), "unshare", "--map-root-user", "--mount", "--net", "apt-get", "--version").CombinedOutput(); err != nil {
		t.Skipf("it needs apt and namespaces: %v: %s", err, out)
	}
	d := &debian{t: t, root: t.TempDir(), runner: testRunner(t)}
	for _, dir := range append(slices.Clone(scratchDirs), "etc/apt/apt.conf.d", "etc/apt/preferences.d", "var/lib/apt/lists/partial",
		"var/cache/apt/archives/partial", "var/cache/debconf", "var/log/apt", "var/lib/dpkg/updates", "var/lib/dpkg/info", "var/lib/ucf") {
		if err := os.MkdirAll(filepath.Join(d.root, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	d.write("var/lib/dpkg/status", "")
	d.write("etc/apt/sources.list", "deb [trusted=yes] copy:/opt/repo ./\n")
	d.write("etc/apt/apt.conf.d/sandbox", `APT::Sandbox::User "root";`+"\n")
	d.write("opt/repo/Packages", "")
	return d
}

func (d *debian) write(path, text string) {
	d.t.Helper()
	path = filepath.Join(d.root, path)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o755)); err != nil {
		d.t.Fatal(err)
	}
}

func (d *debian) read(path string) string {
	text, _ := os.ReadFile(filepath.Join(d.root, path))
	return string(text)
}

func (d *debian) want(path, text string) {
	d.t.Helper()
	if got := d.read(path); got != text {
		d.t.Errorf("%s contains %q, want %q", path, got, text)
	}
}

// publish adds a package to the repository, and returns its path in the scratch system.
func (d *debian) publish(name, version, depends string, files map[string]string) string {
	d.t.Helper()
	tree := "build/" + name + version
	control := fmt.Sprintf("Package: %s\nVersion: %s\nArchitecture: all\nMaintainer: a <a@example.org>\nDescription: a test\n", name, version)
	if depends != "" {
		control += "Depends: " + depends + "\n"
	}
	d.write(tree+"/DEBIAN/control", control)
	for path, text := range files {
		d.write(tree+"/"+path, text)
	}
	deb := name + version + ".deb"
	const build = `dpkg-deb -Znone --root-owner-group --build "$1" "opt/repo/$2" >/dev/null && cd opt/repo &&
		printf '%sFilename: ./%s\nSize: %s\nSHA256: %.64s\n\n' "$3" "$2" "$(stat -c %s "$2")" "$(sha256sum "$2")" >>Packages`
	cmd := exec.CommandContext(d.t.Context(), "sh", "-c", build, "sh", tree, deb, control)
	cmd.Dir = d.root
	if out, err := cmd.CombinedOutput(); err != nil {
		d.t.Fatalf("%v: %s", err, out)
	}
	return "/opt/repo/" + deb
}

// inside returns a command that runs in the scratch system, or not at all.
func (d *debian) inside(command ...string) []string {
	script := `for dir in ` + strings.Join(scratchDirs, " ") + `; do mount --bind "$0/$dir" "/$dir" || exit; done; unset APT_CONFIG; exec "$@"`
	return append([]string{"unshare", "--map-root-user", "--mount", "--net", "sh", "-c", script, d.root}, command...)
}

func (d *debian) log() string {
	text, _ := os.ReadFile(d.runner.log)
	return string(text)
}

// roll runs a command as a roll does.
func (d *debian) roll(command ...string) plan.Result {
	d.t.Helper()
	d.runs++
	return runToEnd(d.t, d.runner, fmt.Sprint(d.runs), 2*time.Minute, d.inside(command...)...)
}

func (d *debian) mustRoll(command ...string) {
	d.t.Helper()
	if result := d.roll(command...); result.Failure != "" {
		d.t.Fatalf("the roll halts: %s\n%s", result.Failure, d.log())
	}
}

// upgrade is the command of --upgrade as an older version of keepone runs it: without the environment of this one.
var upgrade = append([]string{"env", "-u", "DPKG_FORCE", "-u", "NEEDRESTART_MODE"}, plan.UpgradeCommand()...)

const ownSetting = "user = \"oneadmin\"\n"

// hypervisor has three configuration files of dpkg. Every KVM host of OpenNebula has changed such files of libvirt.
func hypervisor(version string) map[string]string {
	return map[string]string{
		"DEBIAN/conffiles": "/opt/changed.conf\n/opt/deleted.conf\n/opt/stock.conf\n",
		"opt/changed.conf": version, "opt/deleted.conf": version, "opt/stock.conf": version,
	}
}

func (d *debian) changeSettings() {
	d.write("opt/changed.conf", ownSetting)
	if err := os.Remove(filepath.Join(d.root, "opt/deleted.conf")); err != nil {
		d.t.Fatal(err)
	}
}

func (d *debian) wantSettingsKept(version string) {
	d.t.Helper()
	d.want("opt/changed.conf", ownSetting)
	d.want("opt/deleted.conf", "")
	d.want("opt/stock.conf", version)
}

func TestCommandKeepsChangedSettings(t *testing.T) {
	d := newDebian(t)
	d.mustRoll("dpkg", "--install", d.publish("hypervisor", "1", "", hypervisor("1")))
	d.changeSettings()
	d.mustRoll("dpkg", "--install", d.publish("hypervisor", "2", "", hypervisor("2")))
	d.wantSettingsKept("2")
	d.mustRoll("dpkg", "--force-confnew", "--install", d.publish("hypervisor", "3", "", hypervisor("3")))
	d.want("opt/changed.conf", "3")
}

func TestUpgradeKeepsSettingsAndAsksForAReboot(t *testing.T) {
	d := newDebian(t)
	withUCF := func(version string) map[string]string {
		files := hypervisor(version)
		files["opt/template"] = version
		files["DEBIAN/postinst"] = "#!/bin/sh\nset -e\necho $NEEDRESTART_MODE >/opt/needrestart\nucf /opt/template /opt/ucf.conf\n"
		return files
	}
	questions, err := os.ReadFile("/var/lib/dpkg/info/ucf.templates")
	if err != nil {
		t.Skipf("it needs ucf: %v", err)
	}
	d.mustRoll("dpkg", "--install", d.publish("ucf", "1", "", map[string]string{"DEBIAN/templates": string(questions)}))
	d.mustRoll("dpkg", "--install", d.publish("hypervisor", "1", "", withUCF("1")), d.publish("linux", "1", "", nil))
	d.changeSettings()
	d.write("opt/ucf.conf", ownSetting)
	d.mustRoll("dpkg", "--install", d.publish("hypervisor", "2", "", withUCF("2")))
	d.publish("hypervisor", "3", "", withUCF("3"))
	d.mustRoll(upgrade...)
	d.wantSettingsKept("3")
	d.want("opt/ucf.conf", ownSetting)
	d.want("opt/needrestart", "l\n")
	mark := filepath.Join(d.root, "run/reboot-required")
	if _, err := os.Stat(mark); err == nil {
		t.Error("it asks for a reboot without a new kernel")
	}

	// A new kernel is a new package, on which a later version of another one depends.
	d.publish("linux-2", "1", "", map[string]string{"boot/vmlinuz-2": "kernel"})
	d.publish("linux", "2", "linux-2", nil)
	d.mustRoll(upgrade...)
	if _, err := os.Stat(mark); err != nil {
		t.Errorf("it does not ask for a reboot: %v\n%s", err, d.log())
	}
}

func TestUpgradeWaitsForLocksAndFinishesAnInterruptedRun(t *testing.T) {
	d := newDebian(t)
	d.publish("library", "1", "", nil)
	configures := map[string]string{"DEBIAN/postinst": "#!/bin/sh\nprintf done >/opt/configured\n"}
	d.mustRoll("dpkg", "--unpack", d.publish("tool", "1", "library", configures))
	d.write("var/lib/dpkg/updates/0000", "") // apt refuses to work until dpkg has read this journal

	var locks []*os.File
	for _, path := range []string{"var/lib/apt/lists/lock", "var/lib/dpkg/lock-frontend"} {
		d.write(path, "")
		file, err := os.OpenFile(filepath.Join(d.root, path), os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		if err := unix.FcntlFlock(file.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}); err != nil {
			t.Fatal(err)
		}
		locks = append(locks, file)
	}
	var result *plan.Result
	for ; result == nil; time.Sleep(20 * time.Millisecond) { // the command's timeout bounds this
		result = d.runner.Run(t.Context(), "upgrade", d.inside(upgrade...), 2*time.Minute)
		for i, holder := range []string{"E: Could not get lock /var/lib/apt/lists/lock", "dpkg: error: dpkg frontend"} {
			if _, after, met := strings.Cut(d.log(), holder); met && strings.Contains(after, "Waiting for another") {
				_ = locks[i].Close() // it may be closed already
			}
		}
	}
	if result.Failure != "" {
		t.Errorf("%s\n%s", result.Failure, d.log())
	}
	d.want("opt/configured", "done")
}

func TestUpgradeFails(t *testing.T) {
	d := newDebian(t)
	d.mustRoll("dpkg", "--install", d.publish("tool", "1", "", nil))
	d.publish("tool", "2", "", map[string]string{"DEBIAN/postinst": "#!/bin/sh\nexit 1\n"})
	sources := d.read("etc/apt/sources.list")
	d.write("etc/apt/sources.list", "deb [trusted=yes] http://127.0.0.1:9/ ./\n")
	d.write("etc/apt/apt.conf.d/retries", `Acquire::Retries "0"; Acquire::http::Proxy "DIRECT";`+"\n")
	if result := d.roll(upgrade...); !strings.Contains(result.Failure, "index files failed to download") {
		t.Errorf("with a mirror that is down: %+v\n%s", result, d.log())
	}
	d.write("etc/apt/sources.list", sources)
	if result := d.roll(upgrade...); !strings.Contains(result.Failure, "dpkg returned an error code") {
		t.Errorf("with a broken package: %+v\n%s", result, d.log())
	}
}
