package steward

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
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive"
	"github.com/keepone-ha/keepone/pkg/drive/nut"
	"github.com/keepone-ha/keepone/pkg/drive/systemd"
	"github.com/keepone-ha/keepone/pkg/operate/feature"
	"github.com/keepone-ha/keepone/pkg/planned"
)

// DarkFile is in the data directory from an orderly stop until the cluster has a leader again.
const DarkFile = "dark.json"

// Register adds this feature to a daemon.
func Register(d *feature.Daemon) {
	s := &Steward{
		Server: d.Requests, Boot: d.BootID, Leads: d.Leads, View: d.View, AskCeph: d.AskCeph, PowerOn: d.Power.On, UPSes: upsd{d.Keys.Unseal},
		Machine: machine{runs: filepath.Join(d.File.RunDir, "roll"), data: d.File.DataDir, rebootMark: "/run/reboot-required", systemd: systemd.Running()},
	}
	s.Handle()
	d.Own, d.Loops = append(d.Own, s.AddOwn), append(d.Loops, s.Wake)
	d.WhenCurrent(s.Loops()...)
}

// upsd implements UPSes.
type upsd struct{ unseal func(string) (string, error) }

func (upsd) Read(ctx context.Context, ups core.UPSSpec) (nut.Reading, error) {
	return nut.Read(ctx, ups.Address, ups.Name)
}

func (u upsd) CutAndReturn(ctx context.Context, ups core.UPSSpec) error {
	password, err := u.unseal(ups.Password)
	if err != nil {
		return fmt.Errorf("open its password: %w", err)
	}
	return nut.CutAndReturn(ctx, ups.Address, ups.Name, ups.User, password)
}

// machine implements Machine.
type machine struct {
	runs       string // folder that a boot empties
	data       string
	rebootMark string
	systemd    bool
}

// runner runs a command at most once, and writes its exit code. Its arguments are the file of that code, the
// log, the time limit, and the command.
const runner = `code=$1 log=$2 limit=$3; shift 3
mkdir "$code.begun" || exit 0
DEBIAN_FRONTEND=noninteractive timeout -k 30 "$limit" "$@" >"$log" 2>&1 </dev/null
echo $? >"$code.new"; mv "$code.new" "$code"`

// Run implements Machine. With systemd the command is a unit of its own: it may upgrade keepone, and must not
// have the daemon's share of the processors.
func (m machine) Run(ctx context.Context, name string, command []string, limit time.Duration) *planned.Result {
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
		limited, cancel := context.WithTimeout(ctx, callLimit)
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
		return &planned.Result{Failure: "the command was not started: " + reasonOf(err)}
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

func (m machine) result(code, log string, limit time.Duration) *planned.Result {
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

// ShutDown implements Machine. keepone-shutdown.service then runs as in any other shutdown.
func (machine) ShutDown(ctx context.Context, reboot bool) error {
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	_, err := drive.Run(ctx, "systemctl", "--no-block", map[bool]string{true: "reboot", false: "poweroff"}[reboot])
	return err
}

// Keep implements Machine.
func (m machine) Keep(text []byte) error {
	if text == nil {
		return os.RemoveAll(filepath.Join(m.data, DarkFile))
	}
	return atomicfile.Write(filepath.Join(m.data, DarkFile), text, 0o600)
}

// Kept implements Machine.
func (m machine) Kept() []byte {
	text, _ := os.ReadFile(filepath.Join(m.data, DarkFile)) // without it this node switches no other one on
	return text
}
