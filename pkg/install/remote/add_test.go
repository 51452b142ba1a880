package remote

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/keepone-ha/keepone/pkg/admin/console"
)

// sshHere replaces ssh by a program that runs each command on this machine. Folders that the
// commands make in /run are in the returned one. At a `keepone join` it runs the shell script
// dialogue.
func sshHere(t *testing.T, dialogue string) (run string) {
	t.Helper()
	bin, run := t.TempDir(), t.TempDir()
	text := fmt.Sprintf(`#!/bin/sh
for last; do :; done
case "$last" in *"keepone join"*)
%s
;; esac
exec sh -c "$(printf '%%s' "$last" | sed 's#/run/keepone-join#%s/keepone-join#g')"
`, dialogue, run)
	if err := os.WriteFile(filepath.Join(bin, "ssh"), []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(bin, "id"), []byte("#!/bin/sh\necho 0\n"), 0o755); err != nil { // root on the node
		t.Fatal(err)
	}
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	if found, err := exec.LookPath("ssh"); found != filepath.Join(bin, "ssh") { // the real one would use the network
		t.Fatalf("ssh is %q instead of the one in %s: %v", found, bin, err)
	}
	return run
}

// printed collects what a command and its child processes print.
type printed struct {
	mu  sync.Mutex
	all bytes.Buffer
}

func (p *printed) Write(text []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.all.Write(text)
}

func (p *printed) String() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.all.String()
}

func newAdder(t *testing.T, answers string) (*adder, sshNode, *printed) {
	t.Helper()
	var out printed
	c := &console.Console{In: strings.NewReader(""), Out: &out, Err: &out, Yes: true}
	node, err := newSSHNode("root@n4", t.TempDir(), &out)
	if err != nil {
		t.Fatal(err)
	}
	return &adder{c: c, answers: answers, invitation: "10.0.0.1/7480/keepone1.ID.SECRET.CA.SUM"}, node, &out
}

// TestNothingLeftOnNewNode: the connection is lost right before the dialogue. The join line and the
// BMC's password must not stay on the new node.
func TestNothingLeftOnNewNode(t *testing.T) {
	run := sshHere(t, `echo "Connection reset by peer" >&2; exit 255`)
	a, node, _ := newAdder(t, "bmc-password = \"hunter2secret\"\n")
	if err := a.join(t.Context(), node, a.invitation); !errors.Is(err, errLostSSH) {
		t.Fatalf("joined, or another error: %v", err)
	}
	left, err := filepath.Glob(run + "/*")
	if err != nil || len(left) > 0 {
		t.Errorf("left on the new node: %v, %v", left, err)
	}
}

// TestSecretsReachNewNode: the dialogue gets the line and the answers in files that only root can
// read, and they are removed before it begins.
func TestSecretsReachNewNode(t *testing.T) {
	const answers = "bmc-password = \"it's 100 % \\\\ secret\"\nlinks = [\"10.0.0.4\"]\n"
	for _, answers := range []string{"", answers} {
		got := filepath.Join(t.TempDir(), "got")
		run := sshHere(t, `last=$(printf '%s' "$last" | sed 's#/usr/sbin/keepone join#sh `+got+`.sh#')`)
		program := fmt.Sprintf("ls -A %s >%s.left; cat /proc/self/fd/3 >%[2]s.line; echo \"$*\" >%[2]s.args\n[ ! -e /proc/self/fd/4 ] || cat /proc/self/fd/4 >%[2]s.answers\n", run, got)
		if err := os.WriteFile(got+".sh", []byte(program), 0o600); err != nil {
			t.Fatal(err)
		}
		a, node, out := newAdder(t, answers)
		if err := a.join(t.Context(), node, a.invitation); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		read := func(name string) string { text, _ := os.ReadFile(got + "." + name); return string(text) }
		if read("line") != a.invitation+"\n" || read("answers") != answers || read("left") != "" || !strings.Contains(read("args"), "--yes") {
			t.Errorf("line %q, answers %q, left %q, arguments %q", read("line"), read("answers"), read("left"), read("args"))
		}
	}
}

// TestAddRepeats: a lost connection and a node that is not ready yet are tried again, a refusal is
// not.
func TestAddRepeats(t *testing.T) {
	for _, c := range []struct {
		codes string // of `keepone join`, in turn
		tries int
		ok    bool
	}{
		{"255 1 5 0", 4, true},
		{"1 1 1 1 0", joinTries, false},
		{"3 0", 1, false},
		{"2 0", 1, false},
	} {
		count := filepath.Join(t.TempDir(), "tries")
		sshHere(t, `echo >>`+count+`; set -- `+c.codes+`; shift $(($(wc -l <`+count+`) - 1)); exit $1`)
		a, node, out := newAdder(t, "")
		facts, err := exec.CommandContext(t.Context(), "sh", "-c", factsScript).Output()
		if err != nil {
			t.Fatal(err)
		}
		a.here = parseFacts(string(facts))
		err = a.add(t.Context(), node)
		tries, _ := os.ReadFile(count)
		if (err == nil) != c.ok || len(tries) != c.tries {
			t.Errorf("%s: %d tries, %v\n%s", c.codes, len(tries), err, out)
		}
	}
}

// TestInterruptedJoinIsNotRepeated: at a terminal Ctrl-C goes to the processes on the new node, and
// `keepone join` then ends with 1, as after a failure that is tried again.
func TestInterruptedJoinIsNotRepeated(t *testing.T) {
	program := filepath.Join(t.TempDir(), "join.sh")
	if err := os.WriteFile(program, []byte("trap 'exit 1' INT; kill -INT 0; exit 0\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	sshHere(t, `last="exec setsid -w env --default-signal=INT $(printf '%s' "$last" | sed 's#/usr/sbin/keepone join#sh `+program+`#')"`)
	a, node, out := newAdder(t, "")
	var exit *exec.ExitError
	if err := a.join(t.Context(), node, a.invitation); !errors.As(err, &exit) || canRepeat(err) {
		t.Errorf("it has no exit code, or would be repeated: %v\n%s", err, out)
	}
}

// TestLostBeforeSecrets: a connection that is lost while the join line is sent is reported as that,
// and tried again.
func TestLostBeforeSecrets(t *testing.T) {
	sshHere(t, "")
	ssh, _ := exec.LookPath("ssh") // sshHere has found it
	if err := os.WriteFile(ssh, []byte("#!/bin/sh\nexit 255\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	a, node, _ := newAdder(t, "")
	if err := a.join(t.Context(), node, a.invitation); !errors.Is(err, errLostSSH) {
		t.Errorf("%v, want %v", err, errLostSSH)
	}
}
