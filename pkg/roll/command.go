package roll

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/driver/systemd"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// Runner runs the command of a roll on this machine.
type Runner struct {
	runs       string // directory that is emptied at boot
	log        string
	rebootMark string
	bootDir    string
	bootTime   func() (time.Time, error)
	systemd    bool
}

// NewRunner returns a Runner that keeps its files in the daemon's directories.
func NewRunner(runDir, dataDir string) Runner {
	return Runner{
		runs:       filepath.Join(runDir, "roll"),
		log:        filepath.Join(dataDir, "roll.log"),
		rebootMark: "/run/reboot-required",
		bootDir:    "/boot",
		bootTime:   bootTime,
		systemd:    systemd.Running(),
	}
}

// wrapper runs a command at most once, and writes its exit code. Its arguments are the file for that code, the log, the
// timeout, and the command.
//
// DEBIAN_FRONTEND answers only the questions of debconf and ucf. DPKG_FORCE replaces dpkg's defaults, so it repeats them.
// It has no confdef, which would override a --force-confnew of the command.
const wrapper = `code=$1 log=$2 limit=$3; shift 3
mkdir "$code.begun" || exit 0
export DEBIAN_FRONTEND=noninteractive DPKG_FORCE=security-mac,downgrade,confold NEEDRESTART_MODE=l
timeout -k 30 "$limit" "$@" >"$log" 2>&1 </dev/null
echo $? >"$code.new"; mv "$code.new" "$code"`

// Run implements Machine.
func (m Runner) Run(ctx context.Context, name string, command []string, timeout time.Duration) *plan.Result {
	codeFile := filepath.Join(m.runs, name)
	if code, err := os.ReadFile(codeFile); err == nil {
		return m.result(strings.TrimSpace(string(code)), command, timeout)
	}
	if _, err := os.Stat(codeFile + ".begun"); err == nil {
		return nil
	}
	err := m.start(ctx, codeFile, command, timeout)
	if err != nil && ctx.Err() == nil {
		return &plan.Result{Failure: "the command was not started: " + step.Reason(err)}
	}
	return nil
}

// IsRunning reports whether a command has begun in this boot and has not exited, even if its roll has halted.
func (m Runner) IsRunning() bool {
	files, _ := os.ReadDir(m.runs) // the first command creates the directory
	for _, file := range files {
		name, hasBegun := strings.CutSuffix(file.Name(), ".begun")
		if !hasBegun {
			continue
		}
		if _, err := os.Stat(filepath.Join(m.runs, name)); err != nil {
			return true
		}
	}
	return false
}

// start starts the wrapper. With systemd it runs in a separate unit, because the command may upgrade keepone, and must
// not get the daemon's share of the CPU.
func (m Runner) start(ctx context.Context, codeFile string, command []string, timeout time.Duration) error {
	if err := os.MkdirAll(m.runs, 0o700); err != nil {
		return fmt.Errorf("create its directory: %w", err)
	}
	seconds := strconv.Itoa(max(1, int(timeout.Seconds())))
	arguments := append([]string{codeFile, m.log, seconds}, command...)
	script := codeFile + ".sh" // systemd would replace the $ in arguments
	if err := atomicfile.Write(script, []byte("set -- "+shell.Join(arguments...)+"\n"+wrapper+"\n"), 0o600); err != nil {
		return err
	}
	if m.systemd {
		ctx, cancel := context.WithTimeout(ctx, step.CallTimeout)
		defer cancel()
		_, err := program.Run(ctx, "systemd-run", "--collect", "--quiet", "--description=Command of keepone roll", "--property=KillMode=process", "/bin/sh", script)
		return err
	}
	cmd := exec.Command("/bin/sh", script) //nolint:noctx // it outlives this daemon
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start the shell: %w", err)
	}
	go func() { _ = cmd.Wait() }() // returns when the command exits
	return nil
}

func (m Runner) result(code string, command []string, timeout time.Duration) *plan.Result {
	const timedOut = "124"
	if code == timedOut {
		return &plan.Result{Failure: fmt.Sprintf("the command timed out after %s. Its output is in %s on that node", timeout, m.log)}
	}
	if code != "0" {
		return &plan.Result{Failure: fmt.Sprintf("the command has exited with %.10s%s. Its output is in %s on that node", code, lastLine(m.log, command), m.log)}
	}
	if _, err := os.Stat(m.rebootMark); err == nil {
		return &plan.Result{RebootRequired: true}
	}
	booted, err := m.bootTime()
	if err != nil {
		return &plan.Result{Failure: "it is not known whether the node has a new kernel: " + step.Reason(err)}
	}
	return &plan.Result{RebootRequired: hasNewKernel(m.bootDir, booted)}
}

// lastLine returns the last line of a command's output after a colon, or "". The status shows it, so it lacks the
// command's arguments.
func lastLine(path string, command []string) string {
	const (
		shown = 200
		read  = shown + maxCommand // an argument that reaches into the shown part is read completely
	)
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer func() { _ = f.Close() }()
	_, _ = f.Seek(-read, io.SeekEnd) // it fails for a shorter file, which is then read from its start
	tail, _ := io.ReadAll(io.LimitReader(f, read))
	text := shell.HideIn(string(tail), command)
	text = strings.TrimSpace(strings.ToValidUTF8(text[max(len(text)-shown, 0):], "?"))
	if text == "" {
		return ""
	}
	return ": " + strings.TrimSuffix(text[strings.LastIndexAny(text, "\r\n")+1:], ".")
}
