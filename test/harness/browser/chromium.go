package browser

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// browserProgram is test/browser. It is in BinDir.
const browserProgram = "keepone-browser"

// Browser is a Chromium that shows one page.
type Browser struct {
	cmd     *exec.Cmd
	in      io.WriteCloser
	answers *json.Decoder
	log     func(format string, args ...any)
}

// Order is a command to keepone-browser.
type Order struct {
	Do    string
	In    string        `json:",omitempty"`
	Text  string        `json:",omitempty"`
	Size  [2]int        `json:",omitzero"`
	Dark  bool          `json:",omitempty"`
	Limit time.Duration `json:",omitempty"`
}

// WithoutCA is an option of Open, for a browser that warns of each node's certificate.
const WithoutCA = "-check-certificates"

// Open starts Chromium. It ends with ctx.
func Open(ctx context.Context, c *harness.Cluster, options ...string) (*Browser, error) {
	if err := os.MkdirAll(filepath.Join(c.Work, lab.ResultFolder), 0o755); err != nil {
		return nil, fmt.Errorf("make a folder for pictures: %w", err)
	}
	b := &Browser{log: c.Logf, cmd: exec.CommandContext(ctx, filepath.Join(c.BinDir, browserProgram), options...)}
	b.cmd.Cancel = func() error { return b.cmd.Process.Signal(os.Interrupt) } // it then ends Chromium
	b.cmd.WaitDelay = 5 * time.Second
	b.cmd.Stderr = os.Stderr
	b.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}             // see RaisePriority
	b.cmd.Env = append(os.Environ(), "TMPDIR="+c.Work, "HOME="+c.Work) // the rest of the machine's files are read-only
	out, err := b.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if b.in, err = b.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	b.answers = json.NewDecoder(bufio.NewReader(out))
	if err := b.cmd.Start(); err != nil {
		return nil, fmt.Errorf("start the browser: %w", err)
	}
	return b, nil
}

// RaisePriority lets the browser run before the nodes. The kernel divides the processors among sessions first, so the niceness
// of a process would have no effect.
func (b *Browser) RaisePriority() error {
	err := os.WriteFile(fmt.Sprintf("/proc/%d/autogroup", b.cmd.Process.Pid), []byte("-15"), 0)
	if errors.Is(err, fs.ErrNotExist) {
		b.log("browser: its priority stays the same, because this kernel has no autogroups")
		return nil
	}
	if err != nil {
		return fmt.Errorf("raise the priority of the browser: %w", err)
	}
	return nil
}

func (b *Browser) Close() error {
	if err := errors.Join(b.in.Close(), b.cmd.Wait()); err != nil {
		return fmt.Errorf("end the browser: %w", err)
	}
	return nil
}

// Do carries out orders one after the other.
func (b *Browser) Do(orders ...Order) error {
	for _, o := range orders {
		if err := b.Ask(o, nil); err != nil {
			return err
		}
	}
	return nil
}

// Ask carries out an order and decodes its answer.
func (b *Browser) Ask(o Order, into any) error {
	began := time.Now()
	defer func() { b.log("browser: %s %.60s took %.2f s", o.Do, o.In, time.Since(began).Seconds()) }()
	if err := json.NewEncoder(b.in).Encode(o); err != nil {
		return fmt.Errorf("ask the browser: %w", err)
	}
	var answer struct {
		Value json.RawMessage
		Error string
	}
	if err := b.answers.Decode(&answer); err != nil {
		return fmt.Errorf("ask the browser to %s %s: %w", o.Do, o.In, err)
	}
	if answer.Error != "" {
		return fmt.Errorf("browser: %s", answer.Error)
	}
	if into == nil {
		return nil
	}
	return json.Unmarshal(answer.Value, into)
}

// Evaluate returns the value of a JavaScript expression.
func (b *Browser) Evaluate(expression string, into any) error {
	return b.Ask(Order{Do: "evaluate", In: expression}, into)
}

// Await waits until a JavaScript expression is true.
func (b *Browser) Await(bound time.Duration, expression string) error {
	return b.Do(Order{Do: "await", In: expression, Limit: bound})
}
