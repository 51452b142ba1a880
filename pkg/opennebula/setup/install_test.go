package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

// Programs in place of keepone-host.
const (
	answers = "#!/bin/sh\n[ \"$*\" = list ]\n"
	refuses = "#!/bin/sh\necho not allowed\nexit 1\n"
)

// fake is a front-end: a directory for the container's files, and an oned with hooks and hosts.
type fake struct {
	t    *testing.T
	root string
	oned onedtest.Cloud
}

func newFake(t *testing.T) *fake {
	f := &fake{t: t, root: t.TempDir()}
	f.oned.Hooks = make([]string, 3) // deleted ones, so that a new hook does not get the ID 0
	f.write(hookScript, "the hook", 0o755)
	f.write(script, "exit 1", 0o750)
	return f
}

func (f *fake) write(path, text string, mode os.FileMode) {
	f.t.Helper()
	path = filepath.Join(f.root, path)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), mode), os.Chmod(path, mode)); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fake) read(path string) string {
	text, err := os.ReadFile(filepath.Join(f.root, path))
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// files returns all regular files of the container.
func (f *fake) files() (all []string) {
	err := filepath.WalkDir(f.root, func(path string, entry os.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			all = append(all, strings.TrimPrefix(path, f.root))
		}
		return err
	})
	if err != nil {
		f.t.Fatal(err)
	}
	return all
}

// exec runs a command on this machine. Paths of the container are below root.
func (f *fake) exec(ctx context.Context, _ oned.User, argv []string, in io.Reader) (int, string, error) {
	argv = append([]string{}, argv...)
	for i := range argv {
		for _, top := range []string{"/usr/local/", "/var/", "/dev/keepone/", "/etc/", "/run/", "/bin/systemctl"} {
			if strings.HasPrefix(argv[i], top) {
				argv[i] = filepath.Join(f.root, argv[i])
				break
			}
		}
	}
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Stdin = in
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		err = nil
	}
	return cmd.ProcessState.ExitCode(), ownFile.ReplaceAllString(string(out), "$1 0 0"), err
}

// ownFile matches the description of a file that belongs to the test's user, who stands for the container's root.
var ownFile = regexp.MustCompile(fmt.Sprintf(`(?m)^(\w+ [0-7]+) %d %d\b`, os.Geteuid(), os.Getegid()))

func (f *fake) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	call, err := onedtest.ReadCall(r.Body)
	if err != nil {
		f.t.Error(err)
		return
	}
	_, _ = io.WriteString(w, call.Response(f.oned.Respond(call)))
}

// hooks returns the templates of the hooks that exist.
func (f *fake) hooks() []string {
	return slices.DeleteFunc(slices.Clone(f.oned.Hooks), func(template string) bool { return template == "" })
}

func (f *fake) open() *FrontEnd {
	server := httptest.NewServer(f)
	f.t.Cleanup(server.Close)
	at := netip.MustParseAddrPort(server.Listener.Addr().String())
	return &FrontEnd{
		Service: "one", Program: []byte(answers), Files: oned.Files{Exec: f.exec},
		API: oned.New(oned.Options{Host: at.Addr(), Port: int(at.Port()), User: "oneadmin", Password: "x"}),
	}
}

func TestSetupAndRemove(t *testing.T) {
	f := newFake(t)
	front := f.open()
	did, err := front.Setup(t.Context(), nil)
	accesstest.Expect(t, did, err,
		"Installed the program /usr/local/lib/keepone/keepone-host.",
		"Installed the script /var/lib/one/remotes/hooks/ft/fence_host.sh. The previous one is saved as /var/lib/one/remotes/hooks/ft/fence_host.sh.before-keepone.",
		"Created the hook keepone_host_error (3). It runs host_error.rb when OpenNebula has lost a host.",
	)
	if info, err := os.Stat(filepath.Join(f.root, script)); err != nil || info.Mode() != 0o750 || f.read(script) != scriptText || f.read(program) != answers {
		t.Errorf("script %v, %v: %s", info.Mode(), err, f.read(script))
	}
	did, err = front.Setup(t.Context(), nil)
	accesstest.Expect(t, did, err) // nothing is left to do

	pause := 5
	did, err = front.Setup(t.Context(), &pause)
	accesstest.Expect(t, did, err, "Changed the hook keepone_host_error (3): it waits 5 minutes for a host to come back.")
	if !strings.Contains(f.hooks()[0], "$TEMPLATE -m -p 5") {
		t.Errorf("hook %s", f.hooks()[0])
	}
	did, err = front.Setup(t.Context(), nil)
	accesstest.Expect(t, did, err) // a pause that was chosen stays

	f.write(script, "exit 2", 0o755) // an upgrade of OpenNebula
	front.Program = []byte("newer")
	did, err = front.Setup(t.Context(), nil)
	accesstest.Expect(t, did, err, "Updated the program /usr/local/lib/keepone/keepone-host.",
		"Installed the script /var/lib/one/remotes/hooks/ft/fence_host.sh. The previous one is saved as /var/lib/one/remotes/hooks/ft/fence_host.sh.before-keepone-2.")

	did, err = front.Remove(t.Context())
	accesstest.Expect(t, did, err, "Removed the hook keepone_host_error (3).",
		"Restored the previous script /var/lib/one/remotes/hooks/ft/fence_host.sh. An older one is left: /var/lib/one/remotes/hooks/ft/fence_host.sh.before-keepone.",
		"Removed the program /usr/local/lib/keepone/keepone-host.")
	accesstest.Expect(t, f.files(), nil, script, backup, hookScript)
	if f.read(script) != "exit 2" || f.read(backup) != "exit 1" || len(f.hooks()) != 0 {
		t.Errorf("script %q, backup %q, hooks %v", f.read(script), f.read(backup), f.hooks())
	}
	did, err = front.Remove(t.Context())
	accesstest.Expect(t, did, err)
}

