package hostsocket

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// TestOnlyAdminsFence: a process of the container that runs as nobody, such as a web server that was broken into, must
// not be able to power off KVM hosts. It may read their state.
func TestOnlyAdminsFence(t *testing.T) {
	if os.Getenv("KEEPONE_TEST_SOCKET") != "" { // the process that runs as nobody
		for _, r := range []Request{{Action: Fence, Host: "n3"}, {Action: State, Host: "n3"}} {
			a, err := Ask(t.Context(), os.Getenv("KEEPONE_TEST_SOCKET"), r, silently)
			t.Logf("%s: %t %s %v", r.Action, a.OK, a.Text, err)
		}
		return
	}
	if os.Geteuid() != 0 {
		t.Skip("only root can start a process of another user")
	}
	asked := 0
	dir := listen(t, func(o *Options) {
		o.IsAdmin = IsAdmin
		o.Handler = fake{func(context.Context, string) Answer { asked++; return Answer{OK: true} }}
	})
	for d := dir; len(d) > len(os.TempDir())+1; d = filepath.Dir(d) { // as in the container
		if err := os.Chmod(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if a, err := Ask(t.Context(), dir, Request{Action: Fence, Host: "n3"}, silently); err != nil || !a.OK || asked != 1 {
		t.Errorf("root: %+v, %v", a, err)
	}
	own, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	program := filepath.Join(filepath.Dir(filepath.Dir(dir)), "test") // nobody can't read where it is
	if out, err := exec.Command("cp", own, program).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	asNobody := func(argv ...string) (string, error) {
		cmd := exec.Command(argv[0], argv[1:]...)
		cmd.Env, cmd.Dir = append(os.Environ(), "KEEPONE_TEST_SOCKET="+dir), "/"
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	for name, prefix := range map[string][]string{"nobody": {"env"}, "root of its own user namespace": {"unshare", "--map-root-user"}} {
		t.Run(name, func(t *testing.T) {
			if out, err := asNobody(append(prefix, "true")...); err != nil {
				t.Skipf("the user nobody can't run %s here: %v: %s", prefix[0], err, out)
			}
			out, err := asNobody(append(prefix, program, "-test.run=^TestOnlyAdminsFence$", "-test.v")...)
			if err != nil || asked != 1 || !strings.Contains(out, "fence: false refused: only root and oneadmin") || !strings.Contains(out, "state: true n3") {
				t.Errorf("it has had %d hosts fenced: %v\n%s", asked-1, err, out)
			}
		})
	}
}

func TestInsideID(t *testing.T) {
	for _, c := range []struct {
		idMap   string
		outside uint32
		want    uint32
		known   bool
	}{
		{"         0          0 4294967295\n", 9869, 9869, true},
		{"0 100000 65536\n", 109869, 9869, true},
		{"0 100000 65536\n", 100000, 0, true},
		{"0 100000 65536\n", 0, 0, false}, // root of the node
		{"0 100000 1000\n1000 5000 1\n", 5000, 1000, true},
		{"0 100000 65536\n", 165536, 0, false},
		{"", 0, 0, false},
		{"a b c\n", 0, 0, false},
	} {
		if got, known := insideID(c.idMap, c.outside); got != c.want || known != c.known {
			t.Errorf("%q: %d is %d, %t", c.idMap, c.outside, got, known)
		}
	}
}

func TestHasID(t *testing.T) {
	const list = "root:x:0:0:root:/root:/bin/bash\noneadmin:x:9869:9869::/var/lib/one:/bin/bash\nother:x:1:1::/:\n"
	for id, want := range map[uint32]bool{9869: true, 1: false, 0: false} {
		if hasID(strings.NewReader(list), frontEndUser, id) != want {
			t.Errorf("oneadmin has the ID %d: %t", id, !want)
		}
	}
	if hasID(strings.NewReader("oneadmin\n"), frontEndUser, 0) {
		t.Error("a damaged line")
	}
}

func TestUserThatCannotBeCheckedIsNoAdmin(t *testing.T) {
	const noProcess, noUser = 1 << 30, 1<<32 - 1
	if admin, err := IsAdmin(noProcess, 0); admin || !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a process that has exited: %t, %v", admin, err)
	}
	if admin, err := IsAdmin(os.Getpid(), noUser); admin || err != nil {
		t.Errorf("a user that the namespace does not have: %t, %v", admin, err)
	}
}

// TestUsersOfTheContainer: the ID of oneadmin comes from a regular file below the root of the process.
func TestUsersOfTheContainer(t *testing.T) {
	if root := os.Getenv("KEEPONE_TEST_ROOT"); root != "" { // the process of the container
		fmt.Println(syscall.Chroot(root))
		_, _ = io.Copy(io.Discard, os.Stdin)
		return
	}
	root := t.TempDir()
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestUsersOfTheContainer$")
	cmd.Env = append(os.Environ(), "KEEPONE_TEST_ROOT="+root)
	_, inErr := cmd.StdinPipe() // it stays open until the process is killed
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, os.Mkdir(filepath.Join(root, "etc"), 0o755), cmd.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	if result, _ := bufio.NewReader(out).ReadString('\n'); result != "<nil>\n" {
		t.Skipf("this user can't change the root directory of a process: %s", result)
	}
	const id, entry = 9869, "oneadmin:x:9869:9869::/var/lib/one:/bin/bash\n"
	passwd := filepath.Join(root, "etc", "passwd")
	for name, c := range map[string]struct {
		create       func() error
		admin, fails bool
	}{
		"it lists oneadmin": {create: func() error { return os.WriteFile(passwd, []byte(entry), 0o644) }, admin: true},
		"it is missing":     {create: func() error { return nil }},
		"it is a link loop": {create: func() error { return os.Symlink("passwd", passwd) }, fails: true},
		"it is a pipe": {create: func() error {
			if err := syscall.Mkfifo(passwd, 0o644); err != nil {
				return err
			}
			pipe, err := os.OpenFile(passwd, os.O_RDWR, 0)
			if err != nil {
				return err
			}
			t.Cleanup(func() { _ = pipe.Close() })
			_, err = pipe.WriteString(entry)
			return err
		}},
	} {
		if err := errors.Join(os.RemoveAll(passwd), c.create()); err != nil {
			t.Fatal(err)
		}
		if admin, err := isNamedAdmin(cmd.Process.Pid, id); admin != c.admin || (err != nil) != c.fails {
			t.Errorf("%s: %t, %v", name, admin, err)
		}
	}
}
