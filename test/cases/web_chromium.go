package cases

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

	"github.com/keepone-ha/keepone/test/lab"
)

// browserProgram is test/browser. It is in BinDir.
const browserProgram = "keepone-browser"

// browser is a Chromium that shows one page.
type browser struct {
	cmd     *exec.Cmd
	in      io.WriteCloser
	answers *json.Decoder
	log     func(format string, args ...any)
}

// browserOrder is a command to keepone-browser.
type browserOrder struct {
	Do    string
	In    string        `json:",omitempty"`
	Text  string        `json:",omitempty"`
	Size  [2]int        `json:",omitzero"`
	Dark  bool          `json:",omitempty"`
	Limit time.Duration `json:",omitempty"`
}

// openBrowser starts Chromium. It ends with ctx.
func (c *cluster) openBrowser(ctx context.Context) (*browser, error) {
	if err := os.MkdirAll(filepath.Join(c.Work, lab.ResultFolder), 0o755); err != nil {
		return nil, fmt.Errorf("make a folder for pictures: %w", err)
	}
	b := &browser{log: c.Logf, cmd: exec.CommandContext(ctx, filepath.Join(c.BinDir, browserProgram))}
	b.cmd.Cancel = func() error { return b.cmd.Process.Signal(os.Interrupt) } // it then ends Chromium
	b.cmd.WaitDelay = 5 * time.Second
	b.cmd.Stderr = os.Stderr
	b.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}             // see raisePriority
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

// raisePriority lets the browser run before the nodes. The kernel divides the processors among sessions first, so the niceness
// of a process would have no effect.
func (b *browser) raisePriority() error {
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

func (b *browser) close() error {
	if err := errors.Join(b.in.Close(), b.cmd.Wait()); err != nil {
		return fmt.Errorf("end the browser: %w", err)
	}
	return nil
}

// do carries out orders one after the other.
func (b *browser) do(orders ...browserOrder) error {
	for _, o := range orders {
		if err := b.ask(o, nil); err != nil {
			return err
		}
	}
	return nil
}

// ask carries out an order and decodes its answer.
func (b *browser) ask(o browserOrder, into any) error {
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

// evaluate returns the value of a JavaScript expression.
func (b *browser) evaluate(expression string, into any) error {
	return b.ask(browserOrder{Do: "evaluate", In: expression}, into)
}

// await waits until a JavaScript expression is true.
func (b *browser) await(bound time.Duration, expression string) error {
	return b.do(browserOrder{Do: "await", In: expression, Limit: bound})
}
