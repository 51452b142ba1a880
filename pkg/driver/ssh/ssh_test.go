package ssh

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"testing"
)

var client = Client{Destination: "n2", Socket: "/dir/%C", Options: []string{"-l", "root"}}

const clientArgs = "-o ControlMaster=auto -o ControlPath=/dir/%C -o ControlPersist=60 -l root"

// fakeSSH makes a script the only program on the PATH, so that no test uses the network. It returns a
// function that reads the arguments of the last call.
func fakeSSH(t *testing.T, script string) (args func() string) {
	t.Helper()
	dir := t.TempDir()
	text := "#!/bin/sh\nPATH=/usr/bin:/bin\nprintf %s \"$*\" >\"$0.args\"\n" + script + "\n"
	if err := os.WriteFile(filepath.Join(dir, "ssh"), []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	return func() string {
		text, _ := os.ReadFile(filepath.Join(dir, "ssh.args"))
		return string(text)
	}
}

func TestRunPassesArgumentsAndStreams(t *testing.T) {
	args := fakeSSH(t, "cat; echo warning >&2")
	for terminal, want := range map[bool]string{false: " -- n2 uptime", true: " -t -- n2 uptime"} {
		var out, messages strings.Builder
		err := client.Run(t.Context(), Command{Line: "uptime", Stdin: strings.NewReader("input"), Stdout: &out, Stderr: &messages, Terminal: terminal})
		if err != nil || out.String() != "input" || messages.String() != "warning\n" || args() != clientArgs+want {
			t.Errorf("ssh %s: %q, %q, %v", args(), &out, &messages, err)
		}
	}
	client.Close()
	if args() != clientArgs+" -O exit -- n2" {
		t.Errorf("Close runs ssh %s", args())
	}
}

func TestRunTellsALostConnectionFromAFailedCommand(t *testing.T) {
	var exit *exec.ExitError
	for _, script := range []string{"exit 255", "kill -KILL $$"} {
		fakeSSH(t, script)
		if err := client.Run(t.Context(), Command{}); !errors.Is(err, ErrLost) || errors.As(err, &exit) {
			t.Errorf("%s: %v", script, err)
		}
	}
	fakeSSH(t, "exit 7")
	if err := client.Run(t.Context(), Command{}); !errors.As(err, &exit) || exit.ExitCode() != 7 {
		t.Errorf("exit 7: %v", err)
	}
	t.Setenv("PATH", t.TempDir())
	if err := client.Run(t.Context(), Command{}); !errors.Is(err, exec.ErrNotFound) {
		t.Errorf("without ssh: %v", err)
	}
}

type cancelOnWrite context.CancelFunc

func (cancel cancelOnWrite) Write(p []byte) (int, error) {
	cancel()
	return len(p), nil
}

func TestCancelLetsSSHRestoreTheTerminal(t *testing.T) {
	// A test that runs in the background ignores SIGINT. Unless it has a handler, ssh would inherit that.
	interrupts := make(chan os.Signal, 1)
	signal.Notify(interrupts, os.Interrupt)
	defer signal.Stop(interrupts)
	fakeSSH(t, "trap 'echo restored >&2; exit 255' INT; echo ready; while :; do sleep 0.05; done")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var messages strings.Builder
	err := client.Run(ctx, Command{Stdout: cancelOnWrite(cancel), Stderr: &messages})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("expected the error of the context, got %v", err)
	}
	if messages.String() != "restored\n" {
		t.Errorf("ssh was not interrupted: %q", &messages)
	}
}

func TestDial(t *testing.T) {
	args := fakeSSH(t, "exec cat")
	conn, err := client.Dial(t.Context(), "127.0.0.1:2633")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(conn, "ping"); err != nil {
		t.Fatal(err)
	}
	echo := make([]byte, len("ping"))
	_, err = io.ReadFull(conn, echo)
	if err := errors.Join(err, conn.Close()); err != nil || string(echo) != "ping" || args() != clientArgs+" -W 127.0.0.1:2633 -- n2" {
		t.Errorf("ssh %s: %q, %v", args(), echo, err)
	}
}

func TestSessionReportsALostConnection(t *testing.T) {
	fakeSSH(t, "read -r line; echo \"got $line\"; exit 255")
	session, err := client.Start(t.Context(), "cat", nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(session.Stdin, "ping\n"); err != nil {
		t.Error(err)
	}
	out, _ := io.ReadAll(session.Stdout)
	if err := session.Wait(); !errors.Is(err, ErrLost) || string(out) != "got ping\n" {
		t.Errorf("%q, %v", out, err)
	}
}
