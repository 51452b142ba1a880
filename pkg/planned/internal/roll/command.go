package roll

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/drive"
	"github.com/keepone-ha/keepone/pkg/drive/systemd"
	"github.com/keepone-ha/keepone/pkg/planned"
	"github.com/keepone-ha/keepone/pkg/planned/internal/daemon"
)

// Runner runs the command of a roll on this machine.
type Runner struct {
	runs       string // folder that a boot empties
	data       string
	rebootMark string
	systemd    bool
}

// NewRunner returns a Runner that keeps its files in the daemon's directories.
func NewRunner(runDir, dataDir string) Runner {
	return Runner{runs: filepath.Join(runDir, "roll"), data: dataDir, rebootMark: "/run/reboot-required", systemd: systemd.Running()}
}

// runner runs a command at most once, and writes its exit code. Its arguments are the file of that code, the
// log, the time limit, and the command.
const runner = `code=$1 log=$2 limit=$3; shift 3
mkdir "$code.begun" || exit 0
DEBIAN_FRONTEND=noninteractive timeout -k 30 "$limit" "$@" >"$log" 2>&1 </dev/null
echo $? >"$code.new"; mv "$code.new" "$code"`

// Run implements Machine. With systemd the command is a unit of its own: it may upgrade keepone, and must not
// have the daemon's share of the processors.
func (m Runner) Run(ctx context.Context, name string, command []string, limit time.Duration) *planned.Result {
	code, log := filepath.Join(m.runs, name), filepath.Join(m.data, "roll.log")
	if text, err := os.ReadFile(code); err == nil {
		return m.result(strings.TrimSpace(string(text)), log, limit)
	}
	if _, err := os.Stat(code + ".begun"); err == nil {
		return nil
	}
	script := code + ".sh" // systemd would replace the $ in arguments
	text := "set -- " + quoteAll(append([]string{code, log, strconv.Itoa(max(1, int(limit.Seconds())))}, command...)) + "\n" + runner + "\n"
	err := errors.Join(os.MkdirAll(m.runs, 0o700), atomicfile.Write(script, []byte(text), 0o600))
	switch {
	case err != nil:
	case m.systemd:
		limited, cancel := context.WithTimeout(ctx, daemon.CallTimeout)
		defer cancel()
		_, err = drive.Run(limited, "systemd-run", "--collect", "--quiet", "--description=Command of keepone roll", "--property=KillMode=process", "/bin/sh", script)
	default:
		cmd := exec.Command("/bin/sh", script) //nolint:noctx // it outlives this daemon
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
		if err = cmd.Start(); err == nil {
			go func() { _ = cmd.Wait() }() // returns when the command ends
		}
	}
	if err != nil && ctx.Err() == nil {
		return &planned.Result{Failure: "the command was not started: " + daemon.Reason(err)}
	}
	return nil
}

func quoteAll(words []string) string {
	var quoted []string
	for _, word := range words {
		quoted = append(quoted, "'"+strings.ReplaceAll(word, "'", `'\''`)+"'")
	}
	return strings.Join(quoted, " ")
}

func (m Runner) result(code, log string, limit time.Duration) *planned.Result {
	const timedOut = "124"
	_, err := os.Stat(m.rebootMark)
	r := &planned.Result{RebootRequired: err == nil}
	switch code {
	case "0":
	case timedOut:
		r.Failure = fmt.Sprintf("the command has not ended within %s. %s there has its output", limit, log)
	default:
		r.Failure = fmt.Sprintf("the command has ended with %.10s%s. %s there has its output", code, lastLine(log), log)
	}
	return r
}

// lastLine returns the last line of a file after a colon, or "".
func lastLine(path string) string {
	const most = 200
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer func() { _ = f.Close() }()
	end, tail := int64(0), make([]byte, most)
	if info, err := f.Stat(); err == nil {
		end = info.Size()
	}
	n, _ := f.ReadAt(tail, max(0, end-most))
	text := strings.TrimSpace(strings.ToValidUTF8(string(tail[:n]), "?"))
	if text == "" {
		return ""
	}
	return ": " + strings.TrimSuffix(text[strings.LastIndexAny(text, "\r\n")+1:], ".")
}