// TestOtherGroup: a user who may not see the hooks changes nothing. Otherwise half of the setup would be
// left.
func TestOtherGroup(t *testing.T) {
	f := newFake(t)
	front := f.open()
	if _, err := front.Setup(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	was := f.files()
	f.oned.Group = 1
	removed, err := front.Remove(t.Context())
	if len(removed) > 0 || !errors.Is(err, oned.ErrNotPermitted) {
		t.Errorf("Remove = %q, %v", removed, err)
	}
	if _, err := front.Check(t.Context(), Machines{}); !errors.Is(err, oned.ErrNotPermitted) {
		t.Errorf("Check = %v", err)
	}
	accesstest.Expect(t, f.files(), nil, was...)

	f = newFake(t)
	f.oned.Group = 1
	installed, err := f.open().Setup(t.Context(), nil)
	if len(installed) > 0 || !errors.Is(err, oned.ErrNotPermitted) {
		t.Errorf("Setup = %q, %v", installed, err)
	}
}

// TestOperatorsHook: a hook of the operator is neither changed nor removed, and gets none beside it.
func TestOperatorsHook(t *testing.T) {
	f := newFake(t)
	mine := onedtest.HookDefinition("mine") + strings.Replace(hookTemplate(1), "-m", "-r -u", 1)
	f.oned.Hooks = []string{1: mine}
	front := f.open()
	if _, err := front.Setup(t.Context(), new(int)); err != nil {
		t.Fatal(err)
	}
	checks, err := front.Check(t.Context(), Machines{})
	if err != nil {
		t.Fatal(err)
	}
	if hook := checks[2]; hook.What != "hook" || hook.OK || !strings.Contains(hook.Text, "mine (1)") || !strings.Contains(hook.Text, "onehook update 1") {
		t.Errorf("%+v", hook)
	}
	if _, err := front.Remove(t.Context()); err != nil {
		t.Fatal(err)
	}
	if len(f.hooks()) != 1 || f.hooks()[0] != mine {
		t.Errorf("hooks %v", f.hooks())
	}
}

func TestHookArguments(t *testing.T) {
	for arguments, fault := range map[string]string{
		"$TEMPLATE -m -p 5":                "",
		"$TEMPLATE --migrate --pause 0":    "",
		"$TEMPLATE --pause=3 -m":           "",
		"$TEMPLATE -mp5":                   "",
		"$TEMPLATE -p 5 -mf":               "",
		"$TEMPLATE -r":                     "its mode must be -m",
		"$TEMPLATE -m -d":                  "its mode must be -m",
		"$TEMPLATE -m -u":                  "-u disables fencing",
		"$TEMPLATE -um":                    "-u disables fencing",
		"$TEMPLATE --migrate --no-fencing": "-u disables fencing",
		"$TEMPLATE -p 2":                   "its mode must be -m",
		"$TEMPLATE":                        "its mode must be -m",
		"-m":                               "must begin with $TEMPLATE",
		"":                                 "must begin with $TEMPLATE",
	} {
		faults := strings.Join(hookFaults(oned.Hook{Command: "ft/host_error.rb", ArgumentsStdin: "yes", Arguments: arguments}), "; ")
		if !strings.Contains(faults, fault) || (faults == "") != (fault == "") {
			t.Errorf("%s: %q, want %q", arguments, faults, fault)
		}
	}
}

func TestHookFaults(t *testing.T) {
	good := oned.Hook{Type: "state", Resource: "HOST", State: "ERROR", Command: "ft/host_error.rb", Arguments: "$TEMPLATE -m", ArgumentsStdin: "YES", Remote: "NO"}
	if faults := hookFaults(good); faults != nil {
		t.Errorf("good: %v", faults)
	}
	for want, change := range map[string]func(*oned.Hook){
		"TIMEOUT = 60":    func(h *oned.Hook) { h.Timeout = "60" },
		"REMOTE is yes":   func(h *oned.Hook) { h.Remote = "YES" },
		"ARGUMENTS_STDIN": func(h *oned.Hook) { h.ArgumentsStdin = "true" },
		"instead of":      func(h *oned.Hook) { h.Command = "/opt/host_error.rb" },
	} {
		hook := good
		change(&hook)
		if faults := hookFaults(hook); len(faults) != 1 || !strings.Contains(faults[0], want) || !runsHostError(hook) {
			t.Errorf("%s: %v", want, faults)
		}
	}
	absolute := good
	absolute.Command = hookScript
	if faults := hookFaults(absolute); faults != nil {
		t.Errorf("absolute path: %v", faults)
	}
}

func TestCheck(t *testing.T) {
	f := newFake(t)
	for id, name := range []string{"n1.example.org", "10.0.0.2", "kvm <7>", "stranger", "n1", "n4"} {
		host := onedtest.NewHost(id, name)
		f.oned.Hosts = append(f.oned.Hosts, &host)
	}
	bmc := &core.BMCSpec{}
	m := Machines{
		Spec: core.Spec{
			Nodes: []core.NodeSpec{
				{Name: "n1", BMC: bmc}, {Name: "n2", BMC: bmc, Links: []netip.Addr{netip.MustParseAddr("10.0.0.2")}}, {Name: "n3", BMC: bmc}, {Name: "n4"},
			},
			Hosts: []core.HostSpec{{Name: "kvm7", HostName: "kvm <7>", BMC: bmc}, {Name: "kvm8", BMC: bmc}},
		},
		BMC: func(name core.NodeName) (string, bool) {
			return map[core.NodeName]string{"n2": "n1 says: wrong user or password"}[name], name != "kvm7"
		},
	}
	front := f.open()
	front.Service = "cloud"
	before, err := front.Check(t.Context(), m)
	if err != nil {
		t.Fatal(err)
	}
	golden(t, "missing", before)

	if _, err := front.Setup(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Join(f.root, filepath.Dir(socket)), 0o755); err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("unix", filepath.Join(f.root, socket))
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	front.Program = []byte("newer")
	after, err := front.Check(t.Context(), m)
	if err != nil {
		t.Fatal(err)
	}
	golden(t, "installed", after)

	f.write(program, refuses, 0o755)
	refused, err := front.Check(t.Context(), m)
	if err != nil || refused[3].OK || !strings.Contains(refused[3].Text, "exited with code 1: not allowed") {
		t.Errorf("%+v, %v", refused[3], err)
	}
}

// golden compares with a file. GOLDEN=write writes it.
func golden(t *testing.T, name string, checks []api.Check) {
	t.Helper()
	var text strings.Builder
	for _, c := range checks {
		fmt.Fprintf(&text, "%-5t %s: %s\n", c.OK, c.What, c.Text)
	}
	path := filepath.Join("testdata", name+".golden")
	if os.Getenv("GOLDEN") == "write" {
		if err := errors.Join(os.MkdirAll("testdata", 0o755), os.WriteFile(path, []byte(text.String()), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil || text.String() != string(want) {
		t.Errorf("%s, %v:\n%s", path, err, text.String())
	}
}

// TestBackupTaken: a link in place of the backup is neither followed nor replaced.
func TestBackupTaken(t *testing.T) {
	f := newFake(t)
	f.write("/var/secret", "secret", 0o600)
	if err := os.Symlink(filepath.Join(f.root, "/var/secret"), filepath.Join(f.root, backup)); err != nil {
		t.Fatal(err)
	}
	front := f.open()
	if _, err := front.Setup(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	if f.read("/var/secret") != "secret" || f.read(backup+"-2") != "exit 1" {
		t.Errorf("the link's target has %q, the backup %q", f.read("/var/secret"), f.read(backup+"-2"))
	}
	if _, err := front.Remove(t.Context()); err != nil || f.read(script) != "exit 1" {
		t.Errorf("restored %q, %v", f.read(script), err)
	}
}

// TestBackupsFull: no script of the operator is lost, however often the setup is repeated.
func TestBackupsFull(t *testing.T) {
	f := newFake(t)
	front := f.open()
	for n := range maxBackups + 1 {
		f.write(script, fmt.Sprintf("exit %d", n), 0o755)
		_, err := front.Setup(t.Context(), nil)
		if full := n == maxBackups; (err != nil) != full {
			t.Fatalf("setup %d: %v", n, err)
		}
	}
	if f.read(script) != "exit 5" || f.read(backup) != "exit 0" || f.read(backupPath(4)) != "exit 4" {
		t.Errorf("script %q", f.read(script))
	}
}

func TestNoOpenNebula(t *testing.T) {
	f := newFake(t)
	if err := os.Remove(filepath.Join(f.root, hookScript)); err != nil {
		t.Fatal(err)
	}
	if _, err := f.open().Setup(t.Context(), nil); !errors.Is(err, ErrNoOpenNebula) {
		t.Errorf("Setup = %v", err)
	}
	if f.read(script) != "exit 1" || len(f.hooks()) > 0 {
		t.Errorf("changed: %s, %v", f.read(script), f.hooks())
	}
}
