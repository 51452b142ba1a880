package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
)

func TestMain(m *testing.M) {
	testscript.Main(m, map[string]func(){"keepone": func() { os.Exit(execute()) }})
}

// fakeAnswer is the fake daemon's answer to one method.
type fakeAnswer struct {
	Lines  []json.RawMessage `json:"lines"`
	Answer json.RawMessage   `json:"answer"`
	Error  *rpc.Error        `json:"error"`
}

// startFakeDaemon listens on the real socket and answers from a file. It writes the last request of
// each method to asked-METHOD.json.
func startFakeDaemon(ts *testscript.TestScript, _ bool, args []string) {
	var scripts map[string]fakeAnswer
	if err := json.Unmarshal([]byte(ts.ReadFile(args[0])), &scripts); err != nil {
		ts.Fatalf("read answers: %v", err)
	}
	run := ts.MkAbs("run")
	ts.Check(os.MkdirAll(run, 0o755))
	local := rpc.NewLocal(slog.New(slog.NewTextHandler(io.Discard, nil)))
	for method, s := range scripts {
		local.Handle(method, rpc.AccessRead, func(_ context.Context, _ rpc.Caller, body json.RawMessage, send func(any) error) (any, error) {
			if err := os.WriteFile(ts.MkAbs("asked-"+method+".json"), body, 0o600); err != nil {
				return nil, err
			}
			for _, line := range s.Lines {
				if err := send(line); err != nil {
					return nil, err
				}
			}
			if s.Error != nil {
				return nil, s.Error
			}
			return s.Answer, nil
		})
	}
	ts.Check(local.Listen(filepath.Join(run, "keeponed.sock")))
	ts.Defer(func() { _ = local.Close() })
}

// checkExitCode runs a command and checks its exit code.
func checkExitCode(ts *testscript.TestScript, _ bool, args []string) {
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	got := 0
	var exit *exec.ExitError
	if err := ts.Exec(args[1], args[2:]...); errors.As(err, &exit) {
		got = exit.ExitCode()
	} else {
		ts.Check(err)
	}
	if got != want {
		ts.Fatalf("exit code %d, want %d", got, want)
	}
}

func TestScripts(t *testing.T) {
	scripts, err := filepath.Glob("testdata/*.txtar")
	if err != nil {
		t.Fatal(err)
	}
	testscript.Run(t, testscript.Params{
		Files: scripts,
		Cmds:  map[string]func(*testscript.TestScript, bool, []string){"daemon": startFakeDaemon, "code": checkExitCode},
		Setup: func(env *testscript.Env) error {
			env.Setenv("TZ", "UTC")
			return os.WriteFile(filepath.Join(env.WorkDir, "node.toml"), []byte(strings.NewReplacer("DIR", env.WorkDir).Replace(
				"name = \"a\"\nlinks = [\"10.0.0.1\"]\nrun_dir = \"DIR/run\"\ndata_dir = \"DIR/data\"\n")), 0o600)
		},
	})
}

// interruptedDaemon cancels the caller's context after the first line, like Ctrl-C.
type interruptedDaemon struct{ leave context.CancelFunc }

func (d interruptedDaemon) Call(ctx context.Context, method string, _ any, onLine func(json.RawMessage), _ any) error {
	if method != api.MethodRequest {
		return errors.New("not served")
	}
	onLine(json.RawMessage(`{"Request": 7, "After": 1500000000, "Text": "told a to stop"}`))
	d.leave()
	return ctx.Err()
}

func TestInterruptLeavesRequestRunning(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var out, errs bytes.Buffer
	c := console.New(strings.NewReader(""), &out, &errs)
	c.Daemon = interruptedDaemon{cancel}
	if code := run(ctx, c, []string{"switchover", "front"}); code != console.ExitUnknown {
		t.Errorf("exit code %d, want %d", code, console.ExitUnknown)
	}
	if want := "   1.50 s  told a to stop\n"; out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
	want := "keepone: request 7 is still running; Ctrl-C does not cancel it. `keepone status --watch` shows its progress, `keepone history` the outcome\n"
	if errs.String() != want {
		t.Errorf("got %q, want %q", errs.String(), want)
	}
}

// hostileDaemon answers with control characters, as a service or a BMC could.
type hostileDaemon struct{}

func (hostileDaemon) Call(_ context.Context, method string, _ any, onLine func(json.RawMessage), _ any) error {
	if method != api.MethodRequest {
		return errors.New("not served")
	}
	onLine(json.RawMessage(`{"Request": 7, "After": 1500000000, "Text": "\u001b[2J\u202egone"}`))
	return rpc.Refuse("its BMC says \x1b[2J\u009bgone")
}

func TestAnswersArePrintable(t *testing.T) {
	var out, errs bytes.Buffer
	c := console.New(strings.NewReader(""), &out, &errs)
	c.Daemon = hostileDaemon{}
	if code := run(t.Context(), c, []string{"switchover", "front"}); code != console.ExitRefused {
		t.Errorf("exit code %d, want %d", code, console.ExitRefused)
	}
	if want := "   1.50 s  �[2J�gone\n"; out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
	if want := "its BMC says �[2J�gone\n"; !strings.HasSuffix(errs.String(), want) {
		t.Errorf("got %q, want %q", errs.String(), want)
	}
}
