package sshgate

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// newRootFS returns the root file system of a front-end with this configuration of the SSH client. Empty: it has none.
func newRootFS(t *testing.T, config string) string {
	t.Helper()
	root := t.TempDir()
	must(t, os.MkdirAll(root+openNebulaHome, 0o755))
	if config != "" {
		must(t, os.MkdirAll(root+dropIns, 0o755))
		must(t, os.WriteFile(root+clientConfig, []byte(config), 0o644))
	}
	return root
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// relocate makes the absolute paths in the configuration refer to the root file system.
func relocate(t *testing.T, root string) {
	t.Helper()
	for _, name := range []string{clientConfig, File} {
		text, err := os.ReadFile(root + name)
		must(t, err)
		must(t, os.WriteFile(root+name, []byte(strings.ReplaceAll(string(text), dropIns, root+dropIns)), 0o644))
	}
}

// runSSH runs OpenSSH below processes with these names, the outermost first. With -G it reads its configuration, and does not connect.
func runSSH(t *testing.T, root string, ancestors ...string) (string, error) {
	t.Helper()
	if _, err := exec.LookPath("ssh"); err != nil {
		t.Skip("OpenSSH's client is not installed")
	}
	var argv []string
	dir := t.TempDir()
	for _, name := range ancestors {
		must(t, os.Symlink("/bin/sh", filepath.Join(dir, name)))
		argv = append(argv, filepath.Join(dir, name), "-c", `"$@"; exit $?`, name)
	}
	argv = append(argv, "ssh", "-G", "-F", root+clientConfig, "-o", "ProxyCommand=true", "localhost")
	output, err := exec.CommandContext(t.Context(), argv[0], argv[1:]...).CombinedOutput()
	return string(output), err
}

// open runs OpenCommand on the root file system, and returns its exit code.
func open(t *testing.T, root, mark string) int {
	t.Helper()
	argv := OpenCommand(mark)
	for i, word := range argv {
		if strings.HasPrefix(word, dropIns) {
			argv[i] = root + word
		}
	}
	command := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	_ = command.Run() // the exit code is the result
	return command.ProcessState.ExitCode()
}

func TestClosedGateStopsTheDriversOfOpenNebula(t *testing.T) {
	for name, config := range map[string]string{
		"the distribution's configuration": "# comment\n\nInclude " + dropIns + "/*.conf\nHost *\n  SendEnv LANG\n",
		"a site's own":                     "Host kvm*\n  Port 2222\n",
		"an Include for other hosts":       "Host other\nInclude " + dropIns + "/*.conf\n",
	} {
		t.Run(name, func(t *testing.T) {
			root := newRootFS(t, config)
			must(t, Close(root, "17"))
			relocate(t, root)
			if output, err := runSSH(t, root, "oned", "ruby"); err == nil || !strings.Contains(output, "rolled back or restored") {
				t.Errorf("a driver may log in: %v: %s", err, output)
			}
			if output, err := runSSH(t, root, "sshd", "oned", "ruby"); err == nil {
				t.Errorf("a driver may log in if a person has started oned: %s", output)
			}
			for _, ancestors := range [][]string{{"oned", "onemonitord", "ruby"}, {"sshd", "bash"}} {
				if output, err := runSSH(t, root, ancestors...); err != nil {
					t.Errorf("below %v: %v: %s", ancestors, err, output)
				}
			}
			if code := open(t, root, "17"); code != 0 {
				t.Fatalf("exit code %d", code)
			}
			if output, err := runSSH(t, root, "oned", "ruby"); err != nil {
				t.Errorf("the gate is open: %v: %s", err, output)
			}
		})
	}
}

func TestGateOpensOnlyForItsOwnRollback(t *testing.T) {
	root := newRootFS(t, "Include "+dropIns+"/*.conf\n")
	must(t, Close(root, "17"))
	must(t, Close(root, "18"))
	if code := open(t, root, "17"); code != ExitOtherMark {
		t.Errorf("an earlier rollback: exit code %d", code)
	}
	if _, err := os.Stat(root + File); err != nil {
		t.Error(err)
	}
	for range 2 {
		if code := open(t, root, "18"); code != 0 {
			t.Errorf("exit code %d", code)
		}
	}
	config, _ := os.ReadFile(root + clientConfig)
	if left, _ := os.ReadDir(root + dropIns); len(left) > 0 || strings.Contains(string(config), "keepone") {
		t.Errorf("left: %v, and %q", left, config)
	}
}

func TestEverybodyCanReadTheGate(t *testing.T) {
	root := newRootFS(t, "")
	must(t, os.Mkdir(root+"/etc", 0o755))
	defer syscall.Umask(syscall.Umask(0o077))
	must(t, Close(root, "17"))
	must(t, Close(root, "17"))
	for _, name := range []string{"/etc/ssh", dropIns, File, checkFile, clientConfig} {
		if info, err := os.Stat(root + name); err != nil || info.Mode()&0o004 == 0 {
			t.Errorf("%s: %v, %v", name, info, err)
		}
	}
	if config, _ := os.ReadFile(root + clientConfig); string(config) != "Include "+File+"\n" {
		t.Errorf("%q", config)
	}
}

func TestNoGateWithoutOpenNebula(t *testing.T) {
	root := t.TempDir()
	must(t, Close(root, "17"))
	if left, _ := os.ReadDir(root); len(left) > 0 {
		t.Errorf("%v", left)
	}
}

func TestGateIsNotWrittenOutsideTheVolume(t *testing.T) {
	root, outside := newRootFS(t, ""), t.TempDir()
	must(t, os.Symlink(outside, root+"/etc"))
	if err := Close(root, "17"); err == nil {
		t.Error("the container may start")
	}
	if _, err := os.Stat(outside + "/ssh"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("outside: %v", err)
	}
}
