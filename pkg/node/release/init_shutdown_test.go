package release

import (
	"bufio"
	"context"
	"io"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestShutDownInit uses programs that handle the signal at once, or only after a while, as an init
// that has just started.
func TestShutDownInit(t *testing.T) {
	const ends = `trap 'echo asked; exit' USR1; while :; do sleep 0.01; done`
	for _, c := range []struct{ name, script, output string }{
		{"at once", `trap 'echo asked; exit' USR1; echo ready; while :; do sleep 0.01; done`, "asked"},
		{"after a while", `trap '' USR1; echo ready; sleep 0.3; ` + ends, "asked"},
		{"another program", `trap 'echo lost' USR1; echo ready; sleep 0.3; exec bash -c "sleep 0.2; ` + ends + `"`, "lost asked"},
		{"asked once", `trap 'echo asked' USR1; echo ready; for i in $(seq 40); do sleep 0.01; done`, "asked"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			cmd := exec.CommandContext(ctx, "sh", "-c", c.script)
			out, err := cmd.StdoutPipe()
			if err == nil {
				err = cmd.Start()
			}
			if err != nil {
				t.Fatal(err)
			}
			lines := bufio.NewReader(out)
			if _, err := lines.ReadString('\n'); err != nil {
				t.Fatal(err)
			}
			p, err := ProcessOf(cmd.Process.Pid)
			if err != nil {
				t.Fatal(err)
			}
			if err := p.ShutDown(ctx, int(unix.SIGUSR1)); err != nil {
				t.Error(err)
			}
			rest, _ := io.ReadAll(lines)
			if output := strings.Join(strings.Fields(string(rest)), " "); output != c.output {
				t.Errorf("output %q, expected %q", output, c.output)
			}
			_ = cmd.Wait()
		})
	}
}

// TestMarksBeforeShutdownSignal: the tombstone and the mark are written before the container's init
// gets the signal. The service stops answering then. A monitor that notices it must see that the
// service is being stopped and has not failed.
func TestMarksBeforeShutdownSignal(t *testing.T) {
	dir, r := t.TempDir(), exampleRecord()
	cmd := exec.Command("sh", "-c", `trap 'cat tombstone marks; exit' USR1; echo ready; while :; do sleep 0.01; done`)
	if err := r.Save(dir); err != nil {
		t.Fatal(err)
	}
	cmd.Dir = Dir(dir, r.Service)
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewReader(out)
	if _, err := lines.ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	if r.Init, err = ProcessOf(cmd.Process.Pid); err != nil {
		t.Fatal(err)
	}
	r.HaltSignal = int(unix.SIGUSR1)
	o := Options{Reason: "by an operator", ShutdownTimeout: 20 * time.Second}
	stopped := make(chan Result, 1)
	go func() { stopped <- newFakeHost().host().stopContainer(t.Context(), dir, r, o.withDefaults()) }()
	seen, _ := io.ReadAll(lines)
	if got := strings.Join(strings.Fields(string(seen)), " "); got != "2 1 by an operator 2 1 halted by an operator" {
		t.Errorf("the init has read %q", got)
	}
	_ = cmd.Wait()
	<-stopped
}

// TestParseInitInfo has the signal masks of systemd 252 and of a SysV init in a container, and of a
// program that handles no signal.
func TestParseInitInfo(t *testing.T) {
	const systemd = "SigBlk:\t7be3c0fe28014a03\nSigIgn:\t0000000000001000\nSigCgt:\t00000001800004ec\n"
	const sysv = "SigBlk:\t0000000000000000\nSigIgn:\t0000000000000000\nSigCgt:\t0000000020014003\n"
	for _, c := range []struct {
		status string
		signal unix.Signal
		want   initInfo
	}{
		{systemd, unix.SIGPWR, initInfo{signal: 37, handlesSignal: true}},
		{systemd, unix.SIGTERM, initInfo{signal: 15, handlesSignal: true}}, // the container's configuration says so
		{sysv, unix.SIGPWR, initInfo{signal: 30, handlesSignal: true}},
		{"SigBlk:\t0\nSigCgt:\t0\n", unix.SIGPWR, initInfo{signal: 30}},
	} {
		if got := parseInitInfo(c.status, int(c.signal)); got != c.want {
			t.Errorf("%v to %q: %+v, want %+v", c.signal, c.status, got, c.want)
		}
	}
}
