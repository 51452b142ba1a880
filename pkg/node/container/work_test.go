package container

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/core"
)

// openTerminal returns the two ends of a new terminal.
func openTerminal(t *testing.T) (master, terminal *os.File) {
	t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("no terminals: %v", err)
	}
	t.Cleanup(func() { _ = master.Close() })
	number, err := unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0)
	}
	if err == nil {
		terminal, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = terminal.Close() })
	return master, terminal
}

func TestWorkOfProcesses(t *testing.T) {
	for name, c := range map[string]struct {
		program     string
		arguments   []string
		hasTerminal bool
		idle        time.Duration
		want        core.Work
	}{
		"a package manager":          {program: "dpkg", want: core.Work{Kind: core.WorkProgram, Name: "dpkg"}},
		"onedb":                      {program: "ruby", arguments: []string{"./onedb"}, want: core.Work{Kind: core.WorkProgram, Name: "onedb"}},
		"a driver":                   {program: "ruby", arguments: []string{"./one_tm.rb"}},
		"unattended-upgrades":        {program: "unattended-upgr"},
		"a shell":                    {program: "bash", hasTerminal: true, want: core.Work{Kind: core.WorkShell, Name: "bash"}},
		"a forgotten shell":          {program: "bash", hasTerminal: true, idle: shellIdleTimeout + time.Minute},
		"a shell without a terminal": {program: "bash"},
		"a script on the console":    {program: "bash", arguments: []string{"-c", "read line"}, hasTerminal: true},
		"a login prompt":             {program: "agetty", hasTerminal: true},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for _, script := range []string{"onedb", "one_tm.rb"} {
				if err := os.WriteFile(filepath.Join(dir, script), []byte("echo; read line\n"), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			if err := os.Symlink("/bin/sh", filepath.Join(dir, c.program)); err != nil { // the kernel names a process after the link
				t.Fatal(err)
			}
			cmd := exec.Command(filepath.Join(dir, c.program), c.arguments...)
			cmd.Dir = dir
			if c.hasTerminal {
				_, cmd.Stdin = openTerminal(t)
				cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
			} else if _, err := cmd.StdinPipe(); err != nil {
				t.Fatal(err)
			}
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			defer func() {
				_ = cmd.Process.Kill()
				_ = cmd.Wait()
			}()
			awaitExec(t, cmd.Process.Pid)
			if got := workOf([]int{cmd.Process.Pid}, time.Now().Add(c.idle)); got != c.want {
				t.Errorf("got %+v, want %+v", got, c.want)
			}
		})
	}
}

// awaitExec waits until the kernel shows the command line of a new program, which is a moment after Start has returned.
func awaitExec(t *testing.T, pid int) {
	t.Helper()
	for began := time.Now(); time.Since(began) < 10*time.Second; time.Sleep(time.Millisecond) {
		if text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); len(text) > 0 {
			return
		}
	}
	t.Fatal("the process has no command line")
}
